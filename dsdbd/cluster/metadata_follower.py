"""The metadata backend of a non-voter, which long-polls the meta nodes and sends proposals through them.

Every state received is cached on disk, so that the node can start, serve reads and accept writes to existing shards
while no meta node is reachable. A corrupt cache is deleted and fetched again.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING
from urllib.parse import quote_plus

import structlog

from dsdbd.cluster.metadata_updates import TaggedState
from dsdbd.cluster.rpc.channel import PeerUnreachable
from dsdbd.cluster.rpc.outcomes import NotAVoter, polled_metadata
from dsdbd.errors import (
    CorruptData,
    DiskFull,
    DSDBError,
    NodeRemoved,
    NoLeader,
    OutcomeUnknown,
    Unavailable,
    removal_error,
)
from dsdbd.meta.metadata import Metadata, ProposalFailed
from dsdbd.meta.state import MetaState
from dsdbd.meta.stored_metadata import CACHE_NAME, read_cache, write_cache

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from dsdbd.cluster.rpc.client import PeerClient

log = structlog.get_logger("follower")
LONG_POLL_S = 5.0
"""How long a meta node keeps a long poll for metadata open while neither the metadata nor the leader changes."""
EXECUTE_TIMEOUT_S = 5.0
"""How long a meta node tries to commit a command before it responds."""
_GRACE_S = 2.0
_PAUSE_S = 0.5
_ASK_NEXT_S = 0.5
"""How long a barrier waits for a meta node, which may hang, before it asks the next one as well."""
_DOWN_TIMEOUT_S = 0.5
"""The timeout for polling a meta node that is down. A longer wait would delay discovering a newly elected leader."""


class MetadataFollower:
    """Follows the metadata by polling the meta nodes in the current state, or initially ``first_nodes``."""

    def __init__(
        self,
        *,
        metadata: Metadata,
        peers: PeerClient,
        meta_dir: Path,
        own_address: str,
        first_nodes: tuple[str, ...],
        join: tuple[str, ...] = (),
        on_fatal: Callable[[DSDBError], None],
        is_stopping: Callable[[], bool] = lambda: False,
    ) -> None:
        """Create a follower; ``join`` lists fallback addresses in case all known meta nodes have moved."""
        self.raft = None
        self._metadata = metadata
        self._peers = peers
        self._cache = meta_dir / CACHE_NAME
        self._own_address = own_address
        self._first_nodes = first_nodes
        self._join = join
        self._on_fatal = on_fatal
        self._is_stopping = is_stopping
        self._leader = ""
        self._received = TaggedState()
        self._task: asyncio.Task[None] | None = None
        self.last_contact_s: float | None = None

    async def start(self) -> None:
        """Load the metadata cached on disk if it is newer than the metadata in memory, and start polling."""
        state = read_cache(self._cache)
        if state is not None and state.index > self._metadata.state.index:
            self._metadata.publish(state)
        self._task = asyncio.create_task(self._follow(), name="follower")
        self._task.add_done_callback(self._ended)

    def _ended(self, task: asyncio.Task[None]) -> None:
        """Stop the daemon if the polling task failed, because it must not serve stale metadata."""
        if not task.cancelled() and (error := task.exception()) is not None:
            log.error("internal error while following the metadata", exc_info=error)
            self._on_fatal(Unavailable(f"metadata replication to this node failed: {error!r}; restart the daemon"))

    async def stop(self) -> None:
        """Stop polling for metadata. This method is idempotent."""
        if self._task is not None:
            self._task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await self._task
            self._task = None

    def leader(self) -> str:
        """Return the leader's Raft address, as reported by the meta node that last responded."""
        return self._leader

    async def propose(self, envelope: bytes, timeout_s: float) -> bytes:
        """Send the command to each meta node in turn until it is committed. Raises ProposalFailed."""
        reasons: list[str] = []
        outcome_unknown = False
        for address in self._nodes():
            try:
                # Wait longer than the meta node's own timeout, because its error is more useful than a timeout with an
                # unknown outcome.
                patience_s = max(timeout_s, EXECUTE_TIMEOUT_S) + _GRACE_S
                return await self._peers.call(address, "POST", "/execute", envelope, timeout_s=patience_s)
            except (NoLeader, OutcomeUnknown) as error:
                raise ProposalFailed(error.message, outcome_unknown=isinstance(error, OutcomeUnknown)) from error
            except PeerUnreachable as error:
                outcome_unknown = outcome_unknown or error.sent
                reasons.append(error.message)
            except DiskFull:
                raise
            except Unavailable as error:
                if not isinstance(error, NotAVoter):
                    reasons.append(error.message)
        raise ProposalFailed("; ".join(reasons) or "no meta node is known", outcome_unknown=outcome_unknown)

    async def barrier(self, timeout_s: float) -> int:
        """Return a Raft index that was committed after this call started. Raises ProposalFailed."""
        reasons: list[str] = []
        now_s = asyncio.get_running_loop().time
        deadline_s = now_s() + timeout_s

        async def ask(address: str) -> int | None:
            patience_s = max(deadline_s - now_s(), 0.0) + 1.0
            try:
                return int(await self._peers.call(address, "POST", "/cluster/barrier", timeout_s=patience_s))
            except (DSDBError, ValueError) as error:
                if not isinstance(error, NotAVoter) and str(error) not in reasons:
                    reasons.append(str(error))
                return None

        left, waiting = self._nodes(), set[asyncio.Task[int | None]]()
        try:
            while left or waiting:
                if left:
                    waiting.add(asyncio.create_task(ask(left.pop(0)), name="barrier"))
                wait_s = _ASK_NEXT_S if left else None
                done, waiting = await asyncio.wait(waiting, timeout=wait_s, return_when=asyncio.FIRST_COMPLETED)
                if indexes := [index for task in done if (index := task.result()) is not None]:
                    return indexes[0]
        finally:
            for task in waiting:
                task.cancel()
        raise ProposalFailed("; ".join(reasons) or "no meta node is known", outcome_unknown=False)

    def _nodes(self) -> list[str]:
        # Some meta nodes are not voters; they reject the request immediately.
        known = [node.tcp_addr for node in self._metadata.state.meta_nodes if node.tcp_addr != self._own_address]
        known.sort(key=lambda address: (self._peers.recently_unreachable(address), address != self._leader))
        return list(dict.fromkeys((*(known or self._first_nodes), *self._join)))

    async def _follow(self) -> None:
        said: set[str] = set()
        while True:
            for address in self._nodes():
                try:
                    await self._poll(address)
                    said.clear()
                    if self._leader:
                        break
                except NodeRemoved as error:
                    self._on_fatal(removal_error(error.message))
                    return
                except DSDBError as error:
                    self._leader = ""
                    if error.message not in said and not isinstance(error, NotAVoter) and not self._is_stopping():
                        said.add(error.message)
                        log.warning("waiting for the metadata", reason=error.message)
            else:
                # No meta node is reachable, or no reachable meta node knows a leader.
                await asyncio.sleep(_PAUSE_S)

    async def _poll(self, address: str) -> None:
        """Long-poll one meta node, and publish the state in the response if it is newer than the local state."""
        index = self._metadata.state.index
        # A node without a leader is not ready, so it needs an immediate response. A meta node of an earlier version
        # ignores the leader parameter, but responds immediately to an outdated index.
        path = f"/?index={index if self._leader else max(0, index - 1)}&leader={quote_plus(self._leader, safe=':')}"
        timeout_s = _DOWN_TIMEOUT_S if self._peers.is_down(address) else LONG_POLL_S + _GRACE_S
        raw = await self._peers.call(address, "GET", f"{path}&base={self._received.tag}", timeout_s=timeout_s)
        self._leader, blob = polled_metadata(raw)
        self.last_contact_s = asyncio.get_running_loop().time()
        if blob is None:
            return
        base, self._received = self._received, TaggedState()
        try:
            self._received = await asyncio.to_thread(base.updated, blob)
        except CorruptData as error:
            if not base.tag:
                raise
            log.info("fetching the whole metadata", reason=error.message)
            return
        state = self._received.state
        if state.index <= self._metadata.state.index:
            return
        self._metadata.publish(state)
        await asyncio.to_thread(save_cache, self._cache, state)


def save_cache(path: Path, state: MetaState) -> None:
    """Cache the metadata on disk for the next startup; a failure is only logged."""
    try:
        write_cache(path, state)
    except OSError as error:
        log.warning("cannot cache the metadata", path=str(path), reason=error.strerror)

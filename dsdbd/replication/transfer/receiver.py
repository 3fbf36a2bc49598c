"""Receives shard transfers: copies every shard whose ``incoming`` list in the metadata includes this node.

A transfer first copies the segment files from one owner, then pulls any missing rows from the owners, and finally
proposes a command that makes this node an owner. The node receives new writes throughout. The metadata alone determines
which transfers run, so an interrupted transfer resumes on the next attempt, even after a restart.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from typing import TYPE_CHECKING, Any

import structlog

from dsdbd.cluster.load.background_threads import low_priority_executor
from dsdbd.cluster.load.backoff import Backoff
from dsdbd.cluster.load.rate_limiter import RateLimiter
from dsdbd.cluster.shard_map import key_of
from dsdbd.errors import CorruptData, DiskFull, DSDBError, ShardUnavailable
from dsdbd.meta.commands import CompleteMove
from dsdbd.meta.state import lookups
from dsdbd.replication.repair.shard_sync import ShardSync
from dsdbd.replication.transfer import file_client
from dsdbd.replication.transfer.completion import copy_sources, may_complete, owners_needed_for_copy, too_few_compared
from dsdbd.replication.transfer.messages import sums_of
from dsdbd.replication.transfer.progress import CANCELLED, COMPARING, COPYING, DONE, FAILED, WAITING, MoveProgress
from dsdbd.replication.transfer.takeover import TakeoverRunner, gather_by_owner
from dsdbd.replication.transfer.workspace import Workspace, remove_leftovers
from dsdbd.storage import ShardKey
from dsdbd.storage.blocks.tombstone import decode_tombstones
from dsdbd.storage.compaction.merge import has_disk_space
from dsdbd.storage.shard.discards import store_discards

if TYPE_CHECKING:
    from collections.abc import Collection
    from pathlib import Path

    from dsdbd.cluster.clocks.version_clock import VersionClock
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.meta.state.meta_state import DataNode, MetaState
    from dsdbd.replication.repair.puller import Puller
    from dsdbd.replication.takeovers import PendingTakeovers
    from dsdbd.replication.transfer.messages import FileEntry, Listing
    from dsdbd.storage import Replica, Store

log = structlog.get_logger("transfer")
_BARRIER_TIMEOUT_S = 5.0
_COMPARISON_RETRY_DELAY_S = 0.3
"""The delay before a shard transfer compares its new replica with the owners again while rows are missing."""
_MAX_COMPARISONS = 20
"""How many comparisons of a new replica with the owners may fail before the shard transfer copies the files again."""
_COMPLETION_S_PER_SHARD, _MAX_COMPLETION_PERIOD_S = 0.0005, 2.0
"""Transfers complete together, at multiples of a period that grows with the number of shards in the cluster.

Every node examines all shards when an owner changes, so completing each transfer separately would take quadratic time.
"""
_FREE_SPACE_CHECK_S = 1.0
_MAX_FINISHED_TRANSFERS = 50
"""The number of finished shard transfers that remain in the progress report."""


class ShardReceiver:
    """Runs a node's incoming shard transfers. Must be used on the event loop."""

    def __init__(
        self,
        node: LocalNode,
        storage: LocalStore,
        clock: VersionClock,
        detector: FailureDetector,
        puller: Puller,
        takeovers: PendingTakeovers,
    ) -> None:
        """Initialize the receiver.

        ``clock`` observes the versions of received rows, so that this node's later writes have higher versions.
        """
        self._node = node
        self._storage = storage
        self._detector = detector
        self._clock = clock
        self._config = node.config.transfer
        self._backoff = Backoff(self._config.retry_interval_s, self._config.retry_max_interval_s)
        self._rate = RateLimiter(self._config.max_throughput_bytes)
        self._sync = ShardSync(node, clock, puller.at_rate(self._rate))
        self._takeover = TakeoverRunner(node, detector, self._sync, takeovers)
        self._changed = asyncio.Event()
        self._peer_back = asyncio.Event()
        """An event that is set and replaced whenever a peer becomes reachable again, to retry failed transfers."""
        self._slots = asyncio.Semaphore(self._config.max_shards)
        self._receiving = low_priority_executor(self._config.max_shards, "dsdb-copy")
        self._arriving: tuple[object, tuple[ShardPlace, ...]] = None, ()
        self._has_searched = False
        self._tasks: dict[int, asyncio.Task[None]] = {}
        self._running: dict[int, MoveProgress] = {}
        self._recent: deque[MoveProgress] = deque(maxlen=_MAX_FINISHED_TRANSFERS)
        self.counters = dict.fromkeys(("shards", "files", "bytes", "failures"), 0)
        if node.config.data.enabled:
            node.statistics.register("transfer", self.counters)
        node.health.register_warnings("moves", self.problems)
        node.metadata.on_change(lambda _: self._changed.set())
        detector.on_serving.append(self._on_peer_back)

    def progress(self) -> list[dict[str, Any]]:
        """Return the progress of running and recently finished transfers (``MoveProgress.as_row``)."""
        return [one.as_row() for one in (*self._running.values(), *self._recent)]

    def copied_bytes(self) -> int:
        """Return the number of bytes that the running transfers have received so far."""
        return sum(one.done_bytes for one in self._running.values())

    def problems(self) -> list[str]:
        """Return /health warnings for stalled shard transfers."""
        return [
            f"shard {one.shard_id} of {one.database!r} cannot be copied to this node yet: {one.error}"
            for one in self._running.values()
            if one.error
        ]

    def wake(self) -> None:
        """Start the shard transfers that were waiting for storage to open or for an outdated replica to be released."""
        self._changed.set()

    async def run(self) -> None:
        """Run the shard transfers that the metadata assigns to this node, until cancelled."""
        await self._remove_leftovers()
        try:
            async with asyncio.TaskGroup() as group:
                while True:
                    self._changed.clear()
                    wanted = self._wanted()
                    for shard_id, place in wanted.items():
                        if shard_id not in self._tasks:
                            self._tasks[shard_id] = group.create_task(self._copy_until_done(place))
                    gone = [shard_id for shard_id in self._tasks if shard_id not in wanted]
                    for shard_id in gone:
                        await self._end_copy(shard_id)
                    if gone:
                        await self._remove_leftovers(gone)
                    await self._changed.wait()
        finally:
            self._receiving.shutdown(wait=False, cancel_futures=True)
            await self._takeover.close()

    def _wanted(self) -> dict[int, ShardPlace]:
        """Return the shards to receive, keyed by ID. The newest shards come first, because they are queried most."""
        node = self._node
        if node.data_id is None or self._storage.opened is None:
            return {}
        if (layout := node.shards.all()) is not self._arriving[0]:
            self._arriving = layout, lookups.shards_arriving(node.metadata.state, node.data_id)
        # A new replica must not inherit rows from an outdated local shard.
        places = [place for place in self._arriving[1] if place.shard.id not in self._storage.losses.older]
        return {place.shard.id: place for place in sorted(places, key=lambda place: -place.group.end_ns)}

    async def _end_copy(self, shard_id: int) -> None:
        """Stop a transfer that is no longer in the metadata, because it has completed or was cancelled."""
        task = self._tasks.pop(shard_id)
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        progress = self._running.pop(shard_id, None)
        if progress is None:
            return
        progress.ended_ns = self._node.clock.now_ns()
        place = self._node.shards.get(shard_id)
        if place is not None and progress.to_node in place.shard.owners:
            progress.state, progress.error = DONE, ""
            self.counters["shards"] += 1
            self._record_move(progress)
            progress.enter(DONE, self._now_s())
            took_s = {f"{phase}_s": round(seconds, 3) for phase, seconds in progress.phases_s.items()}
            log.info("shard copy complete, this node is an owner", shard=shard_id, bytes=progress.total_bytes, **took_s)
        else:
            progress.state, progress.error = CANCELLED, "the transfer is no longer needed"
        self._recent.append(progress)

    def _record_move(self, move: MoveProgress) -> None:
        state, address = self._node.metadata.state, self._node.addresses.tcp
        change = "copied"
        if move.replaces:
            source = lookups.data_node(state, move.replaces)
            change = f"moved from {f'node {move.replaces}' if source is None else source.tcp_addr}"
        cause = " by automatic balancing" if move.is_automatic else ""
        message = f"Shard {move.shard_id} of {move.database}.{move.policy} was {change} to {address}{cause}."
        self._node.events.record("shard_move", message, node=address, database=move.database)

    async def _remove_leftovers(self, ended: Collection[int] = ()) -> None:
        """Remove the partial files of transfers that are no longer assigned to this node.

        All shards are searched at first and after a failure, and otherwise only those whose transfers have ``ended``.
        """
        searched, self._has_searched = ended if self._has_searched else None, False
        if self._node.data_id is None or self._storage.opened is None:
            return
        try:
            # Refresh the metadata first, because it may be stale after a restart.
            await self._node.metadata.barrier(_BARRIER_TIMEOUT_S)
            wanted = frozenset(self._wanted())
            await asyncio.to_thread(remove_leftovers, self._node.config.data.dir, wanted.__contains__, searched)
            self._has_searched = True
        except (DSDBError, OSError) as error:
            log.info("partial files of former copies not removed yet", reason=str(error))

    async def _copy_until_done(self, place: ShardPlace) -> None:
        """Transfer one shard, retrying until it completes. The task is cancelled if the assignment is removed."""
        node, shard_id = self._node, place.shard.id
        assert node.data_id is not None
        arrival = next(one for one in place.shard.incoming if one.node == node.data_id)
        progress = MoveProgress(
            shard_id,
            place.database.name,
            place.policy.name,
            node.data_id,
            arrival.replaces,
            started_ns=arrival.begun_ns,
            is_automatic=arrival.is_automatic,
        )
        self._running[shard_id] = progress
        failures = 0
        while True:
            # Capture the event before the attempt, so that a peer that recovers during the attempt cuts the backoff
            # short.
            peer_back, full = self._peer_back, False
            progress.enter(WAITING, self._now_s())
            try:
                async with self._slots:
                    owners = await self._copy_shard(place, progress)
                await self._become_owner(place, owners, progress)
                return
            except (DSDBError, OSError) as error:
                reason, full = str(error), isinstance(error, DiskFull)
                log.warning("shard cannot be copied yet", shard=shard_id, reason=reason, failures=failures)
            except Exception:
                # A failure in one transfer must not stop other transfers or the daemon.
                reason = "internal error in dsdbd; see the daemon log for details"
                log.exception("internal error in a shard copy", shard=shard_id)
            failures += 1
            self.counters["failures"] += 1
            progress.state, progress.error = FAILED, reason
            if await self._wait_to_retry(peer_back, self._backoff.pause_s(failures), progress, full=full):
                failures, progress.error = 0, ""

    async def _wait_to_retry(
        self, peer_back: asyncio.Event, pause_s: float, progress: MoveProgress, *, full: bool
    ) -> bool:
        """Wait for the backoff delay, but return True early if a retry is now likely to succeed.

        That is the case if a peer has become reachable again, or if the disk was ``full`` and now has space.
        """
        until_s = self._now_s() + pause_s
        while (left_s := until_s - self._now_s()) > 0:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(min(left_s, _FREE_SPACE_CHECK_S) if full else left_s):
                    await peer_back.wait()
                    return True
            if full:
                with contextlib.suppress(OSError):
                    data = self._node.config.data
                    if has_disk_space(data.dir, progress.total_bytes - progress.done_bytes, data.reserve_bytes):
                        return True
        return False

    def _on_peer_back(self, _: int) -> None:
        peer_back, self._peer_back = self._peer_back, asyncio.Event()
        peer_back.set()
        for one in self._running.values():
            # Also clear the errors of transfers in the comparison phase. The next comparison reports any error that
            # persists.
            one.error = ""

    async def _copy_shard(self, place: ShardPlace, progress: MoveProgress) -> tuple[int, ...]:
        """Copy a shard's files and missing rows, and return its owners. Raises DSDBError or OSError."""
        store = self._store()
        key = key_of(place)
        replica = await asyncio.to_thread(store.make_replica, key, *place.group.digest_range)
        work = Workspace(replica.shard.directory)
        await asyncio.to_thread(work.open)
        progress.state = COPYING
        await self._copy_files(store, key, replica, work, progress)
        progress.state, progress.error = COMPARING, ""
        progress.enter(COMPARING, self._now_s())
        return await self._compare(place, progress)

    async def _become_owner(self, place: ShardPlace, owners: tuple[int, ...], progress: MoveProgress) -> None:
        """Complete a transfer that was verified while the shard had these owners. Raises DSDBError or OSError."""
        progress.enter("completing", self._now_s())
        period_s = min(_COMPLETION_S_PER_SHARD * (1 + len(self._node.shards.all())), _MAX_COMPLETION_PERIOD_S)
        if place.group.end_ns < self._node.clock.now_ns():  # A current shard would accumulate writes for the takeover.
            await asyncio.sleep(-self._now_s() % period_s)
        if self._place(place.shard.id).shard.owners != owners:
            await self._compare(place, progress)
        # A crash before this command repeats the comparison. After a crash following it, startup removes the partial
        # files.
        await self._node.metadata.propose(CompleteMove(place.shard.id, progress.to_node))

    # --- files

    async def _copy_files(
        self, store: Store, key: ShardKey, replica: Replica, work: Workspace, progress: MoveProgress
    ) -> None:
        """Copy a shard's files from the first owner that can send them. If all fail, raise the last error."""
        place = self._place(key.shard_id)
        failure: DSDBError = ShardUnavailable(f"shard {key.shard_id} has no owner")
        for source in copy_sources(place.shard, self._detector.down()):
            try:
                await self._copy_from(source, store, key, replica, work, progress)
            except DiskFull:
                raise
            except DSDBError as error:
                failure = error
                progress.error = error.message
            else:
                return
        raise failure

    async def _copy_from(
        self,
        source: int,
        store: Store,
        key: ShardKey,
        replica: Replica,
        work: Workspace,
        progress: MoveProgress,
    ) -> None:
        peer = self._peer(source)
        progress.enter("listing", self._now_s())
        async with file_client.listing(self._node.peers, peer.tcp_addr, key.shard_id) as listing:
            self._clock.observe(listing.version)
            progress.enter("files", self._now_s())
            progress.from_node, progress.error = source, ""
            progress.total_bytes = sum(entry.size_bytes for entry in listing.files)
            progress.done_bytes = sum(entry.size_bytes for entry in listing.files if work.is_adopted(source, entry))
            await asyncio.to_thread(work.remove_other_parts, source, listing.files)
            await asyncio.to_thread(store_discards, replica.shard.state, listing.discards)
            tombstones = decode_tombstones(listing.tombstones)
            adopting: asyncio.Task[None] | None = None
            try:
                for index, entry in enumerate(listing.files):
                    if not work.is_adopted(source, entry):
                        part, digest = await self._fetch(peer.tcp_addr, listing, index, work, progress)
                        if adopting is not None:
                            await adopting
                        # Add this file to the shard while the next file is being received.
                        adopting = asyncio.create_task(
                            asyncio.to_thread(_adopt, replica, work, source, entry, part, digest)
                        )
                        self.counters["files"] += 1
            finally:
                if adopting is not None:
                    await adopting
            if tombstones:
                # Apply tombstones after the files, because each tombstone records which files contain the rows it
                # masks.
                await asyncio.to_thread(store.delete, key, tombstones)

    async def _fetch(
        self, address: str, listing: Listing, index: int, work: Workspace, progress: MoveProgress
    ) -> tuple[Path, bytes]:
        """Download one listed file, and return its path and digest."""
        entry, source = listing.files[index], progress.from_node
        if not has_disk_space(work.directory, entry.size_bytes, self._node.config.data.reserve_bytes):
            raise DiskFull(
                f"not enough disk space for {entry.size_bytes} bytes of shard {progress.shard_id} in {work.directory}"
            )
        part, done_bytes = work.partial_path(source, entry), progress.done_bytes

        async def pace(size_bytes: int) -> None:
            progress.done_bytes += size_bytes
            self.counters["bytes"] += size_bytes
            await asyncio.sleep(self._rate.wait_s(size_bytes, asyncio.get_running_loop().time()))

        digest = await file_client.fetch(
            self._node.peers, address, listing.token, index, entry, part, pace, self._receiving
        )
        progress.done_bytes = done_bytes + entry.size_bytes
        return part, digest

    # --- missing rows

    async def _compare(self, place: ShardPlace, progress: MoveProgress) -> tuple[int, ...]:
        """Fetch the rows that were not in a shard's copied files, until the replica is complete enough to serve.

        Older rows are first compared with all owners concurrently. The newest rows are fetched last, which is fast, so
        few writes arrive between that step and the ownership change. Return the shard's current owners.
        """
        bounds: dict[int, int] = {}
        failure: DSDBError | None = None
        for _ in range(_MAX_COMPARISONS):
            place = self._place(place.shard.id)
            fresh = [owner for owner in self._reachable_owners(place) if owner not in bounds]
            settled, failed = await gather_by_owner({owner: self._sync.pull_settled(place, owner) for owner in fresh})
            bounds.update(settled)
            known = [owner for owner in self._reachable_owners(place) if owner in bounds]
            compared, failed_late = await gather_by_owner(
                {owner: self._sync.pull_since(place, owner, bounds[owner]) for owner in known}
            )
            now_failed = failed_late or failed
            failure = now_failed or failure
            progress.error = "" if now_failed is None else now_failed.message
            place, down = self._place(place.shard.id), self._detector.down()
            needed = owners_needed_for_copy(place.shard, place.policy.replica_n, progress.replaces, down)
            if may_complete(place.shard, progress.replaces, compared, down, needed):
                progress.error = ""
                self._takeover.prepare(place.shard, progress.replaces, bounds)
                return place.shard.owners
            await asyncio.sleep(_COMPARISON_RETRY_DELAY_S)
        raise failure or ShardUnavailable(too_few_compared(place.shard, compared, down, needed))

    def _reachable_owners(self, place: ShardPlace) -> list[int]:
        down = self._detector.down()
        return [owner for owner in copy_sources(place.shard, down) if owner not in down]

    # --- lookups

    def _place(self, shard_id: int) -> ShardPlace:
        place = self._node.shards.get(shard_id)
        if place is None:
            raise ShardUnavailable(f"shard {shard_id} was dropped")
        return place

    def _peer(self, data_id: int) -> DataNode:
        peer = lookups.data_node(self._state(), data_id)
        if peer is None:
            raise ShardUnavailable(f"data node {data_id} was removed")
        return peer

    def _state(self) -> MetaState:
        return self._node.metadata.state

    def _store(self) -> Store:
        if self._storage.opened is None:
            raise ShardUnavailable(self._storage.refusal)
        return self._storage.opened

    def _now_s(self) -> float:
        return self._node.clock.monotonic_s()


def _adopt(replica: Replica, work: Workspace, source: int, entry: FileEntry, part: Path, digest: bytes) -> None:
    """Add a received file to the shard and record that it was added. Raises ShardUnavailable or OSError.

    All rows of the file are read, unless the owner sent row digests for a file with the same ``digest``. A file that
    was transferred intact but is corrupt was already corrupt on the owner. It is discarded, and its rows are pulled
    from other owners during the comparison.
    """
    try:
        replica.adopt(entry.measurement, part, sums_of(entry, digest))
    except CorruptData as error:
        log.warning("segment file is damaged at its owner", measurement=entry.measurement, reason=error.message)
        part.unlink(missing_ok=True)
    work.mark_adopted(source, entry)

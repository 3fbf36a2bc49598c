"""Read repair: brings an owner's replica up to date before a quorum read, or after hints for it were lost."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from dsdbd.cluster.load.batched import in_groups
from dsdbd.cluster.metadata_catch_up import reach_index
from dsdbd.cluster.rpc.message_codec import decode_request, encode
from dsdbd.errors import DSDBError, ShardUnavailable
from dsdbd.meta.state import lookups
from dsdbd.replication.repair.comparison import peers_for_majority
from dsdbd.replication.repair.messages import COMPLETE_PATH, CompleteRequest, Range
from dsdbd.storage.scan.run_selection import MAX_NS, MIN_NS

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.replication.repair.puller import Pulled

    Pull = Callable[[ShardPlace, int, Range], Awaitable[Pulled]]

_TIMEOUT_S = 10.0
"""The idle timeout for a peer, which sends keepalives while it computes a response."""
_METADATA_TIMEOUT_S = 5.0
_MAX_CONCURRENT_SHARDS = 4
"""The number of shards per request that are repaired concurrently."""


class ReadRepair:
    """Repairs local and remote replicas on demand. Must be used on the event loop.

    ``pull`` fetches rows from another node at full speed, for a waiting client. ``pull_rated`` obeys the anti-entropy
    rate limit. ``counters["completed"]`` is incremented for each repaired replica.
    """

    def __init__(self, node: LocalNode, counters: dict[str, int], pull: Pull, pull_rated: Pull) -> None:
        self._node = node
        self._pull = pull
        self._pull_rated = pull_rated
        self._counters = counters

    async def repair_from_majority(
        self,
        owner: int,
        places: Sequence[ShardPlace],
        measurements: Collection[str] | None,
        min_ns: int,
        max_ns: int,
    ) -> None:
        """Make an owner pull the given measurements (None for all) from a majority of the owners.

        The time range is inclusive. A subsequent read from that owner sees every write that a majority had acknowledged
        before the repair. Raises ShardUnavailable if no majority is reachable.
        """
        wanted = None if measurements is None else sorted(measurements)
        await self._repair(owner, places, wanted, min_ns, max_ns, everyone=False)

    async def repair_from_all(
        self,
        owner: int,
        places: Sequence[ShardPlace],
        measurements: list[str] | None = None,
        min_ns: int = MIN_NS,
        max_ns: int = MAX_NS,
    ) -> None:
        """Make an owner pull the given measurements (None for all) from all other owners.

        Raises ShardUnavailable if any owner is unreachable.
        """
        await self._repair(owner, places, measurements, min_ns, max_ns, everyone=True)

    async def answer(self, body: bytes) -> bytes:
        """Repair the local replicas that a peer lists in a CompleteRequest. Raises NotOwner or ShardUnavailable."""
        request = decode_request(body, CompleteRequest)
        await reach_index(self._node, request.metadata_index, _METADATA_TIMEOUT_S)
        places = []
        for shard_id in request.shards:
            place = self._node.shards.get(shard_id)
            if place is None:
                continue  # the shard was dropped
            if self._node.data_id not in place.shard.owners:
                raise self._node.shards.not_owner(shard_id)
            places.append(place)
        part = Range(measurements=request.measurements, min_ns=request.min_ns, max_ns=request.max_ns)
        await self._complete(places, part, everyone=request.everyone)
        return b""

    async def _complete(self, places: Sequence[ShardPlace], part: Range, *, everyone: bool = False) -> None:
        for some in in_groups(places, _MAX_CONCURRENT_SHARDS):
            results = await asyncio.gather(
                *(self._complete_one(place, part, everyone=everyone) for place in some), return_exceptions=True
            )
            for result in results:
                if isinstance(result, BaseException):
                    raise result

    async def _complete_one(self, place: ShardPlace, part: Range, *, everyone: bool) -> None:
        """Repair one local replica from all other owners concurrently, until enough of them have succeeded."""
        owners = place.shard.owners
        others = [owner for owner in owners if owner != self._node.data_id]
        needed = len(others) if everyone else peers_for_majority(owners)
        pull = self._pull_rated if everyone else self._pull
        pulls = {asyncio.ensure_future(pull(place, other, part)) for other in others}
        reasons: list[str] = []
        done_count = 0
        try:
            waiting = pulls
            while waiting and done_count < needed:
                done, waiting = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
                for one in done:
                    error = one.exception()
                    if error is None:
                        done_count += 1
                    elif isinstance(error, DSDBError):
                        reasons.append(error.message)
                    else:
                        raise error
        finally:
            for one in pulls:
                one.cancel()
            await asyncio.gather(*pulls, return_exceptions=True)
        if done_count < needed:
            raise ShardUnavailable(
                (
                    f"only {done_count + 1} of {len(owners)} owners of shard {place.shard.id} responded, but "
                    f"{needed + 1} are required: "
                )
                + "; ".join(reasons)
            )
        self._counters["completed"] += 1

    async def _repair(
        self,
        owner: int,
        places: Sequence[ShardPlace],
        measurements: list[str] | None,
        min_ns: int,
        max_ns: int,
        *,
        everyone: bool,
    ) -> None:
        if owner == self._node.data_id:
            part = Range(measurements=measurements, min_ns=min_ns, max_ns=max_ns)
            await self._complete(places, part, everyone=everyone)
            return
        shards = [place.shard.id for place in places]
        peer = lookups.registered_node(self._node.metadata.state, owner)
        index = self._node.metadata.state.index
        request = CompleteRequest(index, shards, measurements, min_ns, max_ns, everyone)
        await self._node.peers.call(peer.tcp_addr, "POST", COMPLETE_PATH, encode(request), timeout_s=_TIMEOUT_S)

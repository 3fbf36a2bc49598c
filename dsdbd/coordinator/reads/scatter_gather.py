"""Sends a read to one owner of each shard, fails over to other owners, and gathers the responses.

If an owner fails, only its shards are retried, immediately, on the next owner. If a shard has no owner left, the query
fails with an error that identifies the shard, or omits the shard with a warning if the client allows partial results.
If a remote owner is late, other owners are asked as well (``hedging``).

An owner whose replica may be missing points rejects the read. If all reachable owners reject it, one of them first
fetches the requested range from a majority, as in a quorum read. If that repair fails or is slow, the result has a
warning. If the request does not allow a stale result, or the response has already started without the warning, the
query waits for the repair, and fails if the repair fails.

An owner also rejects a read that may need a corrupt file. If no other owner can serve the read, its remaining rows are
returned as a stale result.
"""

from __future__ import annotations

import asyncio
import contextlib
import enum
import math
import random
from collections import defaultdict
from functools import partial
from typing import TYPE_CHECKING, Protocol

import msgspec

from dsdbd import query
from dsdbd.cluster.load.batched import in_groups
from dsdbd.cluster.rpc.message_codec import encode
from dsdbd.cluster.rpc.outcomes import NoResult, UnknownReadKind, read_result
from dsdbd.coordinator.reads.ended_groups import ended_parameter
from dsdbd.coordinator.reads.read_kinds import read_kind
from dsdbd.coordinator.reads.read_options import ReadRange, StaleRead
from dsdbd.coordinator.reads.read_origin import origin_parameters
from dsdbd.coordinator.reads.replica_health import fewest_owners
from dsdbd.errors import (
    DSDBError,
    NotFound,
    NotOwner,
    Overloaded,
    ReplicaBehind,
    ReplicaCorrupt,
    ShardUnavailable,
    Unavailable,
)
from dsdbd.meta.state import lookups
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS

if TYPE_CHECKING:
    from collections.abc import Awaitable, Coroutine, Iterable, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.coordinator.reads.owner_response import OwnerResponse
    from dsdbd.coordinator.reads.read_options import ReadOptions
    from dsdbd.coordinator.reads.replica_health import ReplicaHealth
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.query import SelectPlan
    from dsdbd.replication.repair.read_repair import ReadRepair


class ReadRequest(msgspec.Struct, array_like=True, forbid_unknown_fields=True):
    """A read of shards, sent to an owner.

    ``kind`` determines ``argument``: the encoded plan for ``select``, ``groups``, ``rows`` and ``aggregates``, the
    statement for ``show``, a ``SchemaAndSelect`` for ``query``, which combines ``schema`` and ``select``, and PromQL's
    ``Selection`` and ``ListRequest`` for ``samples`` and ``labels``. ``loads`` has no argument, and
    ``collisions`` has the encoded batch of a write. ``native times``, ``classic points`` and ``whole histograms``
    have a plan, and need feature level 10.
    A result with more than ``most_rows`` rows is replaced by ``NoResult``; 0 allows any number.
    ``names`` and ``patterns`` limit a schema or a read repair to some measurements.
    ``metadata_index`` is the version of the coordinator's metadata.
    """

    kind: str
    database: str
    policy: str
    shards: list[int]
    argument: bytes = b""
    names: list[str] = []
    patterns: list[str] = []
    now_ns: int = 0
    metadata_index: int = 0
    most_rows: int = 0


class WhenBehind(enum.StrEnum):
    """The action an owner takes if its replica may be missing points. The value is the request's query string."""

    REFUSE = "others=1"
    READ = "repaired=1"
    """Serve the read: the coordinator has already repaired the replica, or will warn the client."""
    SALVAGE = "salvage=1"
    """Serve the read even if the replica has a corrupt file, because the coordinator will warn the client."""
    REPAIR = ""
    """Repair the replica and then serve the read, as coordinators running version 0.1.0 or 0.2.0 expect."""


_REFRESH_TIMEOUT_S = 2.0
"""How long to wait for newer metadata after a node responds that it no longer owns a shard."""
_REPAIR_TIMEOUT_S = 2.0
_SKIP_REPAIRS_S = 30.0
"""How long queries skip read repair after a repair has timed out, to avoid adding load to a busy cluster."""
_SLOW_REPAIR = "the replica comparison is taking too long"
_PARTS_AFTER_MOVE = 4
_MAX_MOVED_SHARD_RETRIES = 5
"""The maximum number of times to retry reading a shard because another shard in the same request had moved.

Several retries may be needed, because shards can move in succession.
"""


class ShardsRequest(msgspec.Struct, frozen=True):
    """A read of shards that belong to one retention policy.

    ``plan`` is encoded only if it is sent to another node. ``min_ns`` and ``max_ns`` are the inclusive time range to
    read.
    """

    request: ReadRequest
    places: tuple[ShardPlace, ...]
    plan: SelectPlan | None = None
    min_ns: int = MIN_TIME_NS
    max_ns: int = MAX_TIME_NS

    def measurements(self) -> frozenset[str] | None:
        """Return the names of the measurements to read, or None if the request does not list them all by name."""
        if self.plan is not None and not self.request.names:
            key = (self.request.database, self.request.policy)
            found = [source for source in self.plan.sources if (source.database, source.policy) == key]
            return frozenset(measurement.name for source in found for measurement in source.measurements)
        names = self.request.names
        return frozenset(names) if names and not self.request.patterns else None


Responses = list["OwnerResponse"]


class LocalRead(Protocol):
    """A callable that reads local shards."""

    def __call__(
        self, part: ShardsRequest, places: Sequence[ShardPlace], cancelled: Cancellation, when_behind: WhenBehind
    ) -> Awaitable[OwnerResponse]:
        """Read the given shards. Depending on ``when_behind``, raise ReplicaBehind or ReplicaCorrupt."""


class _Failures(msgspec.Struct):
    """Records the owners that have failed during one read.

    ``tried`` maps each shard ID to the owners that failed, and ``reasons`` maps it to the last error message.
    ``corrected`` counts, per (owner, shard ID), the requests that were rejected because another shard in the request
    had moved; the shards that did not move are requested again. ``behind`` holds the (owner, shard ID) of possibly
    stale replicas, which are repaired and retried if no other owner responds. ``corrupt`` holds the error messages of
    replicas with corrupt files, which are the last resort.
    """

    tried: dict[int, set[int]] = msgspec.field(default_factory=dict)
    reasons: dict[int, str] = msgspec.field(default_factory=dict)
    corrected: dict[tuple[int, int], int] = msgspec.field(default_factory=partial(defaultdict, int))
    behind: set[tuple[int, int]] = msgspec.field(default_factory=set)
    corrupt: dict[tuple[int, int], str] = msgspec.field(default_factory=dict)
    kinds: dict[int, type[Unavailable]] = msgspec.field(default_factory=dict)
    """The class of the error to report for each shard ID, if an owner was overloaded or stale."""

    def note(self, owner: int, places: Iterable[ShardPlace], error: Unavailable) -> None:
        """Record that a read of the given shards failed on an owner."""
        for place in places:
            shard_id = place.shard.id
            if self.kinds.get(shard_id) is not StaleRead:
                self.reasons[shard_id] = error.message
                if isinstance(error, Overloaded | StaleRead):
                    self.kinds[shard_id] = StaleRead if isinstance(error, StaleRead) else Overloaded
            if isinstance(error, ReplicaBehind):
                self.behind.add((owner, shard_id))
            elif isinstance(error, ReplicaCorrupt) and (owner, shard_id) not in self.corrupt:
                self.corrupt[owner, shard_id] = error.message
            elif isinstance(error, NotOwner) and self.corrected[owner, shard_id] < _MAX_MOVED_SHARD_RETRIES:
                self.corrected[owner, shard_id] += 1
            else:
                self.tried.setdefault(shard_id, set()).add(owner)
                left = set(place.shard.owners) - self.tried[shard_id]
                if len(left) == 1 and (owner, shard_id) not in self.behind:
                    # The last owner cannot be repaired, but it may have refused only because of another shard.
                    self.behind.discard((left.pop(), shard_id))

    def corruption(self, owner: int, places: Iterable[ShardPlace]) -> str:
        """Return the reason if an owner has rejected any of the shards as corrupt, and otherwise an empty string."""
        return next(filter(None, (self.corrupt.get((owner, place.shard.id)) for place in places)), "")


class ScatterGather:
    """Reads shards from their owners on behalf of a coordinator. ``read_locally`` reads the local shards."""

    def __init__(
        self,
        node: LocalNode,
        health: ReplicaHealth,
        read_repair: ReadRepair,
        read_locally: LocalRead,
    ) -> None:
        self._node = node
        self._health = health
        self._read_repair = read_repair
        self._read_locally = read_locally
        self._skip_repairs_until_s = float("-inf")
        # Taking turns would send every second panel of a dashboard to the same replica on each refresh.
        self._random = random.Random(node.uuid)  # noqa: S311

    async def gather(self, part: ShardsRequest, cancelled: Cancellation) -> Responses:
        """Return the responses for all shards of a request, using one local read and one request per remote owner.

        Raises ShardUnavailable if a shard has no reachable owner. If an owner rejects the request, its error is
        propagated.
        """
        try:
            return await self._gather(part, part.places, _Failures(), cancelled)
        except (Unavailable, NotFound):
            raise
        except DSDBError as error:
            # Cancel with this error's message, because another step of the query may notice the cancellation first and
            # report it.
            cancelled.cancel(error.message)
            raise
        except BaseException:
            cancelled.cancel()
            raise

    async def _gather(
        self,
        part: ShardsRequest,
        places: Iterable[ShardPlace],
        failures: _Failures,
        cancelled: Cancellation,
    ) -> Responses:
        chosen = self._choose_untried(places, failures, cancelled)
        if len(chosen) == 1:
            ((only, shards),) = chosen.items()
            read = self._read_with_failover(only, part, shards, failures, cancelled)
            return await cancelled.guard(asyncio.get_running_loop().create_task(read))
        # Send the remote requests before starting to read the local shards.
        owners = sorted(chosen, key=lambda owner: owner == self._node.data_id)
        response = [self._read_with_failover(owner, part, chosen[owner], failures, cancelled) for owner in owners]
        results = await cancelled.guard(asyncio.gather(*response, return_exceptions=True))
        responses: Responses = []
        for result in results:
            if isinstance(result, BaseException):
                raise result
            responses += result
        return responses

    async def _read_with_failover(
        self,
        owner: int,
        part: ShardsRequest,
        places: Sequence[ShardPlace],
        failures: _Failures,
        cancelled: Cancellation,
    ) -> Responses:
        """Read shards from one owner, and fail over to the remaining owners if the read fails."""
        try:
            is_behind = bool(failures.behind) and any((owner, place.shard.id) in failures.behind for place in places)
            if failures.corrupt and (reason := failures.corruption(owner, places)):
                response = self._salvage(owner, part, places, cancelled, reason)
            else:
                response = self._read_from_owner(owner, part, places, cancelled, is_behind=is_behind)
                may_hedge = owner != self._node.data_id and len(places[0].shard.owners) > 1
                if may_hedge and not failures.reasons and cancelled.observer is None:
                    second = partial(self._read_elsewhere, owner, part, places, cancelled)
                    return await self._health.hedging.read(owner, part.request.kind, response, second)
            return [await cancelled.observed(owner, part.request.kind, places, response)]
        except Unavailable as error:
            if isinstance(error, ReplicaCorrupt) and (half := len(places) // 2):
                # Find the corrupt replica, because this owner may have the only intact replica of another shard.
                first = await self._gather(part, places[:half], failures, cancelled)
                return first + await self._gather(part, places[half:], failures, cancelled)
            failures.note(owner, places, error)
            if isinstance(error, NotOwner):
                # During a rebalance, another shard would move before an equally large request has finished.
                size, responses = math.ceil(len(places) / _PARTS_AFTER_MOVE), []
                for some in in_groups(await self._current_places(owner, places), size):
                    responses += await self._gather(part, some, failures, cancelled)
                return responses
            # A former owner that has stopped or left the cluster cannot report that its shards have moved.
            current = {one.shard.id: one for one in lookups.current_places(self._node.metadata.state, places)}
            places = [current.get(place.shard.id, place) for place in places]
        return await self._gather(part, places, failures, cancelled)

    def _read_elsewhere(
        self, late: int, part: ShardsRequest, places: Sequence[ShardPlace], cancelled: Cancellation
    ) -> Coroutine[None, None, Responses] | None:
        """Return a read of the shards from other up-to-date owners, or None if any shard has no such owner.

        The read does not fail over, so it adds no warning and omits no shard.
        """
        candidates = [(place.shard.id, self._health.alternatives(place, late)) for place in places]
        if not all(owners for _, owners in candidates):
            return None
        by_owner: dict[int, list[ShardPlace]] = {}
        for place, owner in zip(places, fewest_owners(candidates), strict=True):
            by_owner.setdefault(owner, []).append(place)

        async def read() -> Responses:
            async with asyncio.TaskGroup() as group:
                tasks = [
                    group.create_task(self._read_from_owner(owner, part, some, cancelled, is_behind=False))
                    for owner, some in by_owner.items()
                ]
            return [task.result() for task in tasks]

        return read()

    async def _current_places(self, owner: int, places: Sequence[ShardPlace]) -> list[ShardPlace]:
        """Return the shards with their current owners, after a node has responded that it is no longer an owner."""
        metadata = self._node.metadata
        if owner != self._node.data_id:
            # If the metadata cannot be refreshed, fall back to the owners that are already known.
            with contextlib.suppress(Unavailable):
                await metadata.barrier(_REFRESH_TIMEOUT_S)
        return list(lookups.current_places(metadata.state, places))

    # --- choosing owners

    def choose_owners(self, places: Iterable[ShardPlace], cancelled: Cancellation) -> dict[int, list[ShardPlace]]:
        """Return the shards to read from each owner. Raises ShardUnavailable if a shard has no owners."""
        return self._choose_untried(places, _Failures(), cancelled)

    def _choose_untried(
        self,
        places: Iterable[ShardPlace],
        failures: _Failures,
        cancelled: Cancellation,
    ) -> dict[int, list[ShardPlace]]:
        """Return the shards to read from each owner, skipping failed owners and using as few owners as possible."""
        candidates: list[tuple[ShardPlace, Sequence[int]]] = []
        for place in places:
            if not failures.reasons and place.shard.owners:
                candidates.append((place, self._health.preferred_owners(place, place.shard.owners)))
                continue
            failed = failures.tried.get(place.shard.id, ())
            owners = [owner for owner in place.shard.owners if owner not in failed]
            if owners:
                owners = [owner for owner in owners if (owner, place.shard.id) not in failures.corrupt] or owners
                up_to_date = [owner for owner in owners if (owner, place.shard.id) not in failures.behind]
                candidates.append((place, self._health.preferred_owners(place, up_to_date or owners)))
                continue
            reason = failures.reasons.get(place.shard.id, "it has no owner")
            reason = cancelled.options.quorum_text(place.policy, len(place.shard.owners)) + reason
            if not cancelled.options.may_omit(place.shard.id):
                kind = failures.kinds.get(place.shard.id, ShardUnavailable)
                raise kind(f"shard {place.shard.id} of {place.database.name} cannot be read: {reason}")
            if not cancelled.options.missing:
                cancelled.options.omits_stale = failures.kinds.get(place.shard.id) is StaleRead
            cancelled.options.missing[place.shard.id] = reason
        if cancelled.options.replica_choice is None:
            cancelled.options.replica_choice = self._random.getrandbits(16)
        chosen = fewest_owners(
            [(place.shard.id + cancelled.options.replica_choice, owners) for place, owners in candidates]
        )
        by_owner: dict[int, list[ShardPlace]] = {}
        for (place, _), owner in zip(candidates, chosen, strict=True):
            by_owner.setdefault(owner, []).append(place)
        return by_owner

    # --- read requests

    async def _read_from_owner(
        self,
        owner: int,
        part: ShardsRequest,
        places: Sequence[ShardPlace],
        cancelled: Cancellation,
        *,
        is_behind: bool,
    ) -> OwnerResponse:
        """Read shards from one owner, repairing its replicas first if necessary.

        ``is_behind`` indicates that the owner has already rejected the read because its replica may be stale.
        """
        options = cancelled.options
        shared = [] if options.is_estimate else [place for place in places if len(place.shard.owners) > 1]
        if options.needs_quorum(places[0].policy):
            await self._repair(owner, part, shared, options)
            return await self._read(owner, part, places, cancelled, WhenBehind.READ)
        if not is_behind:
            return await self._read(owner, part, places, cancelled, WhenBehind.REFUSE if shared else WhenBehind.READ)
        may_read_stale = options.may_read_stale()
        if problem := await self._try_repair(owner, part, shared, options):
            problem = (
                f"a replica that may have missed writes could not be compared with a majority of the owners ({problem})"
            )
        if problem and not may_read_stale:
            raise options.stale_error(problem)
        response = await self._read(owner, part, places, cancelled, WhenBehind.READ)
        # The response to the client started during this read, so it can no longer carry a warning.
        if problem and not options.may_read_stale():
            return await self._read_from_owner(owner, part, places, cancelled, is_behind=True)
        options.unverified = options.unverified or problem
        return response

    async def _salvage(
        self, owner: int, part: ShardsRequest, places: Sequence[ShardPlace], cancelled: Cancellation, reason: str
    ) -> OwnerResponse:
        """Read the remaining rows of corrupt replicas with a warning. Raises StaleRead if that is not allowed."""
        cancelled.options.accept_stale(places[0].policy, reason)
        cancelled.options.lacks_lost_points = True
        return await self._read(owner, part, places, cancelled, WhenBehind.SALVAGE)

    async def _read(
        self,
        owner: int,
        part: ShardsRequest,
        places: Sequence[ShardPlace],
        cancelled: Cancellation,
        when_behind: WhenBehind,
    ) -> OwnerResponse:
        """Read shards from a local or remote owner. With ``REFUSE``, a stale replica raises ReplicaBehind."""
        if owner == self._node.data_id:
            return await self._read_locally(part, places, cancelled, when_behind)
        argument = part.request.argument
        if part.plan is not None and not argument:
            is_upgraded = self._node.metadata.state.feature_level >= 3
            argument = query.encode_plan(part.plan if is_upgraded else part.plan.for_owners())
        shards = [place.shard.id for place in places]
        request = msgspec.structs.replace(part.request, shards=shards, argument=argument)
        return await self.call(owner, request, when_behind, ended_parameter(places))

    async def call(
        self, owner: int, request: ReadRequest, when_behind: WhenBehind, ended: str = ""
    ) -> bytes | NoResult:
        """Send a read request to another node and return the response. Raises Unavailable or the node's error."""
        node = self._node
        peer = lookups.registered_node(node.metadata.state, owner)
        body = encode(msgspec.structs.replace(request, metadata_index=node.metadata.state.index))
        timeout_s = node.config.cluster.shard_mapper_timeout_s
        path = f"/internal/read?{when_behind}{origin_parameters(node.metadata.state)}{ended}"
        try:
            response = await node.peers.call(peer.tcp_addr, "POST", path, body, timeout_s=timeout_s)
        except UnknownReadKind as error:
            if read_kind(request.kind).has_fallback:
                return NoResult.UNSUPPORTED  # The coordinator falls back to requests that every version supports.
            if read_kind(request.kind).is_promql:
                raise ShardUnavailable(
                    f"{peer.tcp_addr} runs a release before DSDB 0.3.0, which cannot serve PromQL; upgrade it first"
                ) from error
            raise ShardUnavailable(
                f"{peer.tcp_addr} runs DSDB 0.1.0, which cannot serve SQL or deletes by value; upgrade it first"
            ) from error
        return response if read_kind(request.kind).always_responds else read_result(response)

    async def repair_local_replicas(self, part: ShardsRequest, options: ReadOptions) -> None:
        """Try to repair possibly stale local replicas before serving a read from another node."""
        behind = [one for one in part.places if len(one.shard.owners) > 1 and not self._health.is_clean_locally(one)]
        if behind and (own := self._node.data_id) is not None:
            await self._try_repair(own, part, behind, options)

    async def _try_repair(
        self, owner: int, part: ShardsRequest, places: Sequence[ShardPlace], options: ReadOptions
    ) -> str:
        """Try read repair on an owner's replicas, for a read that may proceed without it.

        Returns the reason if the repair fails or is skipped, and otherwise an empty string.
        """
        clock, is_limited = self._node.clock, options.may_skip_repair()
        if is_limited and clock.monotonic_s() < self._skip_repairs_until_s:
            return _SLOW_REPAIR
        try:
            async with asyncio.timeout(_REPAIR_TIMEOUT_S if is_limited else None):
                await self._repair(owner, part, places, options)
        except TimeoutError:
            self._skip_repairs_until_s = clock.monotonic_s() + _SKIP_REPAIRS_S
            return _SLOW_REPAIR
        except NotOwner:
            raise
        except DSDBError as error:
            return error.message
        return ""

    async def _repair(
        self, owner: int, part: ShardsRequest, places: Sequence[ShardPlace], options: ReadOptions
    ) -> None:
        """Perform read repair: make an owner fetch the requested rows from a majority of the owners.

        A default read during a broken link needs all owners. The same rows are repaired at most once per statement.
        """
        wanted = ReadRange(part.measurements(), part.min_ns, part.max_ns)
        incomplete = [place for place in places if options.needs_repair(owner, place.shard.id, wanted)]
        if not incomplete:
            return
        names = None if wanted.measurements is None else sorted(wanted.measurements)
        needs_all = not options.needs_quorum(places[0].policy) and self._health.verdict.may_majority_be_stale(
            incomplete
        )
        repair = self._read_repair.repair_from_all if needs_all else self._read_repair.repair_from_majority
        await repair(owner, incomplete, names, part.min_ns, part.max_ns)
        options.note_repaired(owner, [place.shard.id for place in incomplete], wanted)

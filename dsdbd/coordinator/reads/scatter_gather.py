"""Sends a read to one owner of every shard, retries with the next owner where one fails, and gathers the answers.

An owner that fails is replaced by the next one at once, for its shards alone. When a shard has no owner left the query
fails and names it, or leaves it out and says so where the client allows that.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from typing import TYPE_CHECKING

import msgspec

from dsdbd import query
from dsdbd.cluster.rpc.message_codec import encode
from dsdbd.coordinator.reads.read_options import ReadLevel
from dsdbd.errors import CopyBehind, NotFound, NotOwner, Overloaded, RequestError, ShardUnavailable, Unavailable
from dsdbd.meta.state import lookups
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.coordinator.reads.replica_health import ReplicaHealth
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.query import OwnerAnswer, SelectPlan
    from dsdbd.replication.repair.read_repair import ReadRepair


class ReadRequest(msgspec.Struct, array_like=True, forbid_unknown_fields=True):
    """A read of shards, sent to an owner.

    ``kind``: ``schema``, ``select``, ``groups``, ``rows``, ``aggregates``, ``show`` or ``statement``. ``argument``:
    for a select, groups, rows and aggregates the encoded plan, for a show the statement's text, for a schema nothing. A
    statement is a whole SELECT (``pushdown``): its text is the argument, and names all that is read; ``names`` says
    what the coordinator can finish. ``most_rows``: a select with more rows than this is answered with nothing; 0 allows
    any number. ``names`` and ``patterns`` limit a schema to measurements; both empty means all. ``metadata_index`` is
    the state of the metadata in which the coordinator found the shards.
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


_UNKNOWN_KIND = "unknown kind of read request"
"""The error that 0.1.0 returns for ``rows``, and 0.1.0 and 0.2.0 for ``aggregates``."""
_REFRESH_TIMEOUT_S = 2.0
"""How long to wait for newer metadata after a node answered that it does not own a shard any more."""
_MOST_CORRECTIONS = 5
"""How often an owner is asked again for a shard because another one of the same request had moved: many may move one
after another."""


class ShardsRequest(msgspec.Struct, frozen=True):
    """One read of some shards of one (database, policy); ``plan`` is encoded only for other nodes.

    ``min_ns``, ``max_ns``: the times that are read, both included.
    """

    request: ReadRequest
    places: tuple[ShardPlace, ...]
    plan: SelectPlan | None = None
    min_ns: int = MIN_TIME_NS
    max_ns: int = MAX_TIME_NS

    def measurements(self) -> frozenset[str] | None:
        """Names of the measurements that are read; None where they are not known by name."""
        if self.plan is not None:
            key = (self.request.database, self.request.policy)
            found = [source for source in self.plan.sources if (source.database, source.policy) == key]
            return frozenset(measurement.name for source in found for measurement in source.measurements)
        names = self.request.names
        return frozenset(names) if names and not self.request.patterns else None


Answers = list["OwnerAnswer"]


class _Failures(msgspec.Struct):
    """The owners that failed for one read.

    ``tried``: owners that failed, by shard. ``reasons``: why the last one did, by shard. ``corrected``: (owner, shard
    id) of requests that were refused because another shard in them has moved; the shards that did not move are asked
    for again. ``behind``: (owner, shard id) of replicas that may miss points; they are asked again when no other owner
    answers.
    """

    tried: dict[int, set[int]] = msgspec.field(default_factory=dict)
    reasons: dict[int, str] = msgspec.field(default_factory=dict)
    corrected: Counter[tuple[int, int]] = msgspec.field(default_factory=Counter)
    behind: set[tuple[int, int]] = msgspec.field(default_factory=set)
    overloaded: set[int] = msgspec.field(default_factory=set)
    """The shards of which an owner was reachable but had no capacity."""

    def has_others(self, owner: int, place: ShardPlace) -> bool:
        """Whether another owner of the shard can still be asked."""
        shard_id, tried = place.shard.id, self.tried.get(place.shard.id, ())
        return (owner, shard_id) not in self.behind and any(
            other != owner and other not in tried and (other, shard_id) not in self.behind
            for other in place.shard.owners
        )

    def note(self, owner: int, places: Iterable[ShardPlace], error: Unavailable) -> None:
        """Note that an owner failed for these shards."""
        for place in places:
            shard_id = place.shard.id
            self.reasons[shard_id] = error.message
            if isinstance(error, Overloaded):
                self.overloaded.add(shard_id)
            if isinstance(error, CopyBehind):
                self.behind.add((owner, shard_id))
            elif isinstance(error, NotOwner) and self.corrected[owner, shard_id] < _MOST_CORRECTIONS:
                self.corrected[owner, shard_id] += 1
            else:
                self.tried.setdefault(shard_id, set()).add(owner)


class ScatterGather:
    """Reads shards of all nodes for one coordinator. ``read_locally`` reads those of this node."""

    def __init__(
        self,
        node: LocalNode,
        health: ReplicaHealth,
        read_repair: ReadRepair,
        read_locally: Callable[[ShardsRequest, Sequence[ShardPlace], Cancellation], Awaitable[OwnerAnswer]],
    ) -> None:
        self._node = node
        self._health = health
        self._read_repair = read_repair
        self._read_locally = read_locally

    async def gather(self, part: ShardsRequest, cancelled: Cancellation) -> Answers:
        """The answers for all shards of a request: one read of this node's shards, one request to each other owner.

        Raises ShardUnavailable where a shard has no owner that answers, and what an owner refuses.
        """
        try:
            return await cancelled.guard(asyncio.ensure_future(self._gather(part, part.places, _Failures(), cancelled)))
        except (Unavailable, NotFound):
            raise
        except BaseException:
            cancelled.cancel()
            raise

    async def gather_schemas(self, part: ShardsRequest, cancelled: Cancellation) -> dict[str, query.MeasurementSchema]:
        """Return the merged responses to a schema request. Raises like ``gather``."""
        answers = await self.gather(part, cancelled)
        return query.merge_schemas(query.decode_schema(raw) for raw in answers if isinstance(raw, bytes))

    async def _gather(
        self,
        part: ShardsRequest,
        places: Iterable[ShardPlace],
        failures: _Failures,
        cancelled: Cancellation,
    ) -> Answers:
        chosen = self._choose_untried(places, failures, cancelled)
        answer = (self._ask_or_next_owner(owner, part, found, failures, cancelled) for owner, found in chosen.items())
        results = await asyncio.gather(*answer, return_exceptions=True)
        answers: Answers = []
        for result in results:
            if isinstance(result, BaseException):
                raise result
            answers += result
        return answers

    async def _ask_or_next_owner(
        self,
        owner: int,
        part: ShardsRequest,
        places: Sequence[ShardPlace],
        failures: _Failures,
        cancelled: Cancellation,
    ) -> Answers:
        """The answer of one owner, or those of the next ones when it fails."""
        try:
            refuse_behind = all(failures.has_others(owner, place) for place in places)
            answer = self._ask(owner, part, places, cancelled, refuse_behind=refuse_behind)
            return [await cancelled.observed(owner, part.request.kind, places, answer)]
        except Unavailable as error:
            failures.note(owner, places, error)
            if isinstance(error, NotOwner):
                places = await self._current_places(owner, places)
        return await self._gather(part, places, failures, cancelled)

    async def _current_places(self, owner: int, places: Sequence[ShardPlace]) -> list[ShardPlace]:
        """The shards with their present owners, after an owner answered that it is none any more."""
        metadata = self._node.metadata
        if owner != self._node.data_id:
            # Without newer metadata the owners that this node knows are asked.
            with contextlib.suppress(Unavailable):
                await metadata.barrier(_REFRESH_TIMEOUT_S)
        return list(lookups.current_places(metadata.state, places))

    # --- choosing owners

    def choose_owners(self, places: Iterable[ShardPlace]) -> dict[int, list[ShardPlace]]:
        """The owner to read each shard from. Raises ShardUnavailable for a shard without owners."""
        return self._choose_untried(places, _Failures(), None)

    def only_owner(self, places: Iterable[ShardPlace]) -> int | None:
        """The one owner to ask for all of these shards; None where there are several, or none for some."""
        try:
            owners = self.choose_owners(places)
        except ShardUnavailable:
            return None
        return next(iter(owners)) if len(owners) == 1 else None

    def _choose_untried(
        self,
        places: Iterable[ShardPlace],
        failures: _Failures,
        cancelled: Cancellation | None,
    ) -> dict[int, list[ShardPlace]]:
        """The owner to read each shard from, among those that have not failed."""
        chosen: dict[int, list[ShardPlace]] = {}
        for place in places:
            failed = failures.tried.get(place.shard.id, ())
            owners = [owner for owner in place.shard.owners if owner not in failed]
            if owners:
                up_to_date = [owner for owner in owners if (owner, place.shard.id) not in failures.behind]
                chosen.setdefault(self._health.preferred_owner(place, up_to_date or owners), []).append(place)
                continue
            reason = failures.reasons.get(place.shard.id, "it has no owner")
            if cancelled is not None:
                reason = cancelled.options.quorum_text(len(place.shard.owners)) + reason
            if cancelled is None or not cancelled.options.may_omit(place.shard.id):
                kind = Overloaded if place.shard.id in failures.overloaded else ShardUnavailable
                raise kind(f"shard {place.shard.id} of {place.database.name} cannot be read: {reason}")
            cancelled.options.missing[place.shard.id] = reason
        return chosen

    # --- read requests

    async def _ask(
        self,
        owner: int,
        part: ShardsRequest,
        places: Sequence[ShardPlace],
        cancelled: Cancellation,
        *,
        refuse_behind: bool,
    ) -> OwnerAnswer:
        """Read shards of one owner, this node or another.

        ``refuse_behind``: an owner whose replica may miss points refuses, because other owners can be asked.
        """
        node = self._node
        await self._complete_for_quorum(owner, part, places, cancelled)
        refuse_behind = refuse_behind and cancelled.options.level is ReadLevel.ONE
        if owner == node.data_id:
            if refuse_behind and not all(map(self._health.is_clean_locally, places)):
                raise CopyBehind("this node's copy may lack something")
            return await self._read_locally(part, places, cancelled)
        argument = part.request.argument if part.plan is None else query.encode_plan(part.plan.for_owners())
        shards = [place.shard.id for place in places]
        request = msgspec.structs.replace(part.request, shards=shards, argument=argument)
        return await self.call(owner, request, refuse_behind=refuse_behind)

    async def call(self, owner: int, request: ReadRequest, *, refuse_behind: bool = False) -> bytes:
        """The answer of another node to a read request. Raises Unavailable, and what the node refuses."""
        node = self._node
        peer = lookups.data_node(node.metadata.state, owner)
        if peer is None:
            raise ShardUnavailable(f"data node {owner} is not registered")
        body = encode(msgspec.structs.replace(request, metadata_index=node.metadata.state.index))
        timeout_s = node.config.cluster.shard_mapper_timeout_s
        path = "/internal/read?others=1" if refuse_behind else "/internal/read"
        try:
            return await node.peers.call(peer.tcp_addr, "POST", path, body, timeout_s=timeout_s)
        except RequestError as error:
            if not error.message.startswith(_UNKNOWN_KIND):
                raise
            if request.kind == "aggregates":
                return b""  # as for too many groups: the coordinator reads the rows instead
            raise ShardUnavailable(
                f"{peer.tcp_addr} runs DSDB 0.1.0, which cannot serve SQL or deletes by value; upgrade it first"
            ) from error

    async def _complete_for_quorum(
        self, owner: int, part: ShardsRequest, places: Sequence[ShardPlace], cancelled: Cancellation
    ) -> None:
        """Let the owner take in the rows of as many owners as the level says, once for each statement."""
        options, names = cancelled.options, part.measurements()
        incomplete = [
            place
            for place in places
            if len(place.shard.owners) > 1 and options.needs_completion(owner, place.shard.id, names)
        ]
        if not incomplete:
            return
        if options.level is ReadLevel.ALL:
            await self._read_repair.repair_from_all(owner, incomplete)
            names = None
        else:
            await self._read_repair.repair_from_majority(
                owner, incomplete, None if names is None else sorted(names), part.min_ns, part.max_ns
            )
        options.note_completed(owner, [place.shard.id for place in incomplete], names)

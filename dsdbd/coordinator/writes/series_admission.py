"""Decides whether a client's write may create series, before any replica stores it.

An owner rejects the new series of a database that has used its fair share of a full series index, or has reached
``[data] series-limit``. It does not reject the batch itself, because replicas would then diverge, and a hint could
never be delivered. Instead, the coordinator asks the owners first, and drops the same points for all of them. Hints,
repair, shard moves and restores are not checked, and neither are series that the owners are known to have
(``known_series``).

The processes of a host share the limit within each shard group, where no two of them have the same series.

Names remain in the metadata after their points have expired, until DROP MEASUREMENT removes them.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import re
import time
from collections import Counter
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

import msgspec
import numpy as np
import structlog

from dsdbd.cluster.health import WARN, Check
from dsdbd.cluster.metadata_catch_up import reach_index
from dsdbd.cluster.shard_map import key_of
from dsdbd.coordinator.writes.field_types import DroppedPoints
from dsdbd.coordinator.writes.known_series import KnownSeries, SeriesSet
from dsdbd.coordinator.writes.offload import run_or_offload
from dsdbd.coordinator.writes.series_epochs import SeriesEpochs
from dsdbd.coordinator.writes.series_scopes import group_scope, scopes_of
from dsdbd.coordinator.writes.shard_mapper import have_first_types, split_by_shard
from dsdbd.decoding import decode_msgpack
from dsdbd.errors import DSDBError, Overloaded, RequestError, ShardUnavailable
from dsdbd.meta.state import hosts, lookups
from dsdbd.model.point_sets import columns_of, count_rows, drop_matching, series_by_measurement, series_keys, times_of
from dsdbd.system.memory.fair_share import over_fair_share
from dsdbd.system.memory.memory_budget import Share

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from collections.abc import Set as AbstractSet

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.coordinator.writes.field_types import SentPoint
    from dsdbd.meta.state import Database, MetaState, RetentionPolicy, Shard
    from dsdbd.model.columns import Bools, Int64s, Points
    from dsdbd.storage import Store

log = structlog.get_logger("write")
_MEASUREMENT_BYTES, _FIELD_BYTES = 300, 100
"""The memory overhead of a measurement and of a field, excluding their names."""
_ORDINARY_NAME_BYTES = 256
_MIN_INTERVAL_S, _INTERVAL_FACTOR = 1.0, 50
"""The minimum interval between estimates of the memory that measurement and field names use.

The interval is given in seconds, and as a multiple of the CPU time that the previous estimate took.
"""
PATH = "/internal/read/series"
LIMIT, MEMORY = "series_limit", "memory"
"""The reasons for rejecting a new series, as used in metric labels."""
_SHOWN_KEY_BYTES = 200
_HISTOGRAM_PART = re.compile(rb"_(?:count|sum|bucket)(?=,|\Z)|,le=\+Inf")
_SCHEMA_FRACTION = 0.5
"""The memory limit for measurement and field names in the metadata, as a fraction of the series index budget."""
_KNOWN_FRACTION = 0.1
"""The memory limit for the hashes of known series, as a fraction of the series index budget."""


def _schema_bytes(database: Database) -> int:
    """Return the estimated memory used by the measurement and field names of a database."""
    return sum(
        _MEASUREMENT_BYTES + _FIELD_BYTES * len(fields) + _name_bytes(len(name) + sum(map(len, fields)), len(fields))
        for policy in database.policies.values()
        for name, fields in policy.schema.items()
    )


def _name_bytes(length: int, fields: int) -> int:
    """Count unusually long names twice, because their copies in the Raft log would otherwise exhaust the budget."""
    return length + max(0, length - _ORDINARY_NAME_BYTES * (1 + fields))


def _describe_schema(database: Database) -> str:
    counts = [(len(fields), name) for policy in database.policies.values() for name, fields in policy.schema.items()]
    fields, name = max(counts)
    return f'it has {len(counts)} measurements, of which "{name:.200}" has the most fields ({fields})'


class SchemaSize:
    """A cached estimate of the memory that measurement and field names use. Must be used on the event loop."""

    def __init__(self, limit_bytes: int) -> None:
        self.limit_bytes = limit_bytes
        self.full_databases: dict[str, str] = {}
        """The databases that have used their share of the limit, each with a description of the cause."""
        self._index = -1
        self._next_s = 0.0

    async def update(self, state: MetaState) -> None:
        """Re-estimate the schema's memory use if the metadata has changed and the minimum interval has elapsed."""
        if state.index != self._index and time.monotonic() >= self._next_s:
            self._index, self._next_s = state.index, time.monotonic() + _MIN_INTERVAL_S
            await asyncio.to_thread(self._count, state)

    def _count(self, state: MetaState) -> None:
        started_s = time.thread_time()
        sizes = {name: _schema_bytes(database) for name, database in state.databases.items()}
        over = over_fair_share(sizes, self.limit_bytes)
        self.full_databases = {name: _describe_schema(state.databases[name]) for name in over}
        self._next_s = time.monotonic() + max(_MIN_INTERVAL_S, _INTERVAL_FACTOR * (time.thread_time() - started_s))


class SeriesRequest(msgspec.Struct, frozen=True):
    """A request that asks a shard owner whether its series limits admit the series of a write.

    ``series`` holds the series keys by measurement, and ``index`` is the coordinator's metadata index. ``rejected`` has
    a one-byte flag for each key that marks whether another owner has rejected it, or is empty. Rejected keys do not
    count toward the limits. With ``wants_usage``, another process of the owner's host asks only for ``used``. With
    ``is_release``, the write has been refused as a whole, and no longer needs the room that was reserved for it.
    """

    shard_id: int
    index: int
    series: dict[str, list[bytes]]
    rejected: bytes = b""
    wants_usage: bool = False
    is_release: bool = False


class SeriesVerdict(msgspec.Struct, frozen=True):
    """A shard owner's decision on which series of a write its series limits admit.

    ``known`` flags the series that the owner already has, and ``rejected`` flags the series that it rejects. Each has
    one byte per series key in the request, or is empty. ``cause`` and ``reason`` explain the rejection. With the cause
    ``MEMORY``, new fields are also rejected. ``used`` is the number of the owner's series in the shard's group.
    """

    known: bytes = b""
    rejected: bytes = b""
    cause: str = ""
    reason: str = ""
    used: int = 0


class _ShardSeries(NamedTuple):
    """The series keys that a write has for one shard, by measurement."""

    group_id: int
    shard: Shard
    series: dict[str, list[bytes]]


class SeriesAdmission:
    """Enforces the limits on new series. ``filter`` runs on the coordinator, and ``serve`` runs on a shard owner.

    Attributes:
        rejected_points: The number of points that this coordinator has dropped, by cause.
        known: The series that need no check.
    """

    def __init__(self, node: LocalNode, storage: LocalStore, detector: FailureDetector) -> None:
        self._node = node
        self._storage = storage
        self._epochs = SeriesEpochs(node, detector)
        self._metadata_index = -1
        self._logged: dict[str, str] = {}
        self._schema = SchemaSize(node.memory.limit_bytes(Share.SERIES, _SCHEMA_FRACTION))
        self.rejected_points = Counter({LIMIT: 0, MEMORY: 0})
        self.known = KnownSeries(node.memory.limit_bytes(Share.SERIES, _KNOWN_FRACTION))
        node.memory.track(Share.SERIES, self.known.size_bytes)
        node.health.register(self._checks)

    @property
    def is_restricting(self) -> bool:
        """True if this node may currently reject new series. Thread-safe."""
        store = self._storage.opened
        is_full = store is not None and not store.index.accepts_new_series
        return is_full or self._node.config.data.series_limit > 0

    @property
    def epoch(self) -> int:
        """A number that changes whenever a series that this node has reported as known may count as new again."""
        store = self._storage.opened
        losses = () if store is None else (store.index.limit.removals, store.index.release.releases)
        return hash((self._node.started_ns, self._node.config.data.series_limit, losses))

    def _checks(self) -> Iterator[Check]:
        store = self._storage.opened
        if store is not None and not store.index.accepts_new_series:
            # Anyone can read /health, so only the log and the writers get the names.
            reason = self._memory_reason(store, "a database", "the log names it")
            yield Check("series", WARN, f"new series are rejected: {reason}")

    # --- the coordinator

    def count_rejected(self, dropped: Sequence[DroppedPoints]) -> None:
        """Add the points that a write dropped because of a series or memory limit to ``rejected_points``."""
        for drop in dropped:
            if drop.limit:
                self.rejected_points[drop.limit] += drop.count

    async def filter(
        self, database: str, policy: RetentionPolicy, points: Sequence[Points]
    ) -> tuple[Sequence[Points], list[DroppedPoints]]:
        """Apply the limits on new series, and return the points that may be stored and those that were dropped.

        Shard groups must cover all points. Raises Overloaded if an owner is still releasing memory for new series.
        """
        epochs, must_reload = self._epochs.current(), self._must_reload(policy, points)
        if self._node.data_id is not None and (self.is_restricting or must_reload):
            epochs[self._node.data_id] = self.epoch
        if not epochs or not points or database == self._node.config.monitor.store_database:
            return points, []
        rows, restricting = count_rows(points), set(epochs)
        known = None if must_reload else self.known.current(self._node.metadata.state, epochs)
        select = partial(_series_to_check, points, policy, restricting, known)
        by_shard = await (asyncio.to_thread(select) if known and known.is_busy else run_or_offload(rows, select))
        if not by_shard:
            return points, []
        checks = (self._check_shard(part, restricting, known) for part in by_shard)
        # The processes of a host decide in turn. Otherwise, each would give the host's remaining room to this write.
        is_shared = hosts.have_siblings(self._node.metadata.state)
        found = [await check for check in checks] if is_shared else await asyncio.gather(*checks)
        verdicts = [verdict for _, verdict in found if verdict is not None]
        if not verdicts:
            return points, []
        keys = {key for rejected, _ in found for key in rejected}
        is_full = any(verdict.cause == MEMORY for verdict in verdicts)
        remaining = await run_or_offload(rows, _without, points, keys, policy if is_full else None)
        count = rows - count_rows(remaining)
        if not count:
            return points, []
        explain = partial(_why_rejected, keys, policy if is_full else None, verdicts[0].reason)
        reason = _cannot_create(min(keys, default=None), verdicts[0].reason)
        return remaining, [DroppedPoints(reason, count, verdicts[0].cause, explain=explain)]

    async def release(self, policy: RetentionPolicy, points: Sequence[Points]) -> None:
        """Return the room under the series limit that ``filter`` has reserved for points that will not be stored."""
        owners = set(self._epochs.current())
        if self._node.data_id is not None and self.is_restricting:
            owners.add(self._node.data_id)
        if not owners or not points:
            return
        index = self._node.metadata.state.index
        requests = [
            self._request_verdict(owner, SeriesRequest(shard.id, index, series, is_release=True))
            for _, shard, series in await asyncio.to_thread(_series_to_check, points, policy, owners, None)
            for owner in owners.intersection(shard.owners)
        ]
        with contextlib.suppress(Overloaded):  # An earlier release treats the request as a check.
            await asyncio.gather(*requests)

    async def filter_new_fields(
        self, database: str, policy: RetentionPolicy, points: Sequence[Points]
    ) -> tuple[Sequence[Points], list[DroppedPoints]]:
        """Drop points with a new measurement or field if the database has used its share of the memory for names."""
        await self._schema.update(self._node.metadata.state)
        max_bytes, cause = self._schema.limit_bytes, self._schema.full_databases.get(database)
        if cause is None or database == self._node.config.monitor.store_database:
            return points, []
        rows = count_rows(points)
        remaining = await run_or_offload(rows, _without, points, frozenset(), policy)
        count = rows - count_rows(remaining)
        reason = (
            f"cannot create a measurement or field: measurement and field names have used their {max_bytes >> 20} "
            f'MiB share of the memory budget, and database "{database}" has used its fair part: {cause}; write fewer '
            "distinct names, or give the node more memory ([data] max-memory); a name counts until its measurement is "
            "dropped, even if its points have expired"
        )

        def explain(point: SentPoint) -> str:
            return reason if _has_unknown_field(point, policy) else ""

        return remaining, [DroppedPoints(reason, count, MEMORY, explain=explain)] if count else []

    def _must_reload(self, policy: RetentionPolicy, points: Sequence[Points]) -> bool:
        """Return whether any of the points may belong to a local shard that has been unloaded from memory."""
        store = self._storage.opened
        if store is None or not store.index.release.releases or not points:
            return False
        times = times_of(points)
        groups = lookups.groups_overlapping(policy, int(times.min()), int(times.max()))
        return any(store.index.must_reload(shard.id) for group in groups for shard in group.shards)

    async def _check_shard(
        self, part: _ShardSeries, restricting: AbstractSet[int], known: SeriesSet | None
    ) -> tuple[list[bytes], SeriesVerdict | None]:
        """Ask a shard's owners which series of a write exceed their limits on new series.

        Returns the rejected series keys that no owner already has, and the response of an owner that rejected them, if
        any. The series that an owner already has are added to ``known``.
        """
        group_id, shard, series = part
        request = SeriesRequest(shard.id, self._node.metadata.state.index, series)
        # One owner decides first. Otherwise, concurrent writes could fill each owner's quota with different series.
        first, *others = sorted(restricting & set(shard.owners))
        verdicts = [await self._request_verdict(first, request)]
        request = msgspec.structs.replace(request, rejected=verdicts[0].rejected)
        verdicts += await asyncio.gather(*(self._request_verdict(one, request) for one in others))
        keys = [key for some in series.values() for key in some]
        if known and known.free_entries and (exists := _union([one.known for one in verdicts], len(keys))).any():
            await asyncio.to_thread(known.add, group_id, itertools.compress(keys, exists.tolist()))
        refusal = next((verdict for verdict in verdicts if verdict.cause), None)
        if refusal is None:
            return [], None
        rejected = _union([verdict.rejected for verdict in verdicts], len(keys))
        if rejected.any():
            # Also query the remaining owners, because an owner that is waiting for hints does not know all existing
            # series.
            verdicts += await asyncio.gather(
                *(self._request_verdict(one, request) for one in set(shard.owners) - restricting)
            )
            rejected &= ~_union([verdict.known for verdict in verdicts], len(keys))
        return [keys[position] for position in np.flatnonzero(rejected).tolist()], refusal

    async def _request_verdict(self, owner: int, request: SeriesRequest) -> SeriesVerdict:
        """Ask a shard owner which series of a write it rejects.

        An unavailable owner rejects nothing, and later receives the points as hints.
        """
        node = self._node
        if owner == node.data_id:
            return await self._decide(request)
        address = self._epochs.check_address(owner)
        if address is None:
            return SeriesVerdict()
        timeout_s = node.config.cluster.shard_writer_timeout_s
        try:
            async with asyncio.timeout(timeout_s):
                body = await node.peers.call(
                    address, "POST", PATH, msgspec.msgpack.encode(request), timeout_s=timeout_s
                )
            return decode_msgpack(body, SeriesVerdict)
        except Overloaded:
            raise
        except (DSDBError, TimeoutError, msgspec.MsgspecError):
            return SeriesVerdict()

    # --- the owner

    async def serve(self, body: bytes) -> bytes:
        """Tell another coordinator which series of its write this node's series limits reject, in encoded form."""
        try:
            request = decode_msgpack(body, SeriesRequest)
        except msgspec.MsgspecError as error:
            raise RequestError(f"cannot decode the series check: {error}") from error
        with contextlib.suppress(ShardUnavailable):
            await reach_index(self._node, request.index, self._node.config.cluster.shard_writer_timeout_s / 2)
        return msgspec.msgpack.encode(await self._decide(request))

    async def _decide(self, request: SeriesRequest) -> SeriesVerdict:
        store, place = self._storage.opened, self._node.shards.get(request.shard_id)
        if store is None or place is None or self._node.data_id not in place.shard.owners:
            return SeriesVerdict()
        state = self._node.metadata.state
        if state.index != self._metadata_index:
            self._metadata_index = state.index
            store.index.limit.keep_only(state.databases)
        if request.is_release:
            keys = [key for some in request.series.values() for key in some]
            await asyncio.to_thread(store.index.limit.release, request.shard_id, keys)
            return SeriesVerdict()
        try:
            if request.wants_usage:
                scope, limit = group_scope(place.database.name, place.group), self._node.config.data.series_limit
                return SeriesVerdict(used=await asyncio.to_thread(store.index.limit.used, scope, limit))
            elsewhere = await self._used_by_siblings(store, place, request)
            return await asyncio.to_thread(self._verdict, store, place, request, elsewhere)
        except OSError:
            # A disk error on one owner must not fail a write that the other owners can store.
            return SeriesVerdict()

    async def _used_by_siblings(self, store: Store, place: lookups.ShardPlace, request: SeriesRequest) -> int | None:
        """Return the number of series that the host's other processes have in the shard's group, if it matters."""
        node = self._node
        siblings = hosts.process_ids(node.metadata.state, node.data_id) - {node.data_id}
        shards = {owner: shard.id for shard in place.group.shards for owner in shard.owners if owner in siblings}
        if not shards or not node.config.data.series_limit:
            return None
        if (await asyncio.to_thread(store.indexed_series, key_of(place), request.series)).all():
            return None
        questions = {owner: SeriesRequest(one, request.index, {}, wants_usage=True) for owner, one in shards.items()}
        answers = await asyncio.gather(*itertools.starmap(self._request_verdict, questions.items()))
        return sum(answer.used for answer in answers)

    def _verdict(
        self, store: Store, place: lookups.ShardPlace, request: SeriesRequest, elsewhere: int | None
    ) -> SeriesVerdict:
        memory, limit = store.index.memory, self._node.config.data.series_limit
        # Read this first, because the series on disk are only looked up if the database has no room.
        cause = memory.full_databases.get(database := place.database.name)
        known = store.indexed_series(key_of(place), request.series)
        if cause is not None:
            if self._logged.get(database) is not cause:
                self._logged[database] = cause
                log.warning("database has used its share of the series index", database=database, reason=cause)
            reason = self._memory_reason(store, f'database "{database}"', cause)
            return SeriesVerdict(known.tobytes(), (~known).tobytes(), MEMORY, reason)
        if not known.all() and not store.index.has_room_for(database):
            raise Overloaded(f"nothing was stored: {self._wait_reason(store)}")
        if not limit:
            return SeriesVerdict(known.tobytes())
        keys = [one for some in request.series.values() for one in some]
        order = _admission_order(request.series)
        keys, back = [keys[place] for place in order.tolist()], np.argsort(order)
        scope, established = scopes_of(place, self._node.clock.now_ns())
        skipped, beyond_host = _union([request.rejected], len(keys))[order], np.zeros(len(keys), np.bool_)
        group, owner = group_scope(database, place.group), f"data node {self._node.data_id}"
        if elsewhere is not None:
            _, beyond_host = store.index.limit.admit(group, keys, limit, skipped, [scope, *established], elsewhere)
        known, rejected = store.index.limit.admit(scope, keys, limit, skipped | beyond_host, established)
        if beyond_host.any():
            rejected, scope, owner = rejected | beyond_host, group, f"the host of {owner}"
        known, rejected = known[back], rejected[back]
        if not rejected.any():
            return SeriesVerdict(known.tobytes())
        where = "its current shard groups" if scope.group_id is None else f"shard group {scope.group_id}"
        reason = (
            f'database "{scope.database}" has reached the limit of {limit} series on {owner} '
            f"in {where}; raise [data] series-limit, write fewer distinct tag values, or shorten the SHARD DURATION so "
            "that ended series stop counting sooner"
        )
        return SeriesVerdict(known.tobytes(), rejected.tobytes(), LIMIT, reason)

    def _memory_reason(self, store: Store, who: str, cause: str) -> str:
        return (
            f"the series index of data node {self._node.data_id} has used its {store.index.memory.limit_bytes >> 20} "
            f"MiB share of the memory budget, and {who} has used its fair part: {cause}; write fewer "
            "distinct tag values, shorten the SHARD DURATION of the retention policy, or give the node more memory "
            "([data] max-memory)"
        )

    def _wait_reason(self, store: Store) -> str:
        return (
            f"the series index of data node {self._node.data_id} has reached its limit of "
            f"{store.index.memory.limit_bytes >> 20} MiB and is releasing memory; retry later, and if this persists, "
            "give the node more memory ([data] max-memory)"
        )


def _admission_order(series: dict[str, list[bytes]]) -> Int64s:
    """Return the order in which the keys of all measurements get room under the series limit.

    The three series of a native histogram are adjacent, because room for only some of them would remain unused.
    """
    families = [name.removesuffix("_bucket") for name in series if name.endswith("_bucket")]
    parts = {family + suffix for family in families for suffix in ("_count", "_sum", "_bucket")}
    ranks, start = np.arange(sum(map(len, series.values()))), 0
    firsts: dict[bytes, int] = {}
    for name, keys in series.items():
        for place, key in enumerate(keys if name in parts else (), start):
            ranks[place] = firsts.setdefault(_HISTOGRAM_PART.sub(b"", key), place)
        start += len(keys)
    return np.argsort(ranks, kind="stable")


def _union(masks: Sequence[bytes], count: int) -> Bools:
    union: Bools = np.zeros(count, np.bool_)
    for mask in masks:
        if len(mask) == count:
            union |= np.frombuffer(mask, np.bool_)
    return union


def _series_to_check(
    points: Sequence[Points], policy: RetentionPolicy, owners: AbstractSet[int], known: SeriesSet | None
) -> list[_ShardSeries]:
    """Return the series of each target shard that is owned by any of ``owners``, unless all of them are known."""
    times = times_of(points)
    if not len(times):
        return []
    groups = lookups.groups_overlapping(policy, int(times.min()), int(times.max()))
    if known and _has_new_field(points, policy):
        known = None  # A full index also rejects new fields of existing series.
    if known and len(groups) == 1 and known.has_all(groups[0].id, series_keys(points)):
        return []
    group_ids = {shard.id: group.id for group in groups for shard in group.shards}
    return [
        _ShardSeries(group_ids[shard.id], shard, series_by_measurement(parts))
        for shard, parts in split_by_shard(points, policy.shard_groups, may_join=True)
        if not owners.isdisjoint(shard.owners)
        and not (known and known.has_all(group_ids[shard.id], series_keys(parts)))
    ]


def _has_new_field(points: Sequence[Points], policy: RetentionPolicy) -> bool:
    return not have_first_types(points, policy) and any(
        field not in (policy.schema.get(measurement) or ()) for measurement, field, _ in columns_of(points)
    )


def _has_unknown_field(point: SentPoint, policy: RetentionPolicy) -> bool:
    known = policy.schema.get(point.measurement) or ()
    return any(field not in known for field in point.types)


def _cannot_create(key: bytes | None, reason: str) -> str:
    what = "a field" if key is None else f'series "{key[:_SHOWN_KEY_BYTES].decode(errors="replace")}"'
    return f"cannot create {what}: {reason}"


def _why_rejected(keys: AbstractSet[bytes], policy: RetentionPolicy | None, reason: str, point: SentPoint) -> str:
    """Return the error for a point that ``_without`` removes, and otherwise ""."""
    if point.series in keys:
        return _cannot_create(point.series, reason)
    return _cannot_create(None, reason) if policy is not None and _has_unknown_field(point, policy) else ""


def _without(points: Sequence[Points], keys: AbstractSet[bytes], policy: RetentionPolicy | None) -> Sequence[Points]:
    """Remove the points of the series in ``keys``. If ``policy`` is given, also remove points with a new field."""

    def is_new(measurement: str, field: str) -> bool:
        return policy is not None and field not in (policy.schema.get(measurement) or ())

    return drop_matching(points, keys, is_new)

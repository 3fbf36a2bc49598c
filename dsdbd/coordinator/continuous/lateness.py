"""Finds the points of a write that belong to windows that a continuous query may already have computed."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache, lru_cache
from typing import TYPE_CHECKING, NamedTuple

import msgspec
import numpy as np
import re2

from dsdbd.coordinator.continuous.definition import Definition, QueryKey, definitions, policy_key
from dsdbd.coordinator.continuous.schedule import Schedule, run_after
from dsdbd.errors import NotFound
from dsdbd.meta.state import lookups
from dsdbd.model.field_type import field_of
from dsdbd.model.point_sets import times_of
from dsdbd.model.samples import Samples

if TYPE_CHECKING:
    from dsdbd.influxql import ast
    from dsdbd.meta.state import MetaState
    from dsdbd.model.columns import Int64s, Points

_REFRESH_NS = 10**9
_CLOCK_MARGIN_NS = 3 * 10**9
"""A window is treated as computed this long before its end, because the leader's clock may be ahead."""
_MAX_CACHED_MATCHES = 16_384


class LatePoints(NamedTuple):
    """The timestamps of the points that are late for one query, and the query's GROUP BY time interval."""

    query: QueryKey
    interval_ns: int
    times_ns: Int64s
    is_missed: bool = False
    """True if the points are beyond the correction horizon."""


def horizon_start(schedule: Schedule, now_ns: int, horizon_ns: int) -> int:
    """Return the time before which neither a correction nor RESAMPLE FOR computes a window again."""
    start_ns = schedule.window_start(now_ns - horizon_ns)
    return min(start_ns, run_after(schedule, now_ns).start_ns) if schedule.lookback_ns > horizon_ns else start_ns


class _Watch(msgspec.Struct, frozen=True, eq=False):
    """A query for which source points with ``start_ns`` <= time < ``end_ns`` are late."""

    query: QueryKey
    definition: Definition
    start_ns: int
    end_ns: int


class _WatchedPolicy(msgspec.Struct):
    """The queries that read one retention policy, by measurement name and by regex, and their latest ``end_ns``."""

    end_ns: int = 0
    rewrite_versions: list[int] = []
    """The write versions of the running ALTER MEASUREMENT statements."""
    by_name: dict[str, list[_Watch]] = {}
    by_pattern: dict[str, list[_Watch]] = {}

    def readers(self, measurement: str) -> list[_Watch]:
        found = self.by_name.get(measurement, [])
        for pattern, watches in self.by_pattern.items():
            if _matches(pattern, measurement):
                found = found + watches
        return found


class LatenessDetector:
    """Checks writes against all continuous queries. A punctual write costs one pass over its timestamps.

    The class is not thread-safe.
    """

    def __init__(self, horizon_ns: int) -> None:
        self._horizon_ns = horizon_ns
        self._policies: dict[tuple[str, str], _WatchedPolicy] = {}
        self._databases: object = None
        self._refreshed_ns = 0

    def find(
        self, state: MetaState, now_ns: int, stored_as: tuple[str, str], points: Sequence[Points]
    ) -> list[LatePoints]:
        """Return the late points of a batch. ``stored_as`` is the database and retention policy of its shard key."""
        if state.databases is not self._databases or not 0 <= now_ns - self._refreshed_ns < _REFRESH_NS:
            self._refresh(state, now_ns)
        policy = self._policies.get(stored_as)
        if policy is None or not len(times := times_of(points)) or times.item(times.argmin()) >= policy.end_ns:
            return []
        if policy.rewrite_versions and type(points) is not Samples:
            # ALTER MEASUREMENT adds no data, and a correction would store results under both the old and the new tags.
            points = [
                part
                for part in points
                if part.versions is None or not np.isin(part.versions, policy.rewrite_versions).all()
            ]
        found = []
        for watch, read in _read_times(policy, points).items():
            late, interval_ns = read[read < watch.end_ns], watch.definition.schedule.interval_ns
            is_missed = late < watch.start_ns
            if self._horizon_ns and not is_missed.all():
                found.append(LatePoints(watch.query, interval_ns, late[~is_missed]))
            if is_missed.any():
                found.append(LatePoints(watch.query, interval_ns, late[is_missed], is_missed=True))
        return found

    def _refresh(self, state: MetaState, now_ns: int) -> None:
        self._policies, self._databases, self._refreshed_ns = {}, state.databases, now_ns
        window_start, first_start = cache(Schedule.window_start), cache(horizon_start)  # Queries share schedules.
        known = definitions(state)
        for (database, name), definition in known.items():
            if not definition.is_correctable:
                continue
            last_run_ns = state.databases[database].continuous_queries[name].last_run_ns or 0
            computed_ns = max(now_ns + _REFRESH_NS + _CLOCK_MARGIN_NS, last_run_ns)
            # The scheduled runs of other queries are never beyond the horizon.
            writers = (known[key].schedule for key in definition.writers)
            horizon_ns = max([self._horizon_ns, *(one.lookback_ns + one.interval_ns for one in writers)])
            start_ns = first_start(definition.schedule, now_ns, horizon_ns)
            watch = _Watch((database, name), definition, start_ns, window_start(definition.schedule, computed_ns))
            for source in definition.sources:
                self._add(state, source, watch)

    def _add(self, state: MetaState, source: ast.Measurement, watch: _Watch) -> None:
        try:
            stored_as = lookups.stored_names(source.database or "", lookups.policy(state, *policy_key(source)))
        except NotFound:
            return
        policy = self._policies.setdefault(stored_as, _WatchedPolicy())
        policy.rewrite_versions += [change.version for change in state.databases[source.database or ""].schema_changes]
        policy.end_ns = max(policy.end_ns, watch.end_ns)
        if source.regex is None:
            policy.by_name.setdefault(source.name, []).append(watch)
        else:
            policy.by_pattern.setdefault(source.regex.pattern, []).append(watch)


def _read_times(policy: _WatchedPolicy, points: Sequence[Points]) -> dict[_Watch, Int64s]:
    """Return the timestamps of the points that each query reads."""
    indexes: dict[_Watch, list[int]] = {}
    if type(points) is Samples:
        for index, (measurement, key, _) in enumerate(points.fields):
            for watch in policy.readers(measurement):
                if (fields := watch.definition.read_fields) is None or field_of(key) in fields:
                    indexes.setdefault(watch, []).append(index)
        return {watch: _field_times(points, read) for watch, read in indexes.items()}
    for index, part in enumerate(points):
        for watch in policy.readers(part.measurement):
            if (fields := watch.definition.read_fields) is None or not fields.isdisjoint(map(field_of, part.fields)):
                indexes.setdefault(watch, []).append(index)
    return {
        watch: np.concatenate([_row_times(points[index], watch.definition.read_fields) for index in read])
        for watch, read in indexes.items()
    }


def _row_times(part: Points, fields: frozenset[str] | None) -> Int64s:
    """Return the timestamps of the rows that have any of the fields. None stands for all fields."""
    masks = []
    for key, column in part.fields.items():
        if fields is None or field_of(key) in fields:
            if column.valid is None:
                return part.time_ns
            masks.append(column.valid)
    return part.time_ns.compress(np.logical_or.reduce(masks)) if masks else part.time_ns


def _field_times(samples: Samples, indexes: list[int]) -> Int64s:
    """Return the timestamps of the fields at the given indexes. A comparison is faster for a single field."""
    if len(indexes) == 1:
        return samples.time_ns.compress(samples.field_of == indexes[0])
    is_read = np.bincount(indexes, minlength=len(samples.fields)) > 0
    return samples.time_ns.compress(is_read.take(samples.field_of))


@lru_cache(maxsize=_MAX_CACHED_MATCHES)
def _matches(pattern: str, measurement: str) -> bool:
    return re2.search(pattern, measurement) is not None

"""Analyzes what stored continuous queries read and write, and whether their windows can be computed again."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import TYPE_CHECKING, TypeAlias

import msgspec
from msgspec.structs import replace

from dsdbd.coordinator.continuous.schedule import Schedule, parse_query, schedule_of
from dsdbd.errors import RequestError, Unavailable
from dsdbd.influxql import ast
from dsdbd.influxql.durations import UNIT_NS
from dsdbd.meta.state import AUTOGEN, AUTOGEN_ALIAS
from dsdbd.query import select_measurements
from dsdbd.query.calendar_buckets import CalendarBuckets
from dsdbd.query.functions.aggregates import INPUT_TYPES, KEEP_POINT_TIMES
from dsdbd.query.functions.math_functions import ARGUMENT_COUNTS
from dsdbd.query.functions.selectors import MULTI_POINT_SELECTORS
from dsdbd.query.functions.transforms import FORECASTS, TRANSFORMS
from dsdbd.query.plan.calls import lead_of, plan_transform
from dsdbd.query.plan.select_list import column_names, simplify_select
from dsdbd.query.plan.validation import group_by_time

if TYPE_CHECKING:
    from dsdbd.meta.state import MetaState

QueryKey: TypeAlias = tuple[str, str]
"""The database and the name of a continuous query."""
_MAX_BUCKET_STRETCH = 31 / 28
"""The ratio of the longest to the shortest month, which also leaves a margin for daylight saving time."""
_SINGLE_WINDOW_CALLS = (INPUT_TYPES.keys() - KEEP_POINT_TIMES) | ARGUMENT_COUNTS.keys()


class Definition(msgspec.Struct, frozen=True):
    """A continuous query that has GROUP BY time.

    Attributes:
        sources: The measurements that the query and its subqueries read.
        names: The fields and tags that the query refers to by name.
        written_fields: The fields that the query writes, or None if it selects fields with a wildcard or a regex.
        earlier_windows: The number of windows that transformations read before the time range of a run.
        overwritten_windows: The number of windows before the time range of a run in which the run may store rows,
            because a bucket of a subquery starts there.
        is_batchable: True if the result of a window is known not to depend on the time range of the run.
        keeps_point_times: True if results have the timestamps of selected points instead of window starts.
        problem: The reason why past windows cannot be computed, or "" if they can.
        writers: The queries whose results this query may read.
    """

    text: str
    statement: ast.CreateContinuousQuery
    schedule: Schedule
    sources: tuple[ast.Measurement, ...]
    target: ast.Measurement
    names: frozenset[str]
    written_fields: frozenset[str] | None
    earlier_windows: int
    overwritten_windows: int
    is_batchable: bool
    keeps_point_times: bool
    problem: str
    writers: tuple[QueryKey, ...] = ()

    @property
    def read_fields(self) -> frozenset[str] | None:
        """The names of the fields that the query may read, or None if it may read any field."""
        return None if self.written_fields is None else self.names

    @property
    def written_measurements(self) -> tuple[ast.Measurement, ...]:
        """The names or patterns of the measurements that the query writes to its target retention policy."""
        if not self.target.is_back_reference:
            return (self.target,)
        return tuple(dict.fromkeys(replace(self.target, name=one.name, regex=one.regex) for one in self.sources))

    @property
    def is_correctable(self) -> bool:
        """True if windows that receive late points are recomputed automatically."""
        return not self.problem


def definitions(state: MetaState) -> Mapping[QueryKey, Definition]:
    """Return the runnable continuous queries in execution order. The same object is returned until they change."""
    return _analyze_all(
        tuple(
            (database.name, query.name, query.query)
            for database in state.databases.values()
            for query in database.continuous_queries.values()
        ),
        frozenset(database.name for database in state.databases.values() if AUTOGEN_ALIAS in database.policies),
    )


def readers_of(state: MetaState, writer: Definition) -> list[QueryKey]:
    """Return the correctable queries that may read the results of a query."""
    return [key for key, one in definitions(state).items() if one.is_correctable and _feeds(writer, one)]


def policy_key(measurement: ast.Measurement) -> tuple[str, str]:
    """Return the database and the retention policy of a fully qualified measurement."""
    return measurement.database or "", measurement.retention_policy or ""


def check_no_schema_change(state: MetaState, select: ast.Select) -> None:
    """Raise Unavailable while ALTER MEASUREMENT rewrites a source, because a query could count its points twice."""
    for source in select.sources:
        if isinstance(source, ast.SubQuery):
            check_no_schema_change(state, source.statement)
        elif (database := state.databases.get(source.database or "")) is not None:
            changing = [name for change in database.schema_changes for name in change.measurements]
            if changing and (names := select_measurements([source], changing)):
                raise Unavailable(f'ALTER MEASUREMENT is changing "{names[0]}"; retry when it has finished')


@lru_cache(maxsize=2)
def _analyze_all(
    queries: tuple[tuple[str, str, str], ...], without_alias: frozenset[str]
) -> Mapping[QueryKey, Definition]:
    """Analyze the queries. ``without_alias`` lists the databases that have a retention policy named ``default``."""

    def resolved(measurement: ast.Measurement) -> ast.Measurement:
        is_alias = measurement.retention_policy == AUTOGEN_ALIAS and measurement.database not in without_alias
        return replace(measurement, retention_policy=AUTOGEN) if is_alias else measurement

    found = {
        (database, name): replace(one, sources=tuple(map(resolved, one.sources)), target=resolved(one.target))
        for database, name, text in queries
        if (one := _analyze(text)) is not None
    }
    by_source: dict[tuple[str, str], list[QueryKey]] = {}
    for key, one in found.items():
        for place in set(map(policy_key, one.sources)):
            by_source.setdefault(place, []).append(key)
    readers = {
        key: [other for other in by_source.get(policy_key(one.target), ()) if _feeds(one, found[other])]
        for key, one in found.items()
    }
    for key, keys in readers.items():
        found |= {other: replace(found[other], writers=(*found[other].writers, key)) for other in keys}
    problem = "it reads its own results, directly or through other continuous queries"
    return {key: replace(one, problem=problem) if _is_in_cycle(key, readers) else one for key, one in found.items()}


@lru_cache(maxsize=1024)
def _analyze(text: str) -> Definition | None:
    try:
        statement = parse_query(text)
        schedule = schedule_of(statement, 0)
    except RequestError:
        return None
    select = simplify_select(statement.source)
    if schedule is None or select.target is None:
        return None
    nodes = list(ast.walk(select))
    selects = [node for node in nodes if isinstance(node, ast.Select)]
    has_wildcard = any(
        isinstance(node, ast.Wildcard | ast.RegexLiteral) for one in selects for node in ast.walk(one.fields)
    )
    names = frozenset(node.name for node in nodes if isinstance(node, ast.VarRef | ast.Distinct))
    lead = _lead_windows(select, schedule.interval_ns)
    return Definition(
        text,
        statement,
        schedule,
        sources=tuple(source for one in selects for source in one.sources if isinstance(source, ast.Measurement)),
        target=select.target,
        names=names,
        written_fields=None if has_wildcard else frozenset(column_names(select.fields)),
        earlier_windows=lead,
        overwritten_windows=sum(_overhang(one, schedule) for one in selects),
        is_batchable=_is_batchable(select),
        keeps_point_times=bool(ast.called_functions(select.fields) & MULTI_POINT_SELECTORS),
        problem=_problem(select, lead),
    )


def _is_batchable(select: ast.Select) -> bool:
    """Return True if each result row is a function of the stored points of its own window."""
    return (
        all(isinstance(source, ast.Measurement) for source in select.sources)
        and ast.called_functions(select.fields) <= _SINGLE_WINDOW_CALLS
        and select.fill in (ast.FillKind.NULL, ast.FillKind.NONE)
        and not (select.limit or select.offset or select.slimit or select.soffset)
    )


def _problem(select: ast.Select, lead_windows: int) -> str:
    calls = ast.called_functions(
        replace(select, condition=None)
    )  # Each run replaces the time conditions of the outermost statement.
    if calls & {"now", "today"}:
        return "it uses now() or today() in a subquery or in GROUP BY time"
    if calls & FORECASTS:
        return "it writes forecasts outside of the windows that it reads"
    if lead_windows and not select.ascending:
        return "its transformations read later windows with ORDER BY time DESC"
    return ""


def _lead_windows(select: ast.Select, window_ns: int, inherited_ns: int = 0) -> int:
    """Return the number of extra windows that the transformations of a statement and its subqueries read."""
    try:
        interval_ns = group_by_time(select.dimensions, 0).interval_ns or inherited_ns
    except RequestError:
        return 0  # The query fails when it runs.
    own = -(-_lead_buckets(select.fields) * interval_ns // window_ns)
    inner = [source.statement for source in select.sources if isinstance(source, ast.SubQuery)]
    return own + max((_lead_windows(one, window_ns, interval_ns) for one in inner), default=0)


def _overhang(select: ast.Select, schedule: Schedule) -> int:
    """Return an upper bound for the number of windows by which a statement's bucket can start before a window."""
    try:
        interval_ns, offset_ns, months, offset_months = group_by_time(select.dimensions, 0)
    except RequestError:
        return 0  # The query fails when it runs.
    if not interval_ns:
        return 0
    zone = select.timezone or schedule.zone
    if months:
        is_aligned = CalendarBuckets(months, offset_months, offset_ns, zone) == schedule.calendar
    else:
        unit_ns = UNIT_NS["d"] if schedule.calendar else schedule.interval_ns
        is_aligned = zone == schedule.zone and math.gcd(unit_ns, offset_ns - schedule.offset_ns) % interval_ns == 0
    return 0 if is_aligned else math.ceil(_MAX_BUCKET_STRETCH * interval_ns / schedule.interval_ns)


def _lead_buckets(node: object) -> int:
    own = lead_of(plan_transform(node)) if isinstance(node, ast.Call) and node.name in TRANSFORMS else 0
    return max(own, 0) + max(map(_lead_buckets, ast.children(node)), default=0)


def _feeds(writer: Definition, reader: Definition) -> bool:
    """Return True if one query may read the results of another query."""
    if writer.written_fields and reader.read_fields and writer.written_fields.isdisjoint(reader.read_fields):
        return False
    read = [source for source in reader.sources if policy_key(source) == policy_key(writer.target)]
    return any(_may_overlap(one, other) for one in writer.written_measurements for other in read)


def _may_overlap(one: ast.Measurement, other: ast.Measurement) -> bool:
    if one.regex is None and other.regex is None:
        return one.name == other.name
    pattern, named = (other, one) if one.regex is None else (one, other)
    return named.regex is not None or bool(select_measurements([pattern], [named.name]))


def _is_in_cycle(key: QueryKey, readers: Mapping[QueryKey, Sequence[QueryKey]]) -> bool:
    reached: set[QueryKey] = set()
    frontier = {key}
    while frontier and key not in reached:
        frontier = {reader for one in frontier for reader in readers[one]} - reached
        reached |= frontier
    return key in reached

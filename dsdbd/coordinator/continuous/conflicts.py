"""Finds the continuous queries whose results a schema change or a retention policy would make incorrect."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.coordinator.continuous.definition import Definition, QueryKey, definitions, policy_key
from dsdbd.errors import RequestError
from dsdbd.influxql import ast
from dsdbd.meta.state import lookups
from dsdbd.query import select_measurements
from dsdbd.query.calendar_buckets import CalendarBuckets

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from dsdbd.meta.state import MetaState, RetentionPolicy

_ColumnChange = ast.DropField | ast.RenameField | ast.RenameTagKey | ast.RenameTagValue


def check_column_change(state: MetaState, database: str, change: _ColumnChange) -> None:
    """Raise RequestError if recomputing a window after the change could duplicate or overwrite correct results."""
    if found := [key for key, one in definitions(state).items() if _depends_on(one, database, change)]:
        raise RequestError(
            "nothing was changed, because these continuous queries could then store duplicate or incorrect results: "
            f"{_listed(found)}; save their text from SHOW CONTINUOUS QUERIES, drop them, change both their source and "
            "their target measurements, and create them again"
        )


def rename_warning(state: MetaState, database: str, rename: ast.AlterMeasurement) -> str:
    """Return a warning if continuous queries use either name of a renamed measurement, or an empty string."""
    found = [
        key
        for key, one in definitions(state).items()
        if any(_reads(one, database, name) or _writes(one, database, name) for name in (rename.name, rename.new_name))
    ]
    if not found:
        return ""
    return (
        f"these continuous queries use the renamed measurement and were not changed: {_listed(found)}; update the "
        "names in them, and if they write to :MEASUREMENT in another database, rename the measurement there now, or "
        "recomputed windows will be stored under both names"
    )


def policy_warning(state: MetaState, statement: ast.CreateContinuousQuery | ast.AlterRetentionPolicy) -> str:
    """Return a warning if a statement has left queries whose windows are too long for a retention policy, or ""."""
    is_query = isinstance(statement, ast.CreateContinuousQuery)
    altered = None if is_query else lookups.find_policy(state, statement.database, statement.name)
    changed = statement.database, statement.name if altered is None else altered.name

    def policies(key: QueryKey, measurements: Iterable[ast.Measurement]) -> Iterator[RetentionPolicy]:
        places = (place for place in map(policy_key, measurements) if (key if is_query else place) == changed)
        return filter(None, (lookups.find_policy(state, *place) for place in places))

    expiring, summarized, warnings = [], [], []
    for key, query in definitions(state).items():
        schedule = query.schedule
        window_ns = schedule.interval_ns
        if calendar := schedule.calendar:  # Any four years have the longest bucket.
            months = CalendarBuckets(calendar.months, calendar.offset_months)
            window_ns = max(months.start(number + 1) - months.start(number) for number in range(-24, 24))
        delay_ns = max(window_ns, schedule.every_ns)
        if any(
            0 < one.duration_ns < delay_ns + query.earlier_windows * window_ns for one in policies(key, query.sources)
        ):
            expiring.append(key)
        if any(one.downsampling and one.downsampling.after_ns <= delay_ns for one in policies(key, [query.target])):
            summarized.append(key)
    if expiring:
        warnings.append(
            "these continuous queries can store incomplete results, because a window is longer than the retention of "
            f"their source, whose points expire before the window is computed: {_listed(expiring)}; increase the "
            "DURATION of the source's retention policy, or aggregate the results of a query with shorter windows"
        )
    if summarized:
        warnings.append(
            "these continuous queries can fail, because their target can be downsampled before a window is computed: "
            f"{_listed(summarized)}; write the results to a retention policy without DOWNSAMPLE, or increase AFTER"
        )
    return "; ".join(warnings)


def _depends_on(query: Definition, database: str, change: _ColumnChange) -> bool:
    reads, writes = _reads(query, database, change.name), _writes(query, database, change.name)
    if not (reads or writes):
        return False
    if isinstance(change, ast.DropField):
        return reads and change.field in query.names
    if isinstance(change, ast.RenameField):
        if query.written_fields is None:
            return True
        return (reads and change.field in query.names) or (writes and change.field in query.written_fields)
    if change.key in query.names or (isinstance(change, ast.RenameTagKey) and change.new_key in query.names):
        return True
    dimensions = set(map(type, query.statement.source.dimensions))
    # ALTER MEASUREMENT applies to all retention policies, so it also changes results that keep their source's name.
    changes_both = writes and all(
        source.database == database and (query.target.is_back_reference or source.name == change.name)
        for source in query.sources
    )
    return ast.RegexLiteral in dimensions or (ast.Wildcard in dimensions and not changes_both)


def _reads(query: Definition, database: str, name: str) -> bool:
    return any(source.database == database and select_measurements([source], [name]) for source in query.sources)


def _writes(query: Definition, database: str, name: str) -> bool:
    return query.target.database == database and bool(select_measurements(query.written_measurements, [name]))


def _listed(queries: list[QueryKey]) -> str:
    return ", ".join(f'"{name}" on "{database}"' for database, name in queries)

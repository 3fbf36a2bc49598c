"""Counts and sums the values of measurements on a server, including every type of a field."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal

from dsdb_cli.importing.running_server.connection import MAX_CONCURRENT_REQUESTS, Server
from dsdb_cli.importing.running_server.parallel import read_jobs
from dsdb_cli.importing.running_server.plan import STATEMENTS_PER_REQUEST, Measurement, Span
from dsdb_cli.importing.running_server.selects import Chunk, Select, is_quotable, run_selects
from dsdb_cli.importing.source import Total
from dsdb_cli.shell.command_parser import quote_identifier
from dsdbd.model.field_type import FieldType
from dsdbd.model.metric_storage import is_marker

MAX_MEASUREMENTS_PER_STATEMENT = 50
"""The maximum number of measurements that one statement counts.

A separate statement costs about ten times as much as an extra measurement in the same statement.
"""
NUMBERS = frozenset({FieldType.FLOAT, FieldType.INTEGER})

Sums = Literal["none", "native", "float"]


@dataclass(slots=True)
class Counted:
    """The value count of each field, the sum of all numeric values, and the field types known to have values.

    ``error`` is the reason why some values could not be counted, if any. ``times_ns`` has the start of each counted
    interval that contains values.
    """

    fields: Counter[str] = field(default_factory=Counter)
    sum: float = 0.0
    types: set[tuple[str, FieldType]] = field(default_factory=set)
    error: str = ""
    times_ns: set[int] = field(default_factory=set)

    def total(self, database: str, policy: str, name: str, spans: Sequence[tuple[int, int]]) -> Total:
        """Return these counts as the totals of a measurement in a source."""
        fields, types = dict(self.fields), frozenset(self.types)
        return Total(database, policy, name, fields, self.sum, tuple(spans), types, self.error)


def count_values(
    server: Server,
    target: tuple[str, str],
    wanted: Sequence[tuple[Measurement, Sequence[Span]]],
    *,
    cuts_ns: Sequence[int] = (),
    sums: Sums = "float",
    interval_ns: int = 0,
) -> list[Counted]:
    """Count and sum the field values of each measurement in its time ranges, by querying a server.

    Args:
        server: The server to query.
        target: The database and the retention policy.
        wanted: The measurements, each with time ranges that do not overlap.
        cuts_ns: The preferred times at which to split a statement that exceeds a server limit.
        sums: How to compute the sums. A sum of integers can overflow unless it is cast to float, which is slower.
        interval_ns: If it is not 0, count in intervals that are aligned like shard groups of this duration.
    """
    groups = list(_groups(wanted))
    selects = []
    for number, group in enumerate(groups):
        first, spans = wanted[next(iter(group.values()))]
        selects += [
            Select(number, *target, tuple(group), _columns(first, sums), span, interval_ns=interval_ns)
            for span in spans
        ]
    requests = max(MAX_CONCURRENT_REQUESTS, -(-len(selects) // STATEMENTS_PER_REQUEST))
    counted = [Counted() for _ in wanted]
    parts = [selects[start::requests] for start in range(requests)]
    finished = read_jobs(parts, lambda part: iter([complete_results(server, part, cuts_ns)]), MAX_CONCURRENT_REQUESTS)
    # The order is fixed, so that the sums of floats are reproducible.
    for _, results in sorted((number, item) for number, item in finished if item is not None):
        for select, result in results.items():
            group = groups[select.number]
            if isinstance(result, str):
                for name in select.measurements:
                    counted[group[name]].error = result
                continue
            for series in result:
                _add(counted[group[series["name"]]], wanted[group[series["name"]]][0], series)
    return counted


def complete_results(
    server: Server, selects: Sequence[Select], cuts_ns: Sequence[int] = ()
) -> dict[Select, list[Mapping[str, Any]] | str]:
    """Run SELECT statements with small results, and map each statement to its series or its error message.

    A statement that exceeds a server limit is split, and its parts appear in the result instead.
    """
    series: dict[Select, list[Mapping[str, Any]]] = {}
    errors = {}
    for event in run_selects(server, selects, cuts_ns):
        if isinstance(event, Chunk):
            series.setdefault(event.select, []).append(event.series)
            continue
        series.pop(event.select, None)
        if event.error:
            errors[event.select] = event.error
    return {**series, **errors}


def _groups(wanted: Sequence[tuple[Measurement, Sequence[Span]]]) -> Iterator[dict[str, int]]:
    """Yield groups of measurements with identical fields, as {name: index}. One statement can count each group."""
    groups: dict[Hashable, list[int]] = {}
    for index, (measurement, spans) in enumerate(wanted):
        shares = measurement.types and measurement.has_one_type_each and is_quotable(measurement.name)
        groups.setdefault((tuple(spans), frozenset(measurement.types.items())) if shares else index, []).append(index)
    for indexes in groups.values():
        for start in range(0, len(indexes), MAX_MEASUREMENTS_PER_STATEMENT):
            yield {wanted[index][0].name: index for index in indexes[start : start + MAX_MEASUREMENTS_PER_STATEMENT]}


def _casts(measurement: Measurement) -> list[tuple[str, FieldType]]:
    """Return the fields that must be counted separately for each type.

    InfluxDB's ``count(*)`` counts only one type per field. A cast to float also includes integer values. DSDB's
    ``count(*)`` excludes marker fields.
    """
    return [
        (name, kind)
        for name, types in sorted(measurement.types.items())
        if is_quotable(name) and (len(types) > 1 or is_marker(name) or not is_quotable(measurement.name))
        for kind in (FieldType.FLOAT, FieldType.STRING, FieldType.BOOLEAN)
    ]


def _columns(measurement: Measurement, sums: Sums) -> str:
    casts = enumerate(_casts(measurement))
    columns = ["count(*)", *(f"count({quote_identifier(name)}::{kind.value}) AS c{n}" for n, (name, kind) in casts)]
    numbers = sorted(name for name, types in measurement.types.items() if types & NUMBERS)
    if sums != "none" and all(map(is_quotable, numbers)):
        cast = "::float" if sums == "float" else ""
        columns += [f"sum({quote_identifier(name)}{cast}) AS s{n}" for n, name in enumerate(numbers)]
    elif sums != "none":
        columns.append("sum(*)")
    return ", ".join(columns)


def _add(counted: Counted, measurement: Measurement, series: Mapping[str, Any]) -> None:
    casts = _casts(measurement)
    cast_names = {name for name, _ in casts}
    for row in series["values"]:
        for column, value in zip(series["columns"][1:], row[1:], strict=True):
            if not value:
                continue
            counted.times_ns.add(row[0])
            if isinstance(value, str):
                counted.error = 'InfluxDB cannot count the field "_name"'
                continue
            if column.startswith("s"):
                counted.sum += value if math.isfinite(value) else math.nan
                continue
            if column.startswith("count_"):
                name = column.removeprefix("count_")
                if name in cast_names:
                    continue
                types = measurement.types.get(name, frozenset())
            else:
                name, kind = casts[int(column[1:])]
                types = measurement.types[name] & NUMBERS if kind is FieldType.FLOAT else frozenset({kind})
            counted.fields[name] += value
            if len(types) == 1:
                counted.types.add((name, next(iter(types))))

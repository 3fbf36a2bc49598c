"""Counts and sums of measurements, with which the two sides of an import are compared."""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from functools import cache, partial

from dsdb_cli.importing.source import Countable, Total
from dsdb_cli.output.results import Result, Series
from dsdb_cli.output.table import join_cells, padded_rows
from dsdb_cli.server.client import Client
from dsdb_cli.server.retry import retry
from dsdb_cli.shell.command_parser import quote_identifier
from dsdb_cli.terminal import shown

Span = tuple[int, int]
_REPLACED = "\ufffd"
MAX_TOGETHER = 50
"""Measurements in a statement. An answer has the fields of all of them as columns, so more would make it large."""


def source_text(database: str, policy: str, measurement: str) -> str:
    """A measurement as FROM names it.

    In a name that is no UTF-8 a server of InfluxDB shows U+FFFD for each other byte; such a name it only finds by a
    regular expression.
    """
    name = quote_identifier(measurement)
    if _REPLACED in measurement:
        name = f"/^{re.escape(measurement).replace('/', chr(92) + '/').replace(_REPLACED, '.')}$/"
    return f"{quote_identifier(database)}.{quote_identifier(policy)}.{name}"


def statements(database: str, policy: str, measurements: Iterable[str], spans: Iterable[Span]) -> list[str]:
    """Statements for the count and the sum of all fields, one for each range of time."""
    sources = ", ".join(source_text(database, policy, measurement) for measurement in measurements)
    select = f"SELECT count(*), sum(*) FROM {sources}"  # noqa: S608 - quoted names
    return [f"{select} WHERE time >= {start_ns} AND time < {end_ns}" for start_ns, end_ns in spans]


def add_up(results: Iterable[Result]) -> tuple[int, float]:
    """The number of values and their sum, of all fields."""
    count, numbers = 0, []
    for result in results:
        for series in result.series:
            for column, value in zip(series.columns, series.values[0], strict=True):
                if value is not None and column.startswith("count_"):
                    count += int(value)
                elif value is not None and column.startswith("sum_"):
                    numbers.append(float(value))
    return count, math.fsum(numbers)


FieldTypes = Mapping[str, frozenset[tuple[str, str]]]
"""Measurement to its fields with their types."""


def read_field_types(client: Client, database: str, policy: str) -> FieldTypes:
    """The field types of all measurements of a policy."""
    text = f"SHOW FIELD KEYS FROM {quote_identifier(database)}.{quote_identifier(policy)}./.*/"
    results = retry(lambda: client.query(text, database=database)).results
    return {
        series.name: frozenset((str(field), str(kind)) for field, kind, *_ in series.values)
        for result in results
        for series in result.series
    }


def asked_together(totals: Sequence[Total], types: Callable[[str, str], FieldTypes]) -> Iterator[list[int]]:
    """The places of totals that one statement asks for: it costs ten times as much as a further measurement in it.

    A statement has one type for each name of a field, so measurements are together if their fields are the same. Alone
    are those with a field of several types, and names that only a regular expression finds.
    """
    groups: dict[Hashable, list[int]] = {}
    for place, total in enumerate(totals):
        fields = types(total.database, total.retention_policy).get(total.measurement, frozenset())
        is_alone = not fields or len(dict(fields)) < len(fields) or _REPLACED in total.measurement
        key = (total.database, total.retention_policy, total.spans, place if is_alone else fields)
        groups.setdefault(key, []).append(place)
    for places in groups.values():
        for start in range(0, len(places), MAX_TOGETHER):
            yield places[start : start + MAX_TOGETHER]


def totals_here(client: Client, there: Sequence[Total]) -> list[tuple[int, float]]:
    """The counts and the sums that the cluster has of measurements with the same policy and ranges of time."""
    names = [each.measurement for each in there]
    text = "; ".join(statements(there[0].database, there[0].retention_policy, names, there[0].spans))
    results = retry(lambda: client.query(text, epoch="ns")).results
    if len(there) == 1:
        return [add_up(results)]
    series: dict[str, list[Series]] = {name: [] for name in names}
    for result in results:
        for each in result.series:
            series[each.name].append(each)
    return [add_up([Result(found)]) for found in series.values()]


def holds_earlier_part(client: Client, source: Countable, position: str) -> bool:
    """Return whether the cluster still has all values that an interrupted import copied before ``position``."""
    return all(totals_here(client, [total])[0][0] >= total.count for total in source.totals_before(position))


def compare(client: Client, totals: Iterable[Total]) -> tuple[list[str], int]:
    """A table of both sides, empty where there is nothing to compare, and the number of measurements that differ."""
    asked = list(totals)
    here: dict[int, tuple[int, float]] = {}
    for places in asked_together(asked, cache(partial(read_field_types, client))):
        here.update(zip(places, totals_here(client, [asked[place] for place in places]), strict=True))
    rows = [("MEASUREMENT", "VALUES", "HERE", "SUM", "HERE", "")]
    different = 0
    for place, there in enumerate(asked):
        count, total = here[place]
        # The order of adding changes the last digits of a sum.
        equal = count == there.count and math.isclose(total, there.sum, rel_tol=1e-9, abs_tol=1e-6)
        different += not equal
        name = shown(f"{there.database}.{there.retention_policy}.{there.measurement}")
        rows.append(
            (name, f"{there.count:,}", f"{count:,}", f"{there.sum:.15g}", f"{total:.15g}", "" if equal else "differs")
        )
    return [join_cells(cells) for cells in padded_rows(rows)] if len(rows) > 1 else [], different

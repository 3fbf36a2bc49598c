"""The ``storage``, ``queries`` and ``events`` commands, which display the SQL system tables."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from http import HTTPStatus
from typing import NamedTuple

from dsdb_cli.errors import ShellError
from dsdb_cli.output.results import Cell, Response, Result, Series
from dsdb_cli.output.table import duration_text, size_text, table_lines
from dsdb_cli.shell.help_texts import NO_ROWS
from dsdb_cli.terminal import shown

DEFAULT_ROWS = 20


class _Table(NamedTuple):
    title: str
    columns: str
    source: str


_TOTALS = ("bytes", "bytes_per_day", "points", "series", "active_series")
_TABLES = {
    "databases": _Table(
        "Databases by size, including all replicas",
        "database, " + ", ".join(f"sum({name})::bigint AS {name}" for name in _TOTALS),
        "system.storage GROUP BY database, unreachable ORDER BY 2 DESC, 1",
    ),
    "measurements": _Table(
        "Measurements by size",
        "database, measurement, " + ", ".join(_TOTALS),
        "system.storage ORDER BY bytes DESC, points DESC, 1, 2",
    ),
    "tags": _Table(
        "Tags with the most values",
        "database, measurement, tag, value_count, examples",
        "system.tags ORDER BY value_count DESC, 1, 2, 3",
    ),
    "disks": _Table(
        "Disks",
        "tcp_addr, total_bytes, free_bytes, dropped_bytes, bytes_per_day, days_until_full, path",
        "system.disks ORDER BY days_until_full NULLS LAST, free_bytes, tcp_addr",
    ),
    "queries": _Table(
        "Queries by total time",
        "total_s, calls, errors, mean_s, p99_s, user_name, database, language, shape",
        "system.query_stats ORDER BY total_s DESC",
    ),
    "events": _Table(
        "Events, newest first",
        "time, kind, node, database, user_name, address, message",
        "system.events ORDER BY time DESC",
    ),
}
_REPORTS = {"storage": ("databases", "measurements", "tags", "disks"), "queries": ("queries",), "events": ("events",)}


def read_report(name: str, argument: str, run_sql: Callable[[str], Response]) -> Response:
    """Return one result with a series for each table of a report. ``argument`` is the number of rows, if given."""
    if argument and not re.fullmatch(r"[1-9][0-9]{0,8}", argument):
        raise ShellError(f'Invalid number of rows "{argument}". Use a positive number, such as: {name} 50')
    limit = int(argument or DEFAULT_ROWS)
    tables: list[Series] = []
    warnings: list[str] = []
    unreachable: set[str] = set()
    for key in _REPORTS[name]:
        table = _TABLES[key]
        response = run_sql(f"SELECT {table.columns}, unreachable FROM {table.source} LIMIT {limit + 1}")  # noqa: S608
        if key == "disks" and response.status == HTTPStatus.FORBIDDEN:
            warnings.append("only administrators can see the disks")
            continue
        if response.error is not None or not response.results:
            hint = f'"{name}" requires DSDB 0.4.0 or later.' if response.status == HTTPStatus.BAD_REQUEST else None
            return Response(error=response.error or "the response has no table", hint=hint)
        (series,) = response.results[0].series
        unreachable.update(node.strip() for row in series.values if row[-1] for node in row[-1].split(","))
        rows = [row[:-1] for row in series.values if any(cell is not None for cell in row[:-1])]
        tables.append(Series(key, {}, series.columns[:-1], rows[:limit]))
        warnings += response.warnings()
        if len(rows) > limit:
            warnings.append(f'there are more {key}; to see them, use "{name} {limit * 5}"')
    if unreachable:
        nodes = ", ".join(sorted(unreachable))
        warnings.append(f"the result may be incomplete; these nodes did not respond or run an older version: {nodes}")
    return Response([Result(tables, [("warning", text) for text in dict.fromkeys(warnings)])])


def report_lines(report: Response) -> Iterator[str]:
    """Yield the tables of a report with readable sizes and times, followed by its warnings."""
    for series in report.results[0].series:
        yield _TABLES[series.name].title
        header = [_COLUMNS.get(column, (column,))[0].upper() for column in series.columns]
        rows = [list(map(_cell_text, series.columns, row)) for row in series.values]
        yield from table_lines([header, *rows]) if rows else [NO_ROWS]
        if series.name == "disks":
            yield from _dropped_note(series)
        yield ""
    for warning in report.warnings():
        yield f"warning: {shown(warning)}"


def _dropped_note(disks: Series) -> Iterator[str]:
    column = disks.columns.index("dropped_bytes")
    if size := sum(int(row[column] or 0) for row in disks.values):
        yield f"These disks also keep {size_text(size)} of dropped data for UNDROP. SHOW DROPPED lists when it expires."


def _cell_text(column: str, cell: Cell) -> str:
    if cell is None or cell == "":
        return "(others)" if column == "measurement" else "-"
    return shown(_COLUMNS[column][1](cell) if column in _COLUMNS else cell)


def _size(cell: str) -> str:
    size = round(float(cell))
    return ("-" if size < 0 else "") + size_text(abs(size))


def _count(cell: str) -> str:
    return f"{float(cell):,.0f}"


def _seconds(cell: str) -> str:
    seconds = float(cell)
    if seconds < 1:
        return f"{seconds * 1000:.1f} ms"
    return f"{seconds:.1f} s" if seconds < 90 else duration_text(seconds)


def _days(cell: str) -> str:
    days = float(cell)
    if days < 2:
        return duration_text(days * 86_400)
    return f"{days:.0f} days" if days < 730 else f"{days / 365:,.0f} years"


_COLUMNS: Mapping[str, tuple[str, Callable[[str], str]]] = {
    **{name: (name, _count) for name in ("points", "series", "calls", "errors")},
    **{f"{name}_s": (name, _seconds) for name in ("total", "mean", "p99")},
    "active_series": ("active", _count),
    "value_count": ("values", _count),
    "bytes": ("size", _size),
    "total_bytes": ("size", _size),
    "free_bytes": ("free", _size),
    "dropped_bytes": ("dropped", _size),
    "bytes_per_day": ("per day", _size),
    "days_until_full": ("full in", _days),
    "tcp_addr": ("node", str),
    "user_name": ("user", str),
    "address": ("client", str),
    "time": ("time (UTC)", lambda cell: cell[:19].replace("T", " ")),
}
"""The heading and the formatter of each column that is not shown as it is."""

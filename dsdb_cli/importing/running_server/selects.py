"""Runs SELECT statements, and splits any statement that exceeds a server limit.

A statement is split by time range to stay within ``max-select-point`` and ``query-timeout``, and by tag conditions to
stay within ``max-select-series``. The two halves are complementary, so together they select the same values as the
original.
"""

from __future__ import annotations

import re
import time
from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

from dsdb_cli.importing.names import Recoded
from dsdb_cli.importing.running_server.connection import QueryFailed, Server
from dsdb_cli.importing.running_server.plan import Span
from dsdb_cli.importing.schema import YEAR_ONE_NS
from dsdb_cli.server.causes import Cause, has_cause
from dsdb_cli.shell.command_parser import quote_identifier
from dsdbd.model.timestamps import MIN_TIME_NS

_REPLACED = "\ufffd"
_ASCII_SYMBOL = re.compile(r"(?=[\x00-\x7f])\W")
_MIN_SPLIT_NS = 1_000_000_000
"""A failed statement whose time range is shorter than this is split by series rather than by time, if possible."""

_TagValues = tuple[tuple[str, tuple[str, ...]], ...]


@dataclass(frozen=True, slots=True, eq=False)
class Select:
    """A SELECT statement that can be split into smaller statements if it exceeds a server limit.

    ``number`` identifies the statement to the caller, and is inherited by the smaller statements. ``tags`` contains the
    tag values that ``conditions`` still allow, or None if they have not been listed yet.
    """

    number: int
    database: str
    policy: str
    measurements: tuple[str, ...]
    columns: str
    span: Span
    by_series: bool = False
    interval_ns: int = 0
    conditions: tuple[str, ...] = ()
    tags: _TagValues | None = None

    @property
    def subject(self) -> tuple[int, tuple[str, ...]]:
        """A key that is equal for all statements that result from splitting one statement by time or by series."""
        return self.number, self.measurements

    @property
    def sources(self) -> str:
        """The text of the FROM clause."""
        return ", ".join(source_text(self.database, self.policy, name) for name in self.measurements)

    @property
    def text(self) -> str:
        """The statement in InfluxQL."""
        # With max-select-buckets, InfluxDB silently shortens a grouped query that starts at the earliest possible time.
        start_ns = max(self.span.start_ns, MIN_TIME_NS + 1) if self.interval_ns else self.span.start_ns
        where = " AND ".join((f"time >= {start_ns}", f"time <= {self.span.end_ns - 1}", *self.conditions))
        group = " GROUP BY *" if self.by_series else ""
        if self.interval_ns:
            group = f" GROUP BY time({self.interval_ns}ns, {YEAR_ONE_NS % self.interval_ns}ns) fill(none)"
        return f"SELECT {self.columns} FROM {self.sources} WHERE {where}{group}"  # noqa: S608 - names are quoted


class Chunk(NamedTuple):
    """A chunk of query result rows from one series.

    ``series`` has the keys ``name``, ``tags``, ``columns`` and ``values``.
    """

    select: Select
    series: Mapping[str, Any]


class Failure(NamedTuple):
    """Signals that a SELECT statement failed, so the rows already yielded for it may be incomplete.

    If ``error`` is empty, the statement is retried and all of its rows are yielded again.
    """

    select: Select
    error: str = ""


def is_quotable(name: str) -> bool:
    """Return True if a name can be written as a quoted identifier. Other names need a regular expression."""
    return not isinstance(name, Recoded) and _REPLACED not in name and "\r" not in name and "\0" not in name


def source_text(database: str, policy: str, measurement: str) -> str:
    """Return the fully qualified name of a measurement for a FROM clause."""
    name = quote_identifier(measurement) if is_quotable(measurement) else f"/^{_pattern(measurement)}$/"
    return f"{quote_identifier(database)}.{quote_identifier(policy)}.{name}"


def _pattern(name: str) -> str:
    shown = name.shown if isinstance(name, Recoded) else name
    return _ASCII_SYMBOL.sub(lambda symbol: f"\\x{ord(symbol[0]):02x}", shown).replace(_REPLACED, ".")


def run_selects(server: Server, selects: Sequence[Select], cuts_ns: Sequence[int] = ()) -> Iterator[Chunk | Failure]:
    """Run SELECT statements and yield their rows, splitting any statement that exceeds a server limit.

    ``cuts_ns`` lists the preferred timestamps at which to split a time range, in ascending order.
    """
    requests = deque([selects])
    while requests:
        request = requests.popleft()
        last, error = 0, ""
        for result in server.stream([select.text for select in request]) if request else ():
            if "error" in result:
                error = str(result["error"])
                continue
            last = result.get("statement_id", 0)
            select = request[last]
            for series in result.get("series") or ():
                # A regular expression can also match other measurements, which have their own statements.
                if series["name"] in select.measurements:
                    yield Chunk(select, series)
        if not error:
            continue
        # InfluxDB does not reliably report which statement failed. It is either the last statement that returned a
        # result or its successor.
        select = request[last]
        if len(request) > 1:
            following = [[select], request[last + 1 : last + 2], request[last + 2 :]]
        else:
            following = [[half] for half in _halves(server, select, error, cuts_ns)]
        yield Failure(select, "" if following else error)
        requests.extendleft(reversed(following))
        # If a statement that resulted from a split fails permanently, skip its siblings, because any number of them
        # could fail in the same way.
        while not following and requests and len(requests[0]) == 1 and requests[0][0].subject == select.subject:
            requests.popleft()


def _halves(server: Server, select: Select, error: str, cuts_ns: Sequence[int]) -> list[Select]:
    """Split a failed statement into two smaller ones, or return an empty list if splitting cannot help."""
    if has_cause(error, Cause.TOO_MANY_INTERVALS):
        # Most of the range is usually empty. A statement without intervals finds that out without being split.
        halves = _by_time(select, cuts_ns or [time.time_ns()])
        used = [half for half in halves if _may_have_rows(server, replace(half, interval_ns=0))]
        return used or [replace(half, interval_ns=0) for half in halves[:1]]
    is_too_large = has_cause(error, Cause.QUERY_TOO_LARGE)
    if len(select.measurements) > 1:
        middle = len(select.measurements) // 2
        parts = (select.measurements[:middle], select.measurements[middle:])
        return [replace(select, measurements=part) for part in parts]
    if is_too_large and select.span.end_ns - select.span.start_ns > _MIN_SPLIT_NS:
        return _by_time(select, cuts_ns)
    if is_too_large:
        return _by_series(server, select) or _by_time(select, cuts_ns)
    return _by_series(server, select) if has_cause(error, Cause.TOO_MANY_SERIES) else []


def _may_have_rows(server: Server, select: Select) -> bool:
    try:
        return bool(server.show(select.text))
    except QueryFailed:
        return True


def _by_time(select: Select, cuts_ns: Sequence[int]) -> list[Select]:
    start_ns, end_ns = select.span
    inside = [cut_ns for cut_ns in cuts_ns if start_ns < cut_ns < end_ns]
    cut_ns = inside[len(inside) // 2] if inside else (start_ns + end_ns) // 2
    if cut_ns == start_ns:
        return []
    return [replace(select, span=Span(start_ns, cut_ns)), replace(select, span=Span(cut_ns, end_ns))]


def _by_series(server: Server, select: Select) -> list[Select]:
    tags = _tag_values(server, select) if select.tags is None else select.tags
    if not tags:
        return []
    (key, values), *others = sorted(tags, key=lambda tag: -len(tag[1]))
    # Series without this tag fall into the second half, so that half can still be split when only one value remains.
    middle = (len(values) + 1) // 2
    first, second = values[:middle], values[middle:]
    pattern = f"/^(?:{'|'.join(map(_pattern, first))})$/"
    halves = (("=~", first if len(first) > 1 else ()), ("!~", second))
    return [
        replace(
            select,
            conditions=(*select.conditions, f"{quote_identifier(key)}::tag {operator} {pattern}"),
            tags=(*others, *([(key, left)] if left else ())),
        )
        for operator, left in halves
    ]


def _tag_values(server: Server, select: Select) -> _TagValues:
    found: dict[str, list[str]] = {}
    for _, row in server.show(f"SHOW TAG VALUES FROM {select.sources} WITH KEY =~ /.*/", select.database):
        if is_quotable(row["key"]) and row["value"]:
            found.setdefault(row["key"], []).append(row["value"])
    return tuple((key, tuple(values)) for key, values in found.items())

"""A byte-by-byte reference parser that the production line protocol parsers are compared with."""

from __future__ import annotations

from typing import NamedTuple

from dsdbd import limits
from dsdbd.model.field_type import FieldType
from dsdbd.model.line_protocol.grammar import LineProblem, out_of_range, scan_point
from dsdbd.model.line_protocol.parsed import Parsed
from dsdbd.model.line_protocol.parser import parse_lines
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS, PRECISION_NS

NOW_NS = 1_700_000_000_123_456_789
TYPES = {float: FieldType.FLOAT, int: FieldType.INTEGER, str: FieldType.STRING, bool: FieldType.BOOLEAN}

Row = tuple[bytes, int, dict[str, str]]
"""The series key, the timestamp and the field values as formatted by ``shown``."""


class Outcome(NamedTuple):
    """Rows by measurement in line order, plus errors, conflicts and omissions as (line number, reason) pairs."""

    rows: dict[str, list[Row]]
    errors: list[tuple[int, str]]
    conflicts: list[tuple[int, str]]
    omissions: list[tuple[int, str]]


def reference_lines(body: bytes) -> list[tuple[int, bytes]]:
    """Split a body into numbered lines, scanning one byte at a time."""
    lines = []
    at, number = 0, 1
    while at < len(body):
        start = at
        comment = body[start:].split(b"\n", 1)[0].lstrip(b" \t\0")[:1] == b"#"
        while not comment and body[at : at + 1] in (b" ", b"\t", b"\0"):
            at += 1
        in_fields = quoted = False
        equals = commas = 0
        while at < len(body):
            byte = body[at : at + 1]
            if byte == b"\\" and not comment and at + 2 < len(body):
                at += 2
                continue
            if byte == b"\n" and not quoted:
                break
            if byte == b" ":
                in_fields = True
            elif in_fields and not comment:
                if byte == b'"' and equals > commas:
                    quoted = not quoted
                elif not quoted:
                    equals += byte == b"="
                    commas += byte == b","
            at += 1
        line = body[start:at].lstrip(b" \t\0").removesuffix(b"\r")
        if line and not comment:
            lines.append((number, line))
        number += body.count(b"\n", start, at + 1)
        at += 1
    return lines


def reference(body: bytes, precision: str) -> Outcome:
    unit = PRECISION_NS[precision]
    outcome = Outcome({}, [], [], [])
    first_types: dict[str, dict[str, FieldType]] = {}
    for number, raw in reference_lines(body):
        try:
            try:
                point = scan_point(raw.decode())
            except UnicodeDecodeError as error:
                raise LineProblem(f"invalid UTF-8 at byte {error.start}") from None
            time_ns = NOW_NS // unit * unit if point.time is None else point.time * unit
            if not MIN_TIME_NS <= time_ns <= MAX_TIME_NS:
                raise LineProblem(f"time outside range {MIN_TIME_NS} - {MAX_TIME_NS}")
        except LineProblem as problem:
            outcome.errors.append((number, str(problem)))
            continue
        name = point.series.measurement
        if "time" in dict(point.series.tags):
            reason = f'invalid tag key: input tag "time" on measurement "{name}" is invalid'
            outcome.conflicts.append((number, reason))
            continue
        cells = [(key, value) for key, value in point.cells if key != "time"]
        if not cells:
            reason = f'invalid field name: input field "time" on measurement "{name}" is invalid'
            outcome.conflicts.append((number, reason))
            continue
        if point.omitted:
            outcome.omissions.append((number, out_of_range(point.omitted)))
        types = first_types.setdefault(name, {})
        given = {}
        for key, value in cells:
            sent = TYPES[type(value)]
            given[key] = (key if types.setdefault(key, sent) is sent else f"{key}\r{sent.value}"), value
        outcome.rows.setdefault(name, []).append((point.series.key(), time_ns, shown(dict(given.values()))))
    return outcome


def shown(values: dict[str, object]) -> dict[str, str]:
    """Return the values as strings, so that 0.0, -0.0, 0 and False compare unequal."""
    return {key: repr(value) for key, value in sorted(values.items())}


def parse(body: bytes, precision: str = "ns") -> Parsed:
    return parse_lines(body, precision=precision, default_time_ns=NOW_NS)


def rows_of(result: Parsed) -> dict[str, list[Row]]:
    """Return the rows by measurement, in storage order."""
    rows: dict[str, list[Row]] = {}
    for points in result.points:
        assert sorted(set(points.series_index.tolist())) == list(range(len(points.series))), "series without rows"
        assert len(set(points.series)) == len(points.series)
        columns = {key: column.to_arrow().to_pylist() for key, column in points.fields.items()}
        for row in range(len(points)):
            values = {key: cells[row] for key, cells in columns.items() if cells[row] is not None}
            key = points.series[points.series_index[row]]
            rows.setdefault(points.measurement, []).append((key, int(points.time_ns[row]), shown(values)))
        for column in points.fields.values():
            assert column.valid is None or column.valid.any(), "a column without a value"
    return rows


def newest(rows: list[Row]) -> dict[tuple[bytes, int], dict[str, str]]:
    """Return the points that a query would see after the rows are written in order."""
    found: dict[tuple[bytes, int], dict[str, str]] = {}
    for key, time_ns, values in rows:
        found.setdefault((key, time_ns), {}).update(values)
    return found


def check(body: bytes, precision: str = "ns") -> Parsed:
    """Parse a body and compare the result with the reference parser's result."""
    result = parse(body, precision)
    if body.startswith(b"#") and b"\r" in body and b"\n" not in body:
        return result  # the reference parser does not support CR-only line endings
    expected = reference(body, precision)
    rows = rows_of(result)
    assert list(rows) == list(expected.rows)
    tables = [points.measurement for points in result.points]
    for name, own in rows.items():
        if tables.count(name) == 1:
            assert own == expected.rows[name]
        else:
            assert sorted(own, key=repr) == sorted(expected.rows[name], key=repr)
            assert newest(own) == newest(expected.rows[name])
    most = limits.MAX_REPORTED_LINES
    assert [(error.line_number, error.reason) for error in result.errors] == expected.errors[:most]
    assert [(conflict.line_number, conflict.reason) for conflict in result.conflicts] == expected.conflicts[:most]
    assert [(line.line_number, line.reason) for line in result.omissions] == expected.omissions[:most]
    assert result.omission_count == len(expected.omissions)
    counts = sum(map(len, expected.rows.values())), len(expected.errors), len(expected.conflicts)
    assert (result.rows, result.error_count, result.conflict_count) == counts
    return result

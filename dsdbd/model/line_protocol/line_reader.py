"""The pure Python line protocol reader, used as a fallback and as the reference for the compiled reader."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence

from dsdbd import limits
from dsdbd.model.columns import Points
from dsdbd.model.line_protocol.grammar import LineProblem, out_of_range, read_point
from dsdbd.model.line_protocol.measurement_rows import MeasurementRows, samples_of
from dsdbd.model.line_protocol.parsed import Parsed, Refused, reserved_name, too_many_fields
from dsdbd.model.samples import are_small

_WHITESPACE = b" \t\0"
_MARKS = re.compile(rb'[\\\n "=,]')
"""Matches the only bytes that affect where a line of line protocol ends."""


def read_bodies(bodies: Sequence[tuple[bytes, int]], unit_ns: int, rows: list[int]) -> Parsed:
    """Parse several request bodies into one result, and append the row count of each body to ``rows``.

    Each body is paired with the default timestamp for lines without a timestamp. ``unit_ns`` is the precision of the
    timestamps in the lines.
    """
    measurements: dict[str, MeasurementRows] = {}
    errors, conflicts, omissions = Refused(), Refused(), Refused()
    parts = columns = tag_keys = 0
    tag_sets: set[tuple[str, ...]] = {()}
    counts = [0] * len(bodies)
    for index, number, line in ((at, *line) for at, (body, _) in enumerate(bodies) for line in numbered_lines(body)):
        try:
            point = read_point(line, unit_ns)
        except LineProblem as problem:
            errors.add(number, line, str(problem))
            continue
        name = point.series.measurement
        if any(key == "time" for key, _ in point.series.tags):
            reason: str | None = reserved_name("tag", name)
        else:
            found = measurements.get(name) or MeasurementRows(name)
            time_ns = bodies[index][1] if point.time is None else point.time * unit_ns
            known = len(found.rows)
            reason = found.add(point.series.key(), time_ns, point.cells)
            if reason is None:
                measurements[name] = found
                counts[index] += 1
            if len(found.rows) > known:
                parts += 1
                columns += len(next(reversed(found.rows)))
            names = tuple([key for key, _ in point.series.tags])
            if reason is None and names not in tag_sets:
                tag_sets.add(names)
                tag_keys += len(names)
            if (
                max(parts, len(tag_sets) - 1) > limits.MAX_FIELD_SETS_PER_WRITE
                or max(columns, tag_keys) > limits.MAX_COLUMNS_PER_WRITE
            ):
                raise too_many_fields()
        if reason is not None:
            conflicts.add(number, line, reason)
        elif point.omitted:
            omissions.add(number, line, out_of_range(point.omitted))
    rows += counts
    found_rows = measurements.values()
    return Parsed(
        _points_of(found_rows, columns, len(bodies)),
        tuple(errors.first),
        tuple(conflicts.first),
        sum(found.count for found in found_rows),
        errors.count,
        conflicts.count,
        omissions=tuple(omissions.first),
        omission_count=omissions.count,
    )


def _points_of(measurements: Collection[MeasurementRows], columns: int, bodies: int) -> Sequence[Points]:
    values = sum(len(names) * len(held) for found in measurements for names, held in found.rows.items())
    if are_small(columns, values, bodies):
        return samples_of(measurements)
    return tuple(points for found in measurements for points in found.points())


def numbered_lines(body: bytes) -> Iterator[tuple[int, bytes]]:
    r"""Yield (line number, line) pairs, skipping empty lines and comments.

    Lines are returned without their terminator or leading whitespace. A line ends at a newline that is neither inside a
    string nor escaped by a backslash. A single ``\r`` before the newline is part of the terminator. Comments are
    recognised first, so a quote in a comment does not affect later lines.
    """
    at, number = 0, 1
    while at < len(body):
        end = body.find(b"\n", at)
        end = len(body) if end < 0 else end
        at += end - at - len(body[at:end].lstrip(_WHITESPACE))
        is_comment = body.startswith(b"#", at)
        if not is_comment:
            end = _line_end(body, at)
        line = body[at:end]
        if not is_comment and line.removesuffix(b"\r"):
            yield number, line.removesuffix(b"\r")
        number += 1 + line.count(b"\n")
        at = end + 1


def _line_end(body: bytes, at: int) -> int:
    """Return the offset of the newline that terminates the line starting at ``at``."""
    in_fields = quoted = False
    equals = commas = 0
    while (found := _MARKS.search(body, at)) is not None:
        at = found.start()
        byte = body[at]
        if byte == 0x5C and at + 2 < len(body):  # a backslash and the character after it
            at += 2
            continue
        if byte == 0x0A and not quoted:
            return at
        if byte == 0x20:
            in_fields = True
        elif in_fields:
            # A quote only opens a string in a field value, that is, after more "=" than "," have been seen.
            if byte == 0x22 and equals > commas:
                quoted = not quoted
            elif byte == 0x3D and not quoted:
                equals += 1
            elif byte == 0x2C and not quoted:
                commas += 1
        at += 1
    return len(body)

"""Splits line protocol into lines as the server does: a quoted or escaped newline does not end a line."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from dsdbd.errors import DSDBError
from dsdbd.limits import MAX_LINE_BYTES
from dsdbd.model.columns import Points
from dsdbd.model.line_protocol.parser import parse_lines
from dsdbd.model.point_sets import times_of
from dsdbd.text.scanning import match_token

MAX_INTEGER = (1 << 63) - 1
TOO_LARGE = f"above the maximum integer {MAX_INTEGER}"

_KEY = rb"[^\\\n ]*+(?>\\++[\s\S][^\\\n ]*+)*+"
_FIELDS = rb'(?>[^\\\n=]++|=(?!")|="(?>[^"\\]++|\\[\s\S])*+"|\\[\s\S])*+'
_LINE = re.compile(rb"[ \t\0]*+(?:#[^\n]*+|" + _KEY + _FIELDS + rb")\n")
_SERIES = re.compile(_KEY + rb"[ ]++")
_FIELD = re.compile(rb'((?>[^\\=, ]++|\\[\s\S])++)=("(?>[^"\\]++|\\[\s\S])*+"|[^, ]++)([, ])')
_LONG_UNSIGNED = re.compile(rb"=0*+([0-9]{19,20})[0-9]*+u")
_TIMED = re.compile(rb" -?[0-9]++ *+\r?\Z")


class Line(NamedTuple):
    """One line of a line protocol request body: its stripped text, its byte offsets, and its number of newlines."""

    text: bytes
    start: int
    end: int
    newlines: int


def parse_plain(block: bytes, precision: str) -> Sequence[Points] | None:
    """Parse line protocol in which every line is one valid point with a timestamp. Return None for any other input."""
    try:
        # Timestamp 0 marks a line without a timestamp. A real timestamp of 0 only sends the caller to the slower path.
        parsed = parse_lines(block, precision=precision, default_time_ns=0)
    except DSDBError:
        return None
    is_plain = parsed.is_complete and parsed.rows == block.count(b"\n")
    return parsed.points if is_plain and times_of(parsed.points).all() else None


def complete_lines(text: bytes) -> tuple[bytes, bytes]:
    """Split a buffer into its complete lines and a remainder that may continue in the next read."""
    if b'"' not in text and b"\\\n" not in text:
        end = text.rfind(b"\n") + 1
        return text[:end], text[end:]
    end = 0
    while match := match_token(_LINE, text, end):
        end = match.end()
    if len(text) - end > MAX_LINE_BYTES:
        # A quote is never closed. End the line at the next newline, and let the server report the error.
        end = text.find(b"\n", end) + 1 or end
    return text[:end], text[end:]


def each_line(block: bytes) -> Iterator[Line]:
    """Yield the lines of a block of line protocol, including comments and blank lines."""
    at = 0
    while at < len(block):
        match = match_token(_LINE, block, at)
        end = match.end() if match else block.find(b"\n", at) + 1 or len(block)
        raw = block[at:end]
        yield Line(raw.strip(b"\r\n \t\0"), at, end, raw.count(b"\n"))
        at = end


def with_timestamps(body: bytes, now: bytes) -> bytes:
    """Append the timestamp ``now`` to each point that has none, so that resending the points is idempotent."""
    parts = []
    for line in each_line(body):
        raw = body[line.start : line.end]
        if b"=" in line.text and not line.text.startswith(b"#") and not _TIMED.search(line.text):
            raw = line.text + b" " + now + b"\n"
        parts.append(raw)
    return b"".join(parts)


def within(body: bytes, since_ns: int, to_ns: int, unit_ns: int) -> tuple[bytes, int]:
    """Return the points within a time range, and their count.

    Every point must have a timestamp. Other lines are replaced with blank lines to preserve line numbers.
    """
    parts, count = [], 0
    for line in each_line(body):
        match = _TIMED.search(line.text)
        if match and not line.text.startswith(b"#") and since_ns <= int(match[0]) * unit_ns <= to_ns:
            parts.append(body[line.start : line.end])
            count += 1
        else:
            parts.append(b"\n" * line.newlines)
    return b"".join(parts), count


def without_large_unsigned(body: bytes) -> tuple[bytes, list[tuple[int, str]]]:
    """Remove the unsigned values that do not fit in an integer, so that the other fields of their points are stored.

    Every point must have a timestamp. Also return the zero-based line number and the field key of each removed value.
    A point without other fields is left for the server to reject.
    """
    if not _LONG_UNSIGNED.search(body):
        return body, []
    parts, number = [], 0
    removed: list[tuple[int, str]] = []
    for line in each_line(body):
        raw = body[line.start : line.end]
        if not line.text.startswith(b"#") and (series := match_token(_SERIES, line.text, 0)):
            kept, large, at, separator = [], [], series.end(), b","
            while separator == b"," and (field := match_token(_FIELD, line.text, at)):
                digits = _LONG_UNSIGNED.fullmatch(b"=" + field[2])
                if digits and int(digits[1]) > MAX_INTEGER:
                    large.append((number, field[1].decode(errors="replace")))
                else:
                    kept.append(field[0][:-1])
                at, separator = field.end(), field[3]
            if kept and large and separator == b" ":
                raw = series[0] + b",".join(kept) + b" " + line.text[at:] + b"\n"
                removed += large
        parts.append(raw)
        number += line.newlines
    return b"".join(parts), removed


def parse_body(body: bytes, precision: str) -> Sequence[Points]:
    """Parse the valid lines of a request body into columns. A body with too many distinct fields is split in half."""
    try:
        return parse_lines(body, precision=precision, default_time_ns=0).points
    except DSDBError:
        starts = [line.start for line in each_line(body)]
        if len(starts) < 2:
            return ()
        middle = starts[len(starts) // 2]
        return [one for half in (body[:middle], body[middle:]) for one in parse_body(half, precision)]

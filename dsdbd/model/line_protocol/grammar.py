r"""The grammar of one line of line protocol: ``measurement[,tag=value…] field=value[,field=value…] [time]``.

This is the reference implementation. It parses one line at a time and reports the error messages of InfluxDB 1.x. The
compiled reader accepts the same lines and calls this module to get the error for a line that it rejects.

There are two escaping rules, as in InfluxDB 1.x. In the measurement and tags, any character that follows a backslash is
escaped. In the fields, a backslash and the following character form one unit, so the key in ``key\\=1`` ends with
backslashes.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import NamedTuple, TypeAlias

from dsdbd import limits
from dsdbd.model.series import Series, unescape_tag
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS

Value: TypeAlias = float | int | str | bool

BOOLEANS = {
    **dict.fromkeys(("t", "T", "true", "True", "TRUE"), True),
    **dict.fromkeys(("f", "F", "false", "False", "FALSE"), False),
}
WHITESPACE = " \t\0"

_MEASUREMENT_END = re.compile(r"(?<!\\)[, ]")
_TAG_KEY_END = re.compile(r"(?<!\\)[ ,=]")
_FIELD_KEY = re.compile(r"(?:\\.|[^\\=, ]|\\\Z)*", re.DOTALL)
_STRING = re.compile(r'"(?:\\.|[^"\\])*"', re.DOTALL)
_TOKEN = re.compile(r"[^, ]*")
_INTEGER = re.compile(r"-?[0-9]+[iu]")
# The quantifiers are possessive because backtracking over the digits would take quadratic time.
_FLOAT = re.compile(r"-?(?:[0-9]++\.?[0-9]*+|\.[0-9]++)(?:[eE][+-]?[0-9]++)?")
_ALMOST_FLOAT = re.compile(r"-?(?:[0-9.]|[eE][+-]?)+")
_TIME = re.compile(r"-?[0-9]*")
_STRING_ESCAPE = re.compile(r'\\(["\\])')
_FIELD_KEY_ESCAPE = re.compile(r'\\([," =])')
_SERIES_FIELD_SEPARATOR_BYTES = 4
_MAX_INTEGER = (1 << 63) - 1


class LineProblem(Exception):
    """Raised for an invalid line. The only argument is the reason, worded as in InfluxDB."""


class ScannedPoint(NamedTuple):
    """A parsed line of line protocol.

    ``key`` is the escaped measurement and tags as written, and ``cells`` holds the fields in order. ``time`` is in the
    precision of the request, or None if the line has no timestamp. ``omitted`` names the fields whose unsigned values
    are too large to be stored. They are not in ``cells``.
    """

    key: str
    series: Series
    cells: list[tuple[str, Value]]
    time: int | None
    omitted: tuple[str, ...] = ()


def read_point(line: bytes, unit_ns: int) -> ScannedPoint:
    """Parse one line with ``scan_point``, and validate its size, its UTF-8 encoding and its timestamp range."""
    if len(line) > limits.MAX_LINE_BYTES:
        raise LineProblem(f"line too long: {len(line)} > {limits.MAX_LINE_BYTES} bytes")
    try:
        point = scan_point(line.decode())
    except UnicodeDecodeError as error:
        raise LineProblem(f"invalid UTF-8 at byte {error.start}") from None
    if point.time is not None and not MIN_TIME_NS <= point.time * unit_ns <= MAX_TIME_NS:
        raise LineProblem(f"time outside range {MIN_TIME_NS} - {MAX_TIME_NS}")
    return point


def problem_of(line: bytes, unit_ns: int) -> str:
    """Return the reason why ``read_point`` rejects a line."""
    try:
        read_point(line, unit_ns)
    except LineProblem as problem:
        return str(problem)
    raise AssertionError(f"the compiled reader rejected a valid line: {line[:200]!r}")


def out_of_range(fields: Iterable[str]) -> str:
    """Return the reason why the unsigned values of some fields cannot be stored."""
    names = [f'"{name}"' for name in dict.fromkeys(fields)]
    subject = f"value of field {names[0]} is" if len(names) == 1 else f"values of fields {', '.join(names)} are"
    return f"unsigned {subject} out of range: DSDB stores signed integers, so the range is 0 to {_MAX_INTEGER}"


def scan_point(line: str) -> ScannedPoint:
    """Parse a line that has no leading whitespace or line terminator. Raises LineProblem if it is invalid."""
    key_end, series = _scan_key(line)
    key = line[:key_end]
    if "\r" in key:
        raise LineProblem("invalid carriage return")
    key_bytes = len(key.encode())
    if key_bytes > limits.MAX_KEY_BYTES:
        raise LineProblem(f"max key length exceeded: {key_bytes} > {limits.MAX_KEY_BYTES}")
    fields_end, cells, omitted = _scan_fields(line, _skip(line, key_end), key_bytes)
    if omitted and all(name == "time" for name, _ in cells):
        raise LineProblem(out_of_range(omitted))
    return ScannedPoint(key, series, cells, _scan_time(line, _skip(line, fields_end)), omitted)


def _skip(line: str, at: int) -> int:
    while at < len(line) and line[at] in WHITESPACE:
        at += 1
    return at


def _scan_key(line: str) -> tuple[int, Series]:
    """Parse the measurement and tags, and return their end offset and the series."""
    if not line or line[0] == ",":
        raise LineProblem("missing measurement")
    end = _MEASUREMENT_END.search(line, 1)
    if end is None:
        raise LineProblem("missing fields")
    at = end.start()
    measurement = line[:at].replace("\\,", ",").replace("\\ ", " ")
    tags: dict[str, str] = {}
    duplicate = False
    while line[at] == ",":
        at, key, value = _scan_tag(line, at + 1)
        duplicate = duplicate or key in tags
        tags[key] = value
    if duplicate:
        raise LineProblem("duplicate tags")
    return at, Series(measurement, tuple(sorted(tags.items())))


def _scan_tag(line: str, start: int) -> tuple[int, str, str]:
    if start >= len(line) or line[start] in " ,=":
        raise LineProblem("missing tag key")
    equals = _TAG_KEY_END.search(line, start + 1)
    if equals is None or equals.group() != "=":
        raise LineProblem("missing tag value")
    value_start = equals.end()
    if value_start >= len(line) or line[value_start] in ", ":
        raise LineProblem("missing tag value")
    end = _TAG_KEY_END.search(line, value_start + 1)
    if end is None:
        raise LineProblem("missing fields")
    if end.group() == "=":
        raise LineProblem("invalid tag format")
    return end.start(), unescape_tag(line[start : equals.start()]), unescape_tag(line[value_start : end.start()])


def _scan_fields(line: str, at: int, key_bytes: int) -> tuple[int, list[tuple[str, Value]], tuple[str, ...]]:
    cells: list[tuple[str, Value]] = []
    omitted: list[str] = []
    while True:
        match = _FIELD_KEY.match(line, at)
        assert match is not None, "the pattern matches the empty string"
        key_end = match.end()
        if key_end >= len(line) or line[key_end] != "=":
            raise LineProblem("missing field key" if line.startswith(",=", key_end) else "invalid field format")
        if key_end == at:
            raise LineProblem("missing field key")
        key = line[at:key_end]
        if "\r" in key:
            raise LineProblem("invalid carriage return")
        size = key_bytes + _SERIES_FIELD_SEPARATOR_BYTES + len(key.encode())
        if size > limits.MAX_KEY_BYTES:
            raise LineProblem(f"max key length exceeded: {size} > {limits.MAX_KEY_BYTES}")
        key = _FIELD_KEY_ESCAPE.sub(r"\1", key) if "\\" in key else key
        at, value = _scan_value(line, key_end + 1, key)
        if value is None:
            omitted.append(key)
        else:
            cells.append((key, value))
        if at >= len(line) or line[at] == " ":
            return at, cells, tuple(omitted)
        at += 1


def _scan_value(line: str, start: int, key: str) -> tuple[int, Value | None]:
    """Parse a field value, and return its end offset (at a comma, a space or the end of the line) and the value.

    The value is None if it is unsigned and too large.
    """
    if start >= len(line) or line[start] in ", ":
        raise LineProblem("missing field value")
    if line[start] == '"':
        return _scan_string(line, start, key)
    match = _TOKEN.match(line, start)
    assert match is not None, "the pattern matches the empty string"
    token = match.group()
    if token[0] in "0123456789.-Nn":
        return match.end(), _number(token, key)
    if token not in BOOLEANS:
        raise LineProblem("invalid boolean")
    return match.end(), BOOLEANS[token]


def _scan_string(line: str, start: int, key: str) -> tuple[int, str]:
    match = _STRING.match(line, start)
    if match is None:
        raise LineProblem("unbalanced quotes")
    end = match.end()
    if end < len(line) and line[end] not in ", ":
        raise LineProblem("invalid field format")
    text = line[start + 1 : end - 1]
    if "\\" in text:
        text = _STRING_ESCAPE.sub(r"\1", text)
    if len(text) > limits.MAX_STRING_BYTES // 4 and len(text.encode()) > limits.MAX_STRING_BYTES:
        size = len(text.encode())
        raise LineProblem(f'string value of field "{key}" is too long: {size} > {limits.MAX_STRING_BYTES} bytes')
    return end, text


def _int64(text: str) -> int | None:
    """Return the value of digits with an optional minus sign, or None if it does not fit in 64 bits."""
    # int() raises an error for strings with thousands of digits, and 20 significant digits are always too many.
    value = int(text.lstrip("-0")[:20] or "0") * (-1 if text[0] == "-" else 1)
    return value if -_MAX_INTEGER - 1 <= value <= _MAX_INTEGER else None


def _number(token: str, key: str) -> float | int | None:
    if _INTEGER.fullmatch(token):
        value = _int64(token[:-1])
        if token[-1] == "u" and token[0] == "-":
            raise LineProblem(out_of_range([key]))
        if value is None and token[-1] == "i":
            raise LineProblem(f"unable to parse integer {token[:-1]}: value out of range")
        return value
    if _FLOAT.fullmatch(token):
        number = float(token)
        if number in (float("inf"), float("-inf")):
            raise LineProblem("invalid float")
        return number
    has_digit_or_e = token.strip("-.") != ""
    if has_digit_or_e and token.count(".") <= 1 and _ALMOST_FLOAT.fullmatch(token):
        raise LineProblem("invalid float")
    raise LineProblem("invalid number")


def _scan_time(line: str, start: int) -> int | None:
    match = _TIME.match(line, start)
    assert match is not None, "the pattern matches the empty string"
    text = match.group()
    end = match.end()
    if end < len(line) and line[end] != " ":
        raise LineProblem("bad timestamp")
    if not text:
        return None
    if text == "-":
        raise LineProblem("bad timestamp")
    if (time := _int64(text)) is None:
        raise LineProblem(f"bad timestamp {text}: value out of range")
    if line[end:].strip(" "):
        raise LineProblem("point is invalid")
    return time

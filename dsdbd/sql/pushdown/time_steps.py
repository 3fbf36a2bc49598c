"""Recognizes time steps: expressions on ``time`` whose value is constant within fixed time buckets.

An example is ``time::date``. Clients write such expressions in many ways: Grafana uses ``floor(extract(epoch from
time)/300)*300``, and Metabase uses ``CAST(time AS date)``. Before it is truncated, ``time`` may pass through casts,
time zone conversions and constant shifts; the code calls the result a *moment*. These operations only shift a
timestamp, so they map buckets to buckets provided that every shift is a multiple of the bucket length.

This module performs no I/O.
"""

from __future__ import annotations

import math
import re
from collections.abc import Collection

import msgspec

from dsdbd.query.time_zones import SECOND_NS, is_aligned
from dsdbd.sql.pushdown.table_select import Node, literal, plain_call
from dsdbd.sql.statements.statement import folded, nodes

_DAY_S = 86_400
_ZONE_STEP_S = 900
"""The granularity, in seconds, to which all current UTC offsets and their transitions are aligned.

Some historical offsets and transitions are not aligned.
"""
_MAX_CONVERSIONS = 4
_MAX_SHIFT_S = 31 * _DAY_S
_MAX_DISTANCE_S = _MAX_CONVERSIONS * _MAX_SHIFT_S + 2 * _DAY_S
"""An upper bound on how far the interval shifts and zone conversions in a bucket expression can move ``time``."""
_MAX_EXACT_EPOCH_S = 2**32
"""The maximum distance from 1970, in seconds, at which ``extract(epoch …)`` is exact enough for time buckets.

Beyond it, the last microsecond of a bucket can be rounded up into the next bucket.
"""
_FIRST_ALIGNED_YEAR = 1980
"""The first year since which the UTC offset of every time zone has been a multiple of ``_ZONE_STEP_S``."""
_UTC = frozenset(("UTC", "Etc/UTC"))
_TIMESTAMP_TYPES = frozenset(("timestamp", "timestamptz", "timestamp with time zone"))
_PARTS_S = {"second": 1, "minute": 60, "hour": 3600} | dict.fromkeys(
    ("day", "dayofweek", "dayofyear", "dow", "doy", "isodow", "week", "month", "quarter", "year"), _DAY_S
)
_FIXED_UNITS_S = {
    name: seconds
    for seconds, names in (
        (1, "s sec secs second seconds"),
        (60, "m min mins minute minutes"),
        (3600, "h hour hours"),
        (_DAY_S, "d day days"),
        (7 * _DAY_S, "w week weeks"),
    )
    for name in names.split()
}
_CALENDAR_UNITS = frozenset(("month", "months", "quarter", "quarters", "year", "years"))
_INTERVAL = re.compile(r"-?([0-9]{1,9})(?:\.0{1,9})? ?([a-z]{1,8})")
_MIDNIGHT = re.compile(r"([0-9]{4})-[0-9]{2}-[0-9]{2}(?:[ T]00:00(?::00)?(?:Z|\+00)?)?")


class TimeStep(msgspec.Struct, frozen=True):
    """A time bucket expression, whose value changes only at multiples of ``seconds`` since 1970.

    This guarantee holds only if ``column`` is the time column, and if the UTC offsets of the time zones in ``zones``
    are aligned with the buckets, which ``steps_are_exact`` checks.
    """

    seconds: int
    column: Node
    zones: frozenset[str] = frozenset()
    local_seconds: int = 0
    """The corresponding step in local time, which can be longer."""


class UtcBucket(msgspec.Struct, frozen=True):
    """An expression that rounds a column down to a multiple of ``seconds``. ``is_epoch`` makes it a number."""

    seconds: int
    column: Node
    is_epoch: bool = False


def utc_bucket(node: Node) -> UtcBucket | None:
    """Return the buckets whose start an expression computes in a UTC session, if their length divides a day."""
    found = None
    match plain_call(node):
        case "date_trunc", [part, column] if _part(part) in ("second", "minute", "hour", "day"):
            found = UtcBucket(_PARTS_S[_part(part)], column)
        case "time_bucket" | "date_bin", [width, column, *origin] if len(origin) < 2:
            if all(_is_midnight(one, "UTC") for one in origin):
                found = UtcBucket(fixed_length_s(width), column)
        case "*", [number, factor]:
            number, factor = (one["child"] if is_whole_decimal(one) else one for one in (number, factor))
            match plain_call(number):
                case "floor", [quotient]:
                    found = _epoch_bucket(quotient, literal(factor, "INTEGER", "STRING") or "")
    return found if found is not None and found.seconds and _DAY_S % found.seconds == 0 else None


def _epoch_bucket(quotient: Node, factor: str) -> UtcBucket | None:
    match plain_call(quotient):
        case "/", [dividend, divisor] if factor.isdecimal() and literal(divisor, "INTEGER") == factor:
            match plain_call(dividend):
                case "date_part", [part, column] if _part(part) == "epoch":
                    return UtcBucket(int(factor), column, is_epoch=True)
    return None


def is_whole_decimal(node: Node) -> bool:
    """Return True for a cast to ``DECIMAL(38, 0)``, which is how the postgresql dialect represents a whole numeric."""
    match node:
        case {"class": "CAST", "type_expr": {"type_name": str(name), "children": [*arguments]}}:
            return folded(name) == "decimal" and [literal(one, "INTEGER") for one in arguments] == ["38", "0"]
    return False


def fixed_length_s(node: Node) -> int:
    """Return the length in seconds of a positive constant interval without months, or 0 for any other expression."""
    number, unit = _interval(node)
    is_negative = any(str(one.get("text", "")).startswith("-") for one in nodes(node))
    return 0 if is_negative else number * _FIXED_UNITS_S.get(unit, 0)


def time_step(node: Node, session_zone: str) -> TimeStep | None:
    """Return the time bucketing that an expression performs, or None if its form is not recognized."""
    step = _truncation(node, session_zone)
    if step is None:
        return None
    zones = (step.zones | {session_zone}) - _UTC
    return TimeStep(
        math.gcd(step.seconds, _ZONE_STEP_S if zones else _DAY_S), step.column, zones, math.gcd(step.seconds, _DAY_S)
    )


def steps_are_exact(zones: Collection[str], first_ns: int, last_ns: int) -> bool:
    """Return True if time bucket expressions in these zones are constant within each bucket of a time range."""
    first_s, last_s = first_ns // SECOND_NS - _MAX_DISTANCE_S, last_ns // SECOND_NS + _MAX_DISTANCE_S
    if max(-first_s, last_s) > _MAX_EXACT_EPOCH_S:
        return False
    # DuckDB has its own copy of the time zone database, and builds of that database differ before 1970.
    return all(first_s >= 0 and is_aligned(zone, first_s, last_s, _ZONE_STEP_S) for zone in zones)


def _truncation(node: Node, session_zone: str) -> TimeStep | None:
    if cast_type(node) == "date":
        return _step_of(node["child"], _DAY_S)
    match plain_call(node):
        case "date_trunc" | "date_part" | "datepart", [part, moment]:
            return _step_of(moment, _PARTS_S.get(_part(part), 0))
        case "date_trunc", [part, moment, zone] if name := literal(zone, "STRING"):
            return _step_of(moment, _PARTS_S.get(_part(part), 0), name)
        case "time_bucket" | "date_bin", [width, moment]:
            return _step_of(moment, _width_s(width))
        case "time_bucket", [width, moment, zone] if name := literal(zone, "STRING"):
            return _step_of(moment, _width_s(width), name)
        case "time_bucket", [width, moment, offset] if _shift_s(offset) and _width_s(width):
            return _step_of(moment, math.gcd(_width_s(width), _shift_s(offset)))
        case "time_bucket" | "date_bin", [width, moment, origin] if _is_midnight(origin, session_zone):
            return _step_of(moment, _width_s(width))
        case "floor", [quotient]:
            return _floor(quotient)
        case str(name), [moment] if name in _PARTS_S:
            return _step_of(moment, _PARTS_S[name])
    return None


def _floor(quotient: Node) -> TimeStep | None:
    """Recognize ``floor(extract(epoch from time) / 300)``, and the same form with minute or second."""
    match plain_call(quotient):
        case "/", [dividend, divisor] if (digits := literal(divisor, "INTEGER") or "").isdecimal() and len(digits) < 9:
            match plain_call(dividend):
                case "date_part", [part, moment] if _part(part) == "epoch":
                    return _step_of(moment, int(digits))
                case "date_part", [part, moment] if _part(part) in ("second", "minute") and int(digits):
                    return _step_of(moment, math.gcd(int(digits), 60) * _PARTS_S[_part(part)])
    return None


def _step_of(moment: Node, seconds: int, *zones: str) -> TimeStep | None:
    """Describe the time buckets that result from truncating the expression ``moment`` to multiples of ``seconds``.

    Return None if ``seconds`` is 0, or if ``moment`` is anything but a column with supported casts, time zone
    conversions and constant shifts.
    """
    for _ in range(_MAX_CONVERSIONS + 1 if seconds else 0):
        if moment["class"] == "COLUMN_REF":
            return TimeStep(seconds, moment, frozenset(zones))
        if cast_type(moment) in _TIMESTAMP_TYPES:
            moment = moment["child"]
            continue
        match plain_call(moment):
            case "timezone", [zone, inner] if name := literal(zone, "STRING"):
                moment, zones = inner, (*zones, name)
            case "+" | "-", [inner, shift] if _shift_s(shift):
                moment, seconds = inner, math.gcd(seconds, _shift_s(shift))
            case _:
                break
    return None


def cast_type(node: Node) -> str:
    """Return the lowercase target type of a cast.

    Return an empty string if the expression is not a cast or the type has arguments.
    """
    match node:
        case {"class": "CAST", "type_expr": {"type_name": str(name)} as target} if not target.get("children"):
            return folded(name)
    return ""


def _part(node: Node) -> str:
    return folded(literal(node, "STRING") or "")


def _interval(node: Node) -> tuple[int, str]:
    """Return the magnitude and unit of a constant interval. The magnitude is 0 for any other expression."""
    text = literal(node["child"] if cast_type(node) == "interval" else node, "STRING")
    match plain_call(node):
        case str(name), [number] if name.startswith("to_"):
            # The parser turns INTERVAL 5 MINUTE into to_minutes(trunc(5::DOUBLE)::BIGINT).
            match plain_call(number["child"]) if cast_type(number) in ("bigint", "integer") else None:
                case "trunc", [inner]:
                    number = inner
            number = number["child"] if cast_type(number) == "double" else number
            text = f"{literal(number, 'INTEGER', 'STRING')} {name.removeprefix('to_')}"
    found = _INTERVAL.fullmatch(folded(text or ""))
    return (int(found[1]), found[2]) if found else (0, "")


def _width_s(node: Node) -> int:
    """Return the length in seconds of a constant bucket width, or 0 if it is unknown.

    For a calendar unit such as months, whose length varies, return one day, which divides every such bucket evenly.
    """
    number, unit = _interval(node)
    return _DAY_S if number and unit in _CALENDAR_UNITS else number * _FIXED_UNITS_S.get(unit, 0)


def _shift_s(node: Node) -> int:
    """Return the absolute length in seconds of a short constant interval, or 0 for any other expression.

    A bare string also returns 0, because it might not be an interval.
    """
    number, unit = _interval(node)
    seconds = number * _FIXED_UNITS_S.get(unit, 0)
    return seconds if seconds <= _MAX_SHIFT_S and node["class"] != "CONSTANT" else 0


def _is_midnight(origin: Node, session_zone: str) -> bool:
    """Return True if the origin argument of a time bucket function is a constant timestamp at midnight.

    The session's time zone must be UTC, or the date must be recent enough that all UTC offsets are multiples of 15
    minutes.
    """
    text = literal(origin["child"] if cast_type(origin) in {"date", *_TIMESTAMP_TYPES} else origin, "STRING")
    found = _MIDNIGHT.fullmatch(text or "")
    return found is not None and (session_zone in _UTC or int(found[1]) >= _FIRST_ALIGNED_YEAR)

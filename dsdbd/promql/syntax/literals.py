"""Converts the numbers, durations and strings of PromQL to values. Every function raises ValueError."""

from __future__ import annotations

import math
import re

UNITS_MS = {"y": 31_536_000_000, "w": 604_800_000, "d": 86_400_000, "h": 3_600_000, "m": 60_000, "s": 1000, "ms": 1}
_DURATION = re.compile("".join(rf"(?:([0-9]{{1,20}}){unit})?" for unit in UNITS_MS))
MAX_DURATION_MS = (2**63 - 1) // 1_000_000
"""The longest duration that Prometheus accepts, about 292 years."""
_MAX_TIMESTAMP_S = 2**62 // 1000
_OCTAL = re.compile(r"0[0-7_]+")
_ESCAPE = re.compile(rb"\\(?:x([0-9a-fA-F]{2})|([0-3][0-7]{2})|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|(.))", re.DOTALL)
_ESCAPED_BYTES = {bytes([code]): bytes([byte]) for code, byte in zip(b"abfnrtv\\", b"\a\b\f\n\r\t\v\\", strict=True)}


def number(text: str) -> float:
    """Return the value of a number, or of a duration in seconds."""
    try:
        if text[:2] in ("0x", "0X"):
            return float(int(text, 16))
        value = float(int(text, 8)) if _OCTAL.fullmatch(text) else float(text)
    except (ValueError, OverflowError):
        if text and _DURATION.fullmatch(text):
            return duration_ms(text) / 1000
        raise ValueError(f'bad number or duration syntax: "{text[:40]}"') from None
    if math.isinf(value) and text.lstrip("+-")[:1].lower() != "i":
        raise ValueError(f'the number "{text[:40]}" is out of range')
    return value


def duration_ms(text: str) -> int:
    """Return the length of a duration such as ``1h30m``, or of a number of seconds."""
    found = _DURATION.fullmatch(text) if text[-1:].isalpha() else None
    length: float
    if found is None:
        length = number(text) * 1000
    else:
        length = sum(int(count) * unit for count, unit in zip(found.groups(), UNITS_MS.values(), strict=True) if count)
    if not abs(length) <= MAX_DURATION_MS:
        raise ValueError(f'the duration "{text[:40]}" is out of range')
    return round(length)


def timestamp_ms(seconds: float) -> int:
    """Convert a Unix timestamp in seconds to milliseconds."""
    if not abs(seconds) <= _MAX_TIMESTAMP_S:
        raise ValueError(f"the timestamp {seconds:g} is out of range")
    return round(seconds * 1000)


def string(text: str) -> str:
    """Return the value of a quoted string, whose escape sequences are those of Go."""
    quote, body = text[0], text[1:-1]
    if quote == "`" or "\\" not in body:
        return body
    if body.count("\\") == 2 * body.count("\\\\"):  # A list from Grafana can have 100,000 escaped backslashes.
        return body.replace("\\\\", "\\")

    def unescape(found: re.Match[bytes]) -> bytes:
        if found[1] or found[2]:
            return bytes([int(found[1], 16) if found[1] else int(found[2], 8)])
        if found[5] is None:
            return chr(min(int(found[3] or found[4], 16), 0x110000)).encode()
        if found[5] == quote.encode():
            return found[5]
        return _ESCAPED_BYTES[found[5]]

    try:
        return _ESCAPE.sub(unescape, body.encode()).decode()
    except KeyError as error:
        sequence = error.args[0].decode(errors="replace")
        raise ValueError(
            f"unknown escape sequence \\{sequence}; write a backslash as \\\\, or use a string in backticks"
        ) from None
    except ValueError:
        raise ValueError("the escape sequences in the string do not form valid UTF-8") from None

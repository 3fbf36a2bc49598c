"""Parses the timestamps and values that OpenTSDB agents send."""

from __future__ import annotations

import math
import re

from dsdbd.inputs.samples import BadSample
from dsdbd.model.timestamps import MAX_TIME_NS

_FIRST_MILLISECONDS = 10**10
"""The smallest timestamp that is interpreted as milliseconds. In seconds, it would fall in the year 2286."""
_TIME = re.compile(rb"([0-9]{1,19})(?:\.([0-9]+))?")


def value_of(text: bytes) -> float | None:
    """Parse a sample's value. Return None for NaN, which agents send if they have no value.

    Raises BadSample if the value is not a number or is infinite.
    """
    try:
        value = float(text)
    except ValueError:
        value = math.inf
    if math.isinf(value) or b"_" in text:
        raise BadSample(f'"{text[:40].decode(errors="replace")}" is not a finite number')
    return None if math.isnan(value) else value


def time_of(text: bytes) -> int:
    """Parse a timestamp in seconds (optionally fractional) or milliseconds into nanoseconds. Raises BadSample."""
    match = _TIME.fullmatch(text)
    if match is not None:
        whole = int(match[1])
        is_seconds = whole < _FIRST_MILLISECONDS
        time_ns = whole * (10**9 if is_seconds else 10**6)
        if is_seconds and match[2]:
            time_ns += int(match[2][:9].ljust(9, b"0"))
        if 0 < time_ns <= MAX_TIME_NS:
            return time_ns
    raise BadSample(
        f'"{text[:40].decode(errors="replace")}" is not a valid timestamp in seconds or milliseconds since 1970'
    )

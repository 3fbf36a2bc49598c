"""Builds write request bodies from Arrow arrays of line protocol."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import numpy as np
import pyarrow as pa

if TYPE_CHECKING:
    from collections.abc import Iterator

TIME_DIGITS = 19
"""The number of digits in a nanosecond timestamp between 2001 and 2286. Every generated line ends with one."""


@dataclass(frozen=True)
class Body:
    """A request body in line protocol. ``line_ends`` is an int64 array with the offset of each line feed."""

    data: bytes | bytearray
    rows: int
    values: int
    line_ends: np.ndarray = field(repr=False)


def cut(lines: pa.Array, values: np.ndarray, rows: int) -> Iterator[Body]:
    """Yield bodies of ``rows`` lines each, the last with the remaining lines.

    ``lines`` is an Arrow string array without nulls whose items end with a line feed: its data buffer is the text of
    all bodies. ``values`` counts the field values of each line.
    """
    offsets = np.frombuffer(lines.buffers()[1], np.int32)[lines.offset : lines.offset + len(lines) + 1].astype(np.int64)
    text = memoryview(lines.buffers()[2])
    for low in range(0, len(lines), rows):
        high = min(low + rows, len(lines))
        data = bytes(text[offsets[low] : offsets[high]])
        yield Body(data, high - low, int(values[low:high].sum()), offsets[low + 1 : high + 1] - offsets[low] - 1)


def moved(body: Body, by_ns: int) -> Body:
    """Return a body with all timestamps shifted by ``by_ns``. Raise ValueError unless they keep 19 digits."""
    text = bytearray(body.data)
    later: dict[bytes, bytes] = {}
    for end in body.line_ends.tolist():
        digits = bytes(text[end - TIME_DIGITS : end])
        if (moved_digits := later.get(digits)) is None:
            moved_digits = later[digits] = b"%d" % (int(digits) + by_ns)
            if len(moved_digits) != TIME_DIGITS:
                raise ValueError(f"{digits.decode()} moved by {by_ns} ns does not have {TIME_DIGITS} digits")
        text[end - TIME_DIGITS : end] = moved_digits
    return Body(text, body.rows, body.values, body.line_ends)

"""Vectorised row formatting, using a matrix of fixed-width cells whose padding is removed at the end.

A part is either an array with one fixed-width, zero-padded item per row, or constant bytes for all rows. ``join_rows``
places the parts side by side and removes the zero bytes. Digits come from four-digit lookup tables, which is several
times faster than calling a formatting function per cell. Arrow formats the floats that have more than four
decimal places.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.model.columns import Bools, Int64s

ZERO_BYTE = b"\xff"
"""The placeholder for a real zero byte in a string. This byte never occurs in valid UTF-8."""
_RESTORE_ZERO_BYTES = bytes.maketrans(ZERO_BYTE, b"\0")
Part = Any
"""A piece of text in each output row: constant bytes, or a NumPy array with one fixed-width item per row."""
_GROUP = 10_000
_DECIMALS = 10_000.0
_MAX_EXACT_DECIMAL = 1e15
"""The bound below which every decimal has at most 15 digits and therefore maps to a distinct float."""


def join_rows(parts: Sequence[Part], rows: int) -> bytes:
    """Build output rows by concatenating fixed-width pieces of text side by side and removing their padding."""
    width = sum(len(part) if isinstance(part, bytes) else part.dtype.itemsize for part in parts)
    buffer = bytearray(rows * width)
    matrix = np.frombuffer(buffer, dtype=np.uint8).reshape(rows, width)
    offset = 0
    for part in parts:
        if isinstance(part, bytes):
            size = len(part)
            matrix[:, offset : offset + size] = np.frombuffer(part, dtype=np.uint8)
        else:
            size = part.dtype.itemsize
            np.ndarray((rows,), dtype=part.dtype, buffer=matrix, offset=offset, strides=(width,))[:] = part
        offset += size
    return bytes(buffer.translate(_RESTORE_ZERO_BYTES, b"\0"))


def blank_cells(parts: Sequence[Part], mask: Bools, instead: bytes) -> list[Part]:
    """Replace a formatted column's text in the masked rows with the bytes ``instead``, such as ``null``.

    ``parts`` holds the column's fixed-width pieces of text, which must all be arrays.
    """
    blanked = []
    for part in parts:
        emptied = part.copy()
        emptied[mask] = np.zeros(1, dtype=part.dtype)[0]
        blanked.append(emptied)
    if instead:
        table = np.array([b"", instead])
        blanked.append(table[mask.astype(np.intp)])
    return blanked


def overwrite_cells(parts: Sequence[Part], mask: Bools, texts: Sequence[bytes]) -> list[Part]:
    """Replace a formatted column's text in the masked rows with the corresponding entries of ``texts``.

    ``parts`` holds the column's fixed-width pieces of text, which must all be arrays and are modified in place.
    """
    rows = np.flatnonzero(mask)
    table = np.array([b"", *texts])
    width = table.dtype.itemsize
    bytes_of = table[1:].view(np.uint8).reshape(len(rows), width)
    result, offset = list(parts), 0
    for part in parts:
        size = part.dtype.itemsize
        cut = bytes_of[:, offset : offset + size]
        cells = part.view(np.uint8).reshape(len(part), size)
        cells[rows, : cut.shape[1]] = cut
        cells[rows, cut.shape[1] :] = 0
        offset += size
    if offset < width:
        extra = np.zeros((len(mask), width - offset), dtype=np.uint8)
        extra[rows] = bytes_of[:, offset:]
        result.append(extra.view(f"S{width - offset}").ravel())
    return result


def fixed_width(texts: Any) -> Part:
    """Convert an Arrow string array without nulls to a NumPy array of strings padded to the longest one."""
    rows = len(texts)
    buffers = texts.buffers()
    offsets = np.frombuffer(buffers[1], dtype=np.int32)[texts.offset : texts.offset + rows + 1].astype(np.int64)
    lengths = np.diff(offsets)
    width = max(int(lengths.max(initial=0)), 1)
    matrix = np.zeros((rows, width), dtype=np.uint8)
    if len(offsets) and bool((lengths == width).all()):
        matrix = np.frombuffer(buffers[2], dtype=np.uint8)[int(offsets[0]) : int(offsets[-1])].reshape(rows, width)
        matrix = np.where(matrix == 0, np.uint8(ZERO_BYTE[0]), matrix)
    elif total := int(lengths.sum()):
        data = np.frombuffer(buffers[2], dtype=np.uint8)[int(offsets[0]) : int(offsets[-1])]
        data = np.where(data == 0, np.uint8(ZERO_BYTE[0]), data)
        places = np.repeat(np.arange(rows, dtype=np.int64) * width - (offsets[:-1] - offsets[0]), lengths)
        matrix.ravel()[places + np.arange(total)] = data
    return matrix.view(f"S{width}").ravel()


def longest_text(texts: Any) -> int:
    """Return the length in bytes of the longest string in an Arrow array."""
    longest = pc.max(pc.binary_length(texts)).as_py()
    return longest or 0


@cache
def _digits() -> Any:
    """Return three concatenated uint32 lookup tables with the digits of 0 to 9999.

    The first is zero-padded, the second is unpadded with an empty entry for 0, and the third is unpadded.
    """
    padded = _four_digits()
    plain = np.where(np.cumsum(padded != ord("0"), axis=1) > 0, padded, np.uint8(0))
    with_zero = plain.copy()
    with_zero[0, 0] = ord("0")
    return np.concatenate([padded, plain, with_zero]).view(np.uint32).ravel()


@cache
def _fractions() -> Any:
    """Return a uint64 table of four-digit fractions such as ``.1234``, without trailing zeros and empty for 0."""
    texts = np.zeros((_GROUP, 8), dtype=np.uint8)
    texts[1:, 0] = ord(".")
    texts[:, 1:5] = _strip_trailing_zeros(_four_digits())
    return texts.view(np.uint64).ravel()


def _four_digits() -> Any:
    """Return the ASCII digits of ``0000`` to ``9999`` as a 10000 x 4 uint8 matrix."""
    numbers = np.arange(_GROUP)
    return (np.stack([numbers // 1000, numbers // 100 % 10, numbers // 10 % 10, numbers % 10], axis=1) + 48).astype(
        "u1"
    )


def _strip_trailing_zeros(digits: Any) -> Any:
    significant = np.cumsum((digits != ord("0"))[:, ::-1], axis=1)[:, ::-1] > 0
    return np.where(significant, digits, np.uint8(0))


def whole_parts(values: Any) -> list[Part]:
    """Format non-negative int64 or uint64 values as decimal digits."""
    digits = _digits()
    maximum = int(values.max(initial=0))
    if maximum < _GROUP:
        return [digits.take(values.astype(np.int64) + 2 * _GROUP)]
    parts: list[Part] = []
    group = values.dtype.type(_GROUP)
    last = True
    while maximum:
        above = values // group
        place = (values - above * group).astype(np.int64)
        place += np.where(above == 0, (2 if last else 1) * _GROUP, 0)
        parts.append(digits.take(place))
        values, maximum, last = above, maximum // _GROUP, False
    return parts[::-1]


def integer_parts(values: Int64s) -> list[Part]:
    """Format int64 values as signed decimals."""
    negative = values < 0
    if not bool(negative.any()):
        return whole_parts(values)
    # Negate as unsigned, because the absolute value of the minimum int64 does not fit in int64.
    unsigned = values.view(np.uint64)
    return [_signs(negative), *whole_parts(np.where(negative, ~unsigned + np.uint64(1), unsigned))]


def _signs(negative: Bools) -> Part:
    return np.where(negative, np.uint8(ord("-")), np.uint8(0))


def short_decimal_parts(values: Any) -> tuple[list[Part], Bools | None]:
    """Format the floats that have at most four decimal places, and return a mask of the remaining floats.

    The output is invalid in the masked rows. The mask is None if all floats were formatted, and the list of parts is
    empty if most floats have more decimal places.
    """
    with np.errstate(all="ignore"):
        scaled = np.rint(np.abs(values) * _DECIMALS)
        fits = (scaled < _MAX_EXACT_DECIMAL) & (scaled / _DECIMALS == np.abs(values))
    if not bool(fits.all()):
        if int(np.count_nonzero(fits)) * 4 < len(values):
            return [], np.ones(len(values), dtype=np.bool_)
        scaled = np.where(fits, scaled, 0.0)
    whole = scaled.astype(np.int64)
    above = whole // _GROUP
    negative = np.signbit(values)
    parts = [_signs(negative)] if bool(negative.any()) else []
    parts += whole_parts(above)
    fraction = whole - above * _GROUP
    if bool(fraction.any()):
        parts.append(_fractions().take(fraction))
    return parts, None if bool(fits.all()) else ~fits


@cache
def _minutes() -> Any:
    return np.array([f"T{minute // 60:02d}:{minute % 60:02d}:".encode() for minute in range(1440)], dtype="S7")


@cache
def _two_digits() -> Any:
    return np.array([f"{number:02d}".encode() for number in range(60)], dtype="S2").view(np.uint16)


@cache
def _three_digits() -> Any:
    """Return two concatenated uint32 tables of three-digit groups: zero-padded, and without trailing zeros."""
    padded = [f"{number:03d}".encode() for number in range(1000)]
    return np.array([*padded, *[text.rstrip(b"0") for text in padded]], dtype="S4").view(np.uint32)


def rfc3339_parts(times_ns: Int64s) -> list[Part]:
    """Format timestamps as RFC 3339, such as ``2017-07-14T02:40:00.12Z``, without trailing zeros in the fraction."""
    seconds = times_ns // 1_000_000_000
    nanoseconds = times_ns - seconds * 1_000_000_000
    days = seconds // 86_400
    of_day = seconds - days * 86_400
    minute = of_day // 60
    first = int(days.min())
    texts = _format_dates(first, int(days.max()) - first + 1, days)
    parts: list[Part] = [texts, _minutes().take(minute), _two_digits().take(of_day - minute * 60)]
    if bool(nanoseconds.any()):
        parts += _fraction_parts(nanoseconds)
    return [*parts, b"Z"]


def _format_dates(first: int, count: int, days: Int64s) -> Part:
    if count <= len(days):
        table = np.datetime_as_string(np.arange(first, first + count).astype("datetime64[D]")).astype("S10")
        return table[days - first]
    distinct, place = np.unique(days, return_inverse=True)
    return np.datetime_as_string(distinct.astype("datetime64[D]")).astype("S10")[place]


def _fraction_parts(nanoseconds: Int64s) -> list[Part]:
    high = nanoseconds // 1_000_000
    middle = nanoseconds // 1000 - high * 1000
    low = nanoseconds - (nanoseconds // 1000) * 1000
    digits = _three_digits()
    parts: list[Part] = [np.where(nanoseconds != 0, np.uint8(ord(".")), np.uint8(0))]
    for group, has_more in ((high, (middle != 0) | (low != 0)), (middle, low != 0), (low, None)):
        # Omit trailing zeros.
        parts.append(digits.take(group + (1000 if has_more is None else np.where(has_more, 0, 1000))))
    return parts


def format_with_arrow(values: Any) -> Any:
    """Format numbers as an Arrow string array, using Arrow's cast."""
    return pc.cast(pa.array(values), pa.string())

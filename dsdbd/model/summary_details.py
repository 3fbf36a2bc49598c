"""The optional states of a summary, which describe how its values are arranged. Version 0.3.0 did not write them.

``steps``
    Every value of a number that rarely changes, as runs. The points are evenly spaced. For a string, ``CONSTANT``.
``signs``, ``negative``
    The sign of every value as runs, and the sum of the negative values, if the signs differ.
``edges``
    With ``signs``, the mean of each group of ``sign_edges`` as runs, for the positive and then the negative values.
``spacing``
    The nanoseconds since the previous point as runs, if some points of a regular sequence are missing.
``area``
    The area under the points minus the area that they would have if evenly spaced, divided by their mean spacing.
    For a constant value, 1 if the timestamps are irregular and there is no ``spacing``.
``swing``
    How far the values vary within a few consecutive points (see ``encode_swing``).

Runs are a string of alternating lengths and values, separated by spaces.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.errors import RequestError
from dsdbd.model.columns import ARROW_TYPES, Int64s
from dsdbd.model.field_type import FieldType

DETAILS = {
    "steps": FieldType.STRING,
    "signs": FieldType.STRING,
    "edges": FieldType.STRING,
    "spacing": FieldType.STRING,
    "negative": FieldType.FLOAT,
    "area": FieldType.FLOAT,
    "swing": FieldType.INTEGER,
}
CONSTANT = "constant"
SWING_POINTS = (6, 36)
SWINGS = ("above", "below", "deviation")
_SWING_LEVELS = 48


def encode_runs(values: Any, counts: Int64s) -> Any:
    """Return an Arrow string for each group of consecutive values. ``counts`` holds the sizes of the groups."""
    offsets = np.append(0, np.cumsum(counts))
    is_start = np.append(True, values[1:] != values[:-1])
    is_start[offsets[:-1]] = True
    starts = np.flatnonzero(is_start)
    words = [pa.array(one).cast(pa.string()) for one in (np.diff(starts, append=len(values)), values[starts])]
    runs = pc.binary_join_element_wise(*words, " ")
    return pc.binary_join(pa.ListArray.from_arrays(starts.searchsorted(offsets).astype(np.int32), runs), " ")


def decode_runs(strings: Any, kind: FieldType, counts: Int64s) -> Any:
    """Reverse ``encode_runs``. Raises RequestError, because a client can write any string to a marker field."""
    lists = pc.split_pattern(strings.cast(pa.string()), " ")
    words, offsets = lists.flatten(), lists.offsets.to_numpy()
    try:
        lengths, values = words[::2].cast(pa.int32()).to_numpy(), words[1::2].cast(ARROW_TYPES[kind]).to_numpy()
    except pa.ArrowException:
        raise invalid_summary() from None
    if (offsets % 2).any() or lengths.min() < 1 or (np.add.reduceat(lengths, offsets[:-1] // 2) != counts).any():
        raise invalid_summary()
    return np.repeat(values, lengths)


def sign_edges(has_sign: Any, starts: Int64s) -> tuple[Int64s, Any, Any]:
    """Return the points between which an integral of only one sign draws lines, with their groups and weights.

    Summary i, which starts at ``starts[i]``, has three groups: its first point with the sign (3i), the points next to
    omitted points (3i + 1), and its last point with the sign (3i + 2).
    """
    rows = np.flatnonzero(has_sign)
    owners = starts.searchsorted(rows, "right") - 1
    is_first, is_last = np.diff(owners, prepend=-1) != 0, np.diff(owners, append=-1) != 0
    omitted = np.where(is_first | is_last, 1, np.roll(rows, -1) - np.roll(rows, 1) - 2)
    groups = 3 * owners + np.select([is_first, is_last], [0, 2], 1)
    return rows[omitted > 0], groups[omitted > 0], omitted[omitted > 0]


def invalid_summary() -> RequestError:
    """Return the error for marker fields that contradict each other."""
    return RequestError(
        "a downsampling summary is invalid, because its __summary_ fields were modified or only partly copied; import "
        "or copy the data again from its source"
    )


def encode_swing(ratios: Sequence[Any]) -> Int64s:
    """Pack one ratio for each of ``SWING_POINTS`` and ``SWINGS`` into one byte each. NaN is stored as 0.

    A ratio compares the average group of that many points with the whole summary, by the distance from the mean to
    the maximum, the distance to the minimum, or the standard deviation.
    """
    levels = np.nan_to_num(np.clip(np.rint(np.sqrt(np.abs(ratios)) * _SWING_LEVELS), 1, 255)).astype(np.int64)
    packed: Int64s = (levels << 8 * np.arange(len(ratios))[:, None]).sum(axis=0)
    return packed


def decode_swing(packed: Int64s, points: int, swing: str) -> Any:
    """Return one of the ratios of ``encode_swing``, or 0 if it is unknown."""
    position = SWING_POINTS.index(points) * len(SWINGS) + SWINGS.index(swing)
    return ((packed >> 8 * position & 255) / _SWING_LEVELS) ** 2

"""Operations on the points of a write that work for both representations: tables of ``Points``, and ``Samples``.

``Samples`` is also a sequence of tables, but iterating over it converts all of its points. These functions avoid that
conversion, so their callers do not need to know which representation they hold.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from dsdbd.model.columns import Batch
from dsdbd.model.samples import Samples

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence
    from collections.abc import Set as AbstractSet

    from dsdbd.model.columns import Bools, Int64s, Points
    from dsdbd.model.field_type import FieldType

_MAX_FEW_COLUMNS = 2_000
"""The maximum number of field columns in a write whose types are checked directly on the event loop.

Checking more columns would noticeably block the loop.
"""
_MAX_SMALL_SAMPLES = 16_384
_MAX_SMALL_TABLES, _MAX_SMALL_ROWS = 8, 1_000
"""The size limits of a write that can be split by shard and encoded in under a millisecond.

The limits are the number of per-measurement tables and the number of rows.
"""


def count_rows(points: Iterable[Points]) -> int:
    """Return the total number of points."""
    return points.rows if type(points) is Samples else sum([len(part) for part in points])


def count_parts(points: Sequence[Points]) -> int:
    """Estimate the cost of checking a write's field types, as its number of per-measurement tables.

    For ``Samples``, which hold all measurements in one table, return the number of fields instead.
    """
    return len(points.fields) if type(points) is Samples else len(points)


def count_series_and_columns(points: Sequence[Points]) -> tuple[int, int]:
    """Return upper bounds for the number of distinct series and distinct fields."""
    if type(points) is Samples:
        return len(points.keys), len(points.fields)
    return sum(len(part.series) for part in points), sum(len(part.fields) for part in points)


def has_few_columns(points: Sequence[Points]) -> bool:
    """Return True if a write has so few columns that its field types can be checked on the event loop."""
    if type(points) is Samples:
        return True
    return len(points) <= _MAX_FEW_COLUMNS and sum([len(part.fields) for part in points]) <= _MAX_FEW_COLUMNS


def is_small(points: Sequence[Points]) -> bool:
    """Return True if the points are cheap enough to split by shard and encode on the event loop."""
    if type(points) is Samples:
        return len(points.time_ns) <= _MAX_SMALL_SAMPLES
    return len(points) <= _MAX_SMALL_TABLES and count_rows(points) <= _MAX_SMALL_ROWS and has_few_columns(points)


def columns_of(points: Sequence[Points]) -> Iterable[tuple[str, str, FieldType]]:
    """Return the measurement, stored column name and type of each field column in a write."""
    if type(points) is Samples:
        return points.fields
    return ((part.measurement, key, column.type) for part in points for key, column in part.fields.items())


def times_of(points: Sequence[Points]) -> Int64s:
    """Return the timestamps of all points. The timestamp of a point with several fields may be repeated."""
    if type(points) is Samples:
        return points.time_ns
    if len(points) == 1:
        return points[0].time_ns
    return np.concatenate([part.time_ns for part in points]) if points else np.empty(0, np.int64)


def series_keys(points: Sequence[Points]) -> Iterable[bytes]:
    """Return the series keys of the points. A key may be repeated."""
    return points.keys if type(points) is Samples else (key for part in points for key in part.series)


def series_by_measurement(points: Sequence[Points]) -> dict[str, list[bytes]]:
    """Return the series keys of each measurement. A key may be repeated."""
    series: dict[str, list[bytes]] = {}
    if type(points) is Samples:
        field_of_key = np.zeros(len(points.keys), np.int64)
        field_of_key[points.key_of] = points.field_of
        for key, field in zip(points.keys, field_of_key.tolist(), strict=True):
            series.setdefault(points.fields[field].measurement, []).append(key)
    else:
        for part in points:
            series.setdefault(part.measurement, []).extend(part.series)
    return series


def drop_before(points: Sequence[Points], oldest_ns: int) -> tuple[Sequence[Points], int]:
    """Return the points at or after ``oldest_ns``, and the number of points that were removed."""
    return drop_by_time(points, lambda time_ns: time_ns < oldest_ns)


def drop_by_time(points: Sequence[Points], is_dropped: Callable[[Int64s], Bools]) -> tuple[Sequence[Points], int]:
    """Remove the points whose timestamps ``is_dropped`` selects. Return the remaining points and the number removed."""
    if type(points) is Samples:
        remaining = points.without(is_dropped(points.time_ns))
        return remaining, points.rows - remaining.rows
    return filter_rows(points, [~is_dropped(part.time_ns) for part in points])


def drop_matching(
    points: Sequence[Points], keys: AbstractSet[bytes], is_rejected: Callable[[str, str], bool]
) -> Sequence[Points]:
    """Remove the points of the series in ``keys``, and the points that have a value for a rejected field.

    ``is_rejected`` receives the measurement and the storage key of a field.
    """
    if type(points) is Samples:
        marked = np.array([key in keys for key in points.keys], np.bool_)[points.key_of]
        marked |= np.array([is_rejected(one.measurement, one.key) for one in points.fields], np.bool_)[points.field_of]
        return points.without(marked)
    masks = []
    for part in points:
        kept: Bools = np.array([key not in keys for key in part.series], np.bool_)[part.series_index]
        for field, column in part.fields.items():
            if is_rejected(part.measurement, field):
                kept &= False if column.valid is None else ~column.valid
        masks.append(kept)
    return filter_rows(points, masks)[0]


def batch_of(version: int, points: Sequence[Points]) -> Batch:
    """Build the batch for one shard. Rows that already have versions keep them."""
    if type(points) is Samples:
        return Batch(version, points)
    return Batch(max(part.newest_version(version) for part in points), tuple(points))


def filter_rows(points: Sequence[Points], row_masks: Sequence[Bools]) -> tuple[list[Points], int]:
    """Return the rows whose mask is True, and the number of rows that were removed."""
    remaining: list[Points] = []
    count = 0
    for part, mask in zip(points, row_masks, strict=True):
        good = int(np.count_nonzero(mask))
        count += len(part) - good
        if good == len(part):
            remaining.append(part)
        elif good:
            remaining.append(part.select(np.flatnonzero(mask)))
    return remaining, count

"""Vectorised comparison of rows from another replica with the rows of the local shard."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from dsdbd.model.columns import Bools, Column, Int64s, Points
from dsdbd.model.digest import UInt64s, value_hashes
from dsdbd.model.field_type import FieldType, field_of, possible_keys
from dsdbd.storage.blocks.rows import Rows
from dsdbd.storage.blocks.tombstone import MeasurementTombstones, Tombstone, deleted_rows
from dsdbd.storage.index.series_index import SeriesIndex


class RowDiff:
    """Finds the rows of a remote replica that the local shard is missing.

    Pass the local rows to ``add_local``, then call ``missing``. ``series`` holds the local series ID of each remote
    row, or -1 if the series is unknown locally.
    """

    def __init__(self, points: Points, versions: Int64s, series: Int64s) -> None:
        self._versions = versions
        self._fields: dict[str, _Field] = {}
        self._times, rank = np.unique(points.time_ns, return_inverse=True)
        self._places, self._place_of = np.unique(series * len(self._times) + rank, return_inverse=True)
        for key, column in points.fields.items():
            self._fields[key] = _Field(column, value_hashes(key, column), len(self._places))

    def add_local(self, rows: Rows) -> None:
        """Add deduplicated rows of the local shard to the comparison with the remote replica's rows.

        Rows with the same series and timestamp must be passed in the same call.
        """
        if not len(rows) or not len(self._times):
            return
        rank = np.minimum(self._times.searchsorted(rows.time_ns), len(self._times) - 1)
        place = rows.series * len(self._times) + rank
        at = np.minimum(self._places.searchsorted(place), len(self._places) - 1)
        common = np.flatnonzero((self._times[rank] == rows.time_ns) & (self._places[at] == place))
        if not len(common):
            return
        versions, at = rows.version[common], at[common]
        for key, field in self._fields.items():
            column = _local_column(rows, key, field.column.type)
            if column is not None:
                some = column.take(common)
                field.add_local(some, value_hashes(key, some), versions, at)

    def missing(self) -> Bools:
        """Return a mask of the remote rows that have a value that is missing or older in the local shard."""
        found: Bools = np.zeros(len(self._versions), dtype=np.bool_)
        for field in self._fields.values():
            found |= field.missing(self._versions, self._place_of)
        return found


def _local_column(rows: Rows, key: str, field_type: FieldType) -> Column | None:
    """Return the local values of a field with a given type. The remote replica may use another column name."""
    column = rows.fields.get(key)
    if column is not None and column.type is field_type:
        return column
    candidates = (rows.fields.get(one) for one in possible_keys(field_of(key), field_type))
    return next((one for one in candidates if one is not None and one.type is field_type), None)


class _Field:
    """One field of the remote rows, and the state of the local value at each distinct (series, time) key."""

    def __init__(self, column: Column, hashes: UInt64s, places: int) -> None:
        self.column = column
        self._hashes = hashes
        self._present: Bools = np.zeros(places, dtype=np.bool_)
        self._version: Int64s = np.zeros(places, dtype=np.int64)
        self._hash: UInt64s = np.zeros(places, dtype=np.uint64)

    def add_local(self, column: Column, hashes: UInt64s, versions: Int64s, at: Int64s) -> None:
        if column.valid is not None:
            hashes, versions, at = hashes[column.valid], versions[column.valid], at[column.valid]
        self._present[at], self._version[at], self._hash[at] = True, versions, hashes

    def missing(self, versions: Int64s, key_index: Int64s) -> Bools:
        there, known = self._present[key_index], self._version[key_index]
        # Two different values should never share a version. If they do, every replica picks the higher hash.
        other = (versions == known) & (self._hashes > self._hash[key_index])
        found: Bools = ~there | (versions > known) | other
        return found if self.column.valid is None else found & self.column.valid


def deleted_points(points: Points, versions: Int64s, tombstones: Sequence[Tombstone]) -> Bools:
    """Return a mask of the rows from another replica or a backup that tombstones of their measurement delete."""
    if not tombstones or not len(points):
        return np.zeros(len(points), np.bool_)
    indexed = tombstones if isinstance(tombstones, MeasurementTombstones) else MeasurementTombstones(tombstones)
    index, times = SeriesIndex(), (int(points.time_ns.min()), int(points.time_ns.max()))
    is_affected = indexed.predicates(*times)
    masks = index.deletions(indexed, index.numbers(points.series, may_cache=False), *times) if is_affected else ()
    return deleted_rows(masks, Rows(points.series_index.astype(np.int64), points.time_ns, versions, {}))


def time_bounds(points: Points, series: Int64s, count: int) -> tuple[Bools, Int64s, Int64s]:
    """Return three arrays by series ID: whether the series occurs in ``points``, and its min and max timestamps.

    ``count`` is the number of series in the shard.
    """
    known = np.flatnonzero(series >= 0)
    low: Int64s = np.full(count, (1 << 63) - 1, dtype=np.int64)
    high: Int64s = np.full(count, -(1 << 63), dtype=np.int64)
    np.minimum.at(low, series[known], points.time_ns[known])
    np.maximum.at(high, series[known], points.time_ns[known])
    return low <= high, low, high

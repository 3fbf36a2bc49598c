"""Selects rows for export to another replica and splits them into batches of points."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.model.columns import Points, non_empty_columns
from dsdbd.model.digest import CELLS, SERIES_BUCKETS, TimeRanges, series_buckets
from dsdbd.model.field_type import FieldType
from dsdbd.model.scan import KeyColumn
from dsdbd.storage.blocks.rows import Rows, column_bytes, concat_rows
from dsdbd.storage.digest.row_filter import RowFilter
from dsdbd.storage.digest.versioned_rows import VersionedScan
from dsdbd.storage.measurement.head_table import types_of

EXPORT_BATCH_BYTES = 1 << 20
_ROW_BYTES = 20
"""Bytes per exported row for the series, timestamp and version."""


def exported_rows(
    scan: VersionedScan, ranges: TimeRanges, cells: Sequence[int] | None, rows: RowFilter, *, with_overwritten: bool
) -> Iterator[Rows]:
    """Yield the rows of a scan that have selected versions and lie in the digest grid ``cells`` (None for all)."""
    hashes, series, is_wanted = scan.hashes(), None, np.zeros(CELLS, dtype=np.bool_)
    if cells is not None:
        is_wanted[list(cells)] = True
        series = np.logical_or.reduce(is_wanted.reshape(-1, SERIES_BUCKETS), axis=0)[series_buckets(hashes)]
    sources = None if rows.since is None else scan.sources_since(rows.since)
    for found in map(rows.by_version, scan.read_all(series, sources, with_overwritten=with_overwritten)):
        chosen = None if cells is None else is_wanted[ranges.cells(hashes[found.series], found.time_ns)]
        yield found if chosen is None or chosen.all() else found.take(np.flatnonzero(chosen))


def export_batches(measurement: str, keys: KeyColumn, found: Iterable[Rows]) -> Iterator[Points]:
    """Yield the rows in order as batches of about ``EXPORT_BATCH_BYTES``. ``keys`` maps series IDs to keys."""
    waiting: list[Rows] = []
    size_bytes = 0
    for rows in found:
        if len(rows):
            waiting.append(rows)
            size_bytes += len(rows) * _ROW_BYTES + sum(column_bytes(column) for column in rows.fields.values())
        if size_bytes >= EXPORT_BATCH_BYTES:
            yield from _split_batches(measurement, keys, concat_rows(waiting, types_of(waiting)))
            waiting, size_bytes = [], 0
    if waiting:
        yield from _split_batches(measurement, keys, concat_rows(waiting, types_of(waiting)))


def _split_batches(measurement: str, keys: KeyColumn, rows: Rows) -> Iterator[Points]:
    """Split rows into size-limited batches, each listing only the series and fields that it uses."""
    fixed = _ROW_BYTES + 8 * len(rows.fields)
    sizes = np.full(len(rows), fixed, dtype=np.int64)
    for column in rows.fields.values():
        if column.type is FieldType.STRING:
            sizes += pc.fill_null(pc.binary_length(column.values), 0).to_numpy(zero_copy_only=False)
    ends = np.cumsum(sizes)
    start = 0
    while start < len(rows):
        done = int(ends[start - 1]) if start else 0
        stop = max(start + 1, int(ends.searchsorted(done + EXPORT_BATCH_BYTES, side="right")))
        yield _points(measurement, keys, rows.take(np.arange(start, min(stop, len(rows)), dtype=np.int64)))
        start = stop


def _points(measurement: str, keys: KeyColumn, rows: Rows) -> Points:
    numbers, index = np.unique(rows.series, return_inverse=True)
    fields = non_empty_columns(rows.fields)
    known = keys.array(numbers).cast(pa.large_binary()).to_pylist()
    return Points(measurement, known, index.astype(np.int32), rows.time_ns, fields, rows.version)

"""Estimates the disk space that downsampling saves, by summarizing and compressing a sample of a shard."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

import numpy as np
import pyarrow as pa

from dsdbd.model.columns import Column, Points
from dsdbd.model.field_type import FieldType
from dsdbd.query.downsampling.summarize import Summarizer

_SAMPLED_MEASUREMENTS = 16
_SAMPLED_VALUES = 2_000_000
_COLUMN_BYTES = 500
"""The approximate size of a column's metadata and page headers, which dominates in a file with few series."""
_KEY_COLUMNS = 4


def size_ratio(measurements: Sequence[Summarizer]) -> float | None:
    """Return the size of the summaries divided by the size of the raw points, or None if there are no points.

    Measurements are sampled in proportion to their number of values.
    """
    ends = np.cumsum([0, *(one.value_count for one in measurements)])[1:]
    if not ends.any():
        return None
    picks = ends.searchsorted((np.arange(_SAMPLED_MEASUREMENTS) + 0.5) * ends[-1] / _SAMPLED_MEASUREMENTS)
    before = after = 0.0
    for number, weight in zip(*np.unique(picks, return_counts=True), strict=True):
        raw, summaries = measurements[number].sample(_SAMPLED_VALUES)
        (raw_bytes, values, raw_columns), (summary_bytes, _, columns) = _size(raw), _size(summaries)
        overhead = _COLUMN_BYTES / ends[-1]  # It matters only for small measurements, which share one file.
        before += weight * (raw_bytes / max(values, 1) + raw_columns * overhead)
        after += weight * (summary_bytes / max(values, 1) + columns * overhead)
    return float(after / before) if before else None


def _size(tables: Iterable[Points]) -> tuple[int, int, int]:
    """Return the compressed size in bytes, the number of values and the number of columns."""
    size_bytes = values = columns = 0
    for table in tables:
        size_bytes += sum(map(_column_bytes, (Column(FieldType.INTEGER, table.time_ns), *table.fields.values())))
        values += len(table) * len(table.fields)
        columns = max(columns, len(table.fields) + _KEY_COLUMNS)
    return size_bytes, values, columns


def _column_bytes(column: Column) -> int:
    """Approximate the size of a column with the best of Parquet's plain, byte stream split and delta encodings."""
    values = (column if column.valid is None else column.take(np.flatnonzero(column.valid))).values
    if column.type is FieldType.STRING:
        forms = [b"\0".join(values.cast(pa.binary()).to_pylist())]
    else:
        split = np.ascontiguousarray(np.diff(values) if column.type is FieldType.INTEGER else values)
        forms = [values.tobytes(), split.view(np.uint8).reshape(-1, split.itemsize).T.tobytes()]
    return min(len(pa.compress(form, codec="zstd")) for form in forms)

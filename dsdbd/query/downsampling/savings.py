"""Decides where summaries are clearly smaller than the raw points, by compressing both as a segment would."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from itertools import accumulate
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.limits import MAX_STRING_BYTES
from dsdbd.model.columns import Column, Int64s, Points
from dsdbd.model.field_type import FieldType
from dsdbd.model.summary_fields import MIN_VALUES_PER_SUMMARY_COLUMN
from dsdbd.query.downsampling.stretches import Stretches

_MAX_RATIO = 0.7
"""The largest size of a summary, relative to its raw points."""
_MAX_TOTAL_RATIO = 0.8
_SHARED_VALUES, _DEDICATED_VALUES = 16_384, 100_000
"""A measurement with fewer values is in a shared file unless it is alone, and one with more has dedicated files."""
_FOOTER_BYTES, _GROUP_BYTES, _GROUP_ROWS, _RUN_BYTES = 350, 250, 16_384, 8
"""The overhead of a column in a dedicated file and in each row group, and of a field and series in a shared file."""
_COLUMN_BYTES = 20
_ZSTD = pa.Codec("zstd")
_SAMPLES, _SAMPLED_VALUES = 4, 2048


class Size(NamedTuple):
    """The size of some rows. ``shared_bytes`` is added in a shared file, which has a timestamp for each value."""

    rows: float
    values: float
    size_bytes: float
    shared_bytes: float

    @staticmethod
    def of(table: Points) -> Size:
        """Compress a table."""
        columns, one = table.fields.values(), np.ones(1)
        values = sum(len(table) if column.valid is None else int(column.valid.sum()) for column in columns)
        time_bytes = _shares(Column(FieldType.INTEGER, table.time_ns), one)[0]
        shared_bytes = time_bytes * (values / len(table) - 1) + _RUN_BYTES * len(columns) * len(table.series)
        return Size(len(table), values, time_bytes + sum(_shares(column, one)[0] for column in columns), shared_bytes)


def shrinks(before: Iterable[Points], after: Sequence[Points], factor: float) -> bool:
    """Return True if a measurement becomes clearly smaller in any file layout, despite the columns of its summaries.

    ``before`` is a sample of the raw rows, ``after`` would replace it, and the whole is ``factor`` times as large.
    """
    size = Size(*np.sum([Size.of(table) for table in after], axis=0) * factor)
    needed_bytes = _max_file_bytes(size, len({key for table in after for key in table.fields})) / _MAX_TOTAL_RATIO
    # A part of the raw rows is usually large enough already.
    return any(total * factor >= needed_bytes for total in accumulate(Size.of(table).size_bytes for table in before))


def _max_file_bytes(size: Size, columns: int) -> float:
    """Return the size in the largest layout that the rows may get."""
    dedicated = size.size_bytes + columns * (_FOOTER_BYTES + _GROUP_BYTES * (size.rows // _GROUP_ROWS + 1))
    shared = size.size_bytes + size.shared_bytes
    may_be_dedicated = size.values > _SHARED_VALUES or size.values >= MIN_VALUES_PER_SUMMARY_COLUMN * columns
    return max(dedicated * may_be_dedicated, shared * (size.values <= _DEDICATED_VALUES))


def are_smaller(
    stretches: Stretches, time_ns: Int64s, fields: Mapping[str, Column], summaries: Mapping[str, Column]
) -> Any:
    """Return a mask of the stretches whose summary saves enough space. ``summaries`` has a row for each stretch."""
    # Repeated values cost almost nothing, so each column's size is attributed to the rows in which it changes.
    time_changes = 0 * stretches.counts if stretches.is_even else stretches.total(stretches.gaps(time_ns) != 1)
    before = _shares(Column(FieldType.INTEGER, time_ns), time_changes + 1)
    for column in fields.values():
        before += _shares(column, stretches.total(stretches.changes(column.values)) + 1)
    ones = np.ones(len(before))
    after = _shares(Column(FieldType.INTEGER, time_ns[stretches.lasts]), ones)
    for column in summaries.values():
        weights = ones if column.valid is None else ones * column.valid
        if column.type is FieldType.STRING:
            weights = weights * (pc.binary_length(column.values).fill_null(0).to_numpy() + 1)
            after[weights > MAX_STRING_BYTES] = np.inf  # An export of this summary could not be imported.
        after += _shares(column, weights)
    return after <= _MAX_RATIO * before


def _shares(column: Column, weights: Any) -> Any:
    """Divide the compressed size of a column in proportion to some weights."""
    if column.valid is not None and not column.valid.all():
        column = column.take(np.flatnonzero(column.valid))
    if (count := len(column)) > _SAMPLES * _SAMPLED_VALUES:
        starts = np.linspace(0, count - _SAMPLED_VALUES, _SAMPLES, dtype=np.int64)
        column = column.take((starts[:, None] + np.arange(_SAMPLED_VALUES)).ravel())
    return (_compressed_bytes(column) * count / len(column) + _COLUMN_BYTES) * weights / weights.sum()


def _compressed_bytes(column: Column) -> int:
    """Approximate the best of Parquet's plain, byte stream split, delta and dictionary encodings."""
    values = column.values
    if column.type is FieldType.STRING:
        forms = [b"\0".join(values.cast(pa.binary()).to_pylist())]
    elif column.type is FieldType.INTEGER and len(values) > _SAMPLED_VALUES and _mostly_rise(values):
        forms = [_split(np.diff(values, prepend=0))]
    else:
        coded = pa.array(values).dictionary_encode()
        distinct, codes = np.asarray(coded.dictionary), np.asarray(coded.indices)
        deltas = np.diff(values, prepend=0) if column.type is FieldType.INTEGER else values
        forms = [values.tobytes(), _split(deltas)]
        forms += [distinct.tobytes() + _split(codes.astype(np.uint16))] if 1 < len(distinct) < len(codes) / 2 else []
    return min(len(_ZSTD.compress(form)) for form in forms)


def _mostly_rise(values: Any) -> bool:
    """Return True for samples of timestamps and counters, whose deltas are always the smallest form."""
    return bool(np.count_nonzero(values[1:] <= values[:-1]) <= _SAMPLES and np.ptp(values) >= len(values))


def _split(values: Any) -> bytes:
    return np.ascontiguousarray(values).view(np.uint8).reshape(-1, values.itemsize).T.tobytes()

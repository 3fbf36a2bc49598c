"""Decides which measurements of a shard are stored in shared segments, and which in their own (dedicated) segments."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import numpy as np

from dsdbd.model.columns import Bools, Int64s
from dsdbd.model.summary_fields import MIN_VALUES_PER_SUMMARY_COLUMN, is_summary_field
from dsdbd.storage.blocks.value_table import series_of
from dsdbd.storage.measurement.head import Head
from dsdbd.storage.measurement.head_table import is_sparse
from dsdbd.storage.segment.shared_segment import SharedSegment
from dsdbd.storage.shard.state import ShardState

_MAX_DEDICATED_FILES_PER_FLUSH = 32
"""The maximum number of large measurements for which a flush writes dedicated segments even if they have few new rows.

This keeps the files current for external readers. With more, the cost per file would dominate the flush.
"""
_MAX_METRIC_FILES_PER_FLUSH = 4
"""The separate limit for Prometheus metrics, whose files are expensive because they have one field and many tags."""
_METRIC_TAG = b",__name__="
_MAX_SHARED_VALUES_PER_FLUSH = 16_384
"""The maximum number of values of one measurement that a flush writes to a shared (multi-measurement) segment.

A larger measurement gets its own segment, with a column per tag and field, which is faster to write.
"""
_MAX_DEDICATED_FILE_COLUMNS = 1_000
"""The maximum number of tag keys (or of fields, if there are few rows) for a measurement to get its own file.

A wider measurement remains in a shared (multi-measurement) segment, because writing a column for each tag key or field
would be many times slower.
"""
_MIN_ROWS_FOR_WIDE_FILE = 32
_LONG_STRING_BYTES = 256
_MAX_LONG_STRINGS = 64
"""The string data size, in units of ``_LONG_STRING_BYTES``, above which a measurement may get its own segment file.

This applies only if its values average more than ``_LONG_STRING_BYTES``. Shared (multi-measurement) segments and their
caches are sized by value count, which long strings would make inaccurate.
"""
_KEY_COPIES, _KEY_OVERHEAD_BYTES = 4, 200
"""Factors for estimating the memory needed to write a shared (multi-measurement) segment.

They are the number of copies of each series key, and the overhead per series in bytes.
"""
_MIN_SERIES_TO_MOVE = 64
"""The minimum number of series for a measurement to be moved from a shared segment to its own file to save memory.

With fewer series, the open file would use more memory than the move saves.
"""
_MIN_VALUES_TO_SAVE_KEYS = 4_096
"""The number of new values from which a measurement whose keys do not fit in memory always gets its own file."""
_MAX_CELLS_PER_VALUE, _CELLS_PER_BATCH_VALUE = 16, 4
"""Limits on the table cells, including nulls, per value of a measurement that compaction moves to its own files.

A measurement above the first remains in shared segments, and one above the second is moved in smaller batches.
"""


class Placement:
    """Chooses the kind of segment for the measurements of one shard. Arrays are indexed by measurement ID."""

    def __init__(self, state: ShardState) -> None:
        self._state = state

    def counts(self, files: Sequence[SharedSegment]) -> Int64s:
        """Return the number of values that each measurement has in ``files``."""
        numbers = self._state.catalog.fields
        counts = np.zeros(numbers.measurement_count, np.int64)
        for file in files:
            np.add.at(counts, numbers.measurements_of(file.fields), np.diff(file.bounds_of(file.fields))[:, 0])
        return counts

    def are_large(self, counts: Int64s) -> Bools:
        """Mark the measurements that belong in dedicated segments, but have ``counts`` values elsewhere."""
        state = self._state
        is_large: Bools = counts > state.directory.max_shared_values
        with state.lock:
            own = [one.series.entry.number_of_measurement for one in state.made.values() if one.segments]
        is_large[[number for number in own if number < len(counts)]] = True
        return is_large & (counts > 0)

    def have_too_many_keys(self, is_shared: Bools) -> Bools:
        """Mark the measurements to move to dedicated files so that a shared file's series keys fit in memory.

        Dedicated files store tags in columns and need no keys.
        """
        catalog, sizes = self._state.catalog, np.zeros(len(is_shared), np.int64)
        for number in np.flatnonzero(is_shared).tolist():
            entry = catalog.entry(catalog.fields.measurement_name(number))
            if len(entry) >= _MIN_SERIES_TO_MOVE:
                sizes[number] = len(entry) * (_KEY_COPIES * len(entry.newest_key()) + _KEY_OVERHEAD_BYTES)
        order = np.argsort(sizes, kind="stable")
        is_moved = np.zeros(len(sizes), np.bool_)
        # A flush has the same working memory as a compaction, which holds about four copies of its row groups.
        is_moved[order] = np.cumsum(sizes[order]) > 4 * self._state.settings.merge_memory_bytes
        return is_moved

    # --- flushes

    def dedicated_measurements(self, head: Head) -> tuple[list[str], bool]:
        """Return the measurements to flush to dedicated segments, and whether other large ones are left to compaction.

        A measurement with many values in ``head`` always gets a segment. One that is large only in the shard as a whole
        gets a segment if there are few such measurements. So does a single small measurement if no shared segment
        exists. Measurements with thousands of tag keys or sparse fields never do.
        """
        state = self._state
        max_values = state.directory.max_shared_values
        in_head, text_bytes = self._sizes(head)
        counts, is_held = in_head + self.counts(state.shared)[: len(in_head)], in_head > 0
        is_own = in_head > min(max_values, _MAX_SHARED_VALUES_PER_FLUSH)
        is_large = self.are_large(counts) & is_held
        is_metric = self._are_metrics(is_large)
        if np.count_nonzero(is_metric) > _MAX_METRIC_FILES_PER_FLUSH:
            is_own[is_metric] = in_head[is_metric] > max_values
        else:
            is_own |= is_metric
        if np.count_nonzero(is_large & ~is_metric & ~is_own) <= _MAX_DEDICATED_FILES_PER_FLUSH:
            is_own |= is_large & ~is_metric
        is_own |= text_bytes > _LONG_STRING_BYTES * np.maximum(in_head, _MAX_LONG_STRINGS)
        is_crowded = self.have_too_many_keys((counts > 0) & ~is_own) & is_held
        if np.count_nonzero(is_crowded) > _MAX_DEDICATED_FILES_PER_FLUSH:
            is_crowded &= in_head >= _MIN_VALUES_TO_SAVE_KEYS
        is_own |= is_crowded
        if np.count_nonzero(is_held & ~is_own) == 1 and not state.shared:
            only = int(np.argmax(is_held & ~is_own))
            is_own = is_held if self._outweighs_its_columns(only, int(in_head[only])) else is_own
        names = map(state.catalog.fields.measurement_name, np.flatnonzero(is_own).tolist())
        with state.lock:
            own = [name for name in names if not max_values or not self._is_sparse(head, name)]
        return own, bool((is_large & ~is_own).any())

    def _outweighs_its_columns(self, measurement: int, values: int) -> bool:
        """Return False if the many columns of a measurement's summaries would make a dedicated file much larger."""
        name = self._state.catalog.fields.measurement_name(measurement)
        columns = len(self._state.fields.of(name))
        return self._columns_per_field(name) == 1 or values >= MIN_VALUES_PER_SUMMARY_COLUMN * columns

    def _columns_per_field(self, name: str) -> float:
        """Return the factor by which downsampling summaries increase the number of a measurement's columns."""
        numbers = self._state.catalog.fields
        keys = list(self._state.fields.of(name)) if numbers.has_summaries else []
        return max(len(keys), 1) / max(sum(not is_summary_field(key) for key in keys), 1)

    def _are_metrics(self, is_marked: Bools) -> Bools:
        """Mark the Prometheus metrics among the marked measurements."""
        catalog, is_metric = self._state.catalog, is_marked.copy()
        names = map(catalog.fields.measurement_name, np.flatnonzero(is_marked).tolist())
        is_metric[is_marked] = [_METRIC_TAG in catalog.entry(name).newest_key() for name in names]
        return is_metric

    def can_merge(self, files: Sequence[SharedSegment]) -> bool:
        """Return whether the series keys of ``files`` fit in memory together, or are mostly the same in each file."""
        if len(files) < 2 or not self.have_too_many_keys(self.counts(files) > 0).any():
            return True
        columns = np.sort(np.concatenate([file.columns for file in files]))
        return bool(np.count_nonzero(np.diff(columns)) < 2 * max(len(file.columns) for file in files))

    def _sizes(self, head: Head) -> tuple[Int64s, Int64s]:
        """Return the number of values and the bytes of strings that each measurement has in ``head``."""
        state, numbers = self._state, self._state.catalog.fields
        with state.lock:
            parts = head.values.parts()
            values, text_bytes = np.zeros((2, numbers.measurement_count), np.int64)
            for name, table in head.dense.items():
                values[numbers.measurement(name)] = table.values
                text_bytes[numbers.measurement(name)] = table.text_bytes
        for part in parts:
            measurements = numbers.measurements_of(part.fields)
            values += np.bincount(measurements, minlength=len(values))
            if len(part.texts):
                np.add.at(text_bytes, measurements, part.string_lengths())
        return values, text_bytes

    def _is_sparse(self, head: Head, name: str) -> bool:
        series = self._state.measurement(name).series
        tables = head.tables(name, series)
        rows, values = sum(table.rows for table in tables), sum(table.values for table in tables)
        fields = len(self._state.fields.of(name))
        has_short_columns = fields > _MAX_DEDICATED_FILE_COLUMNS and rows < _MIN_ROWS_FOR_WIDE_FILE
        return has_short_columns or len(series.tags) > _MAX_DEDICATED_FILE_COLUMNS or is_sparse(rows, fields, values)

    # --- compactions

    def separable(self, is_marked: Bools, files: Sequence[SharedSegment]) -> Iterator[str]:
        """Yield the marked measurements whose rows in ``files`` are neither too wide nor too sparse for a table."""
        state = self._state
        for name in map(state.catalog.fields.measurement_name, np.flatnonzero(is_marked).tolist()):
            # The columns of summaries are empty in the raw rows between them, but take almost no space there.
            if self._cells_per_value(name, files) > _MAX_CELLS_PER_VALUE * self._columns_per_field(name):
                continue
            fields = np.array(state.catalog.fields.of(name), np.int64)
            series = series_of(np.concatenate([file.columns[_places(file, fields)] for file in files]))
            if len(set(state.catalog.entry(name).tag_keys(np.unique(series)))) <= _MAX_DEDICATED_FILE_COLUMNS:
                yield name

    def batch_values(self, name: str, files: Sequence[SharedSegment]) -> int:
        """Return the number of a measurement's values in ``files`` that fit in memory as a table."""
        excess = max(1, self._cells_per_value(name, files) // _CELLS_PER_BATCH_VALUE)
        return max(1, self._state.settings.portion_values // excess)

    def _cells_per_value(self, name: str, files: Sequence[SharedSegment]) -> int:
        """Estimate the cells per value of a table that holds a measurement's rows in ``files``."""
        fields = self._state.catalog.fields.of(name)
        if len(fields) <= _CELLS_PER_BATCH_VALUE:
            return len(fields)
        rows = values = 0
        held: set[int] = set()
        for file in files:
            places = _places(file, np.array(fields, np.int64))
            # Fields that are written together have the same statistics.
            runs = np.stack([*(array[places] for array in file.bounds), series_of(file.columns[places])], axis=1)
            rows += int(np.unique(runs, axis=0)[:, 0].sum())
            values += int(runs[:, 0].sum())
            held.update(np.intersect1d(file.fields, fields).tolist())
        if len(held) > _MAX_DEDICATED_FILE_COLUMNS and rows < _MIN_ROWS_FOR_WIDE_FILE:
            return len(held)  # the metadata of such short columns outweighs their values
        return rows * len(held) // values if is_sparse(rows, len(held), values) else 1

    def has_few_series(self, name: str) -> bool:
        """Return whether a measurement, whose series must be indexed, has few enough to move to a shared segment."""
        return self._state.measurement(name).series.count < _MIN_SERIES_TO_MOVE

    def small_files(self) -> tuple[list[str], int]:
        """Return a batch of small measurements that have dedicated files, and an upper bound on their value count."""
        state, names, total = self._state, [], 0
        max_values = min(_MAX_SHARED_VALUES_PER_FLUSH, state.directory.max_shared_values)
        limit = state.settings.portion_values
        with state.lock:
            for name, one in state.made.items():
                if one.series.count >= _MIN_SERIES_TO_MOVE:
                    continue
                values = sum(segment.rows * len(segment.fields) for segment in one.segments)
                has_long_strings = sum(segment.memory_bytes for segment in one.segments) > _LONG_STRING_BYTES * values
                if 0 < values <= max_values and not has_long_strings and total + values <= limit:
                    names.append(name)
                    total += values
        return names, total


def _places(file: SharedSegment, fields: Int64s) -> slice:
    """Return the range of a file's (field, series) pairs that belong to the measurement with the given fields."""
    return slice(*file.starts.searchsorted(file.span_of(fields)).tolist())

"""Reads and writes shared segments, which store the values of many small measurements of a shard."""

from __future__ import annotations

import contextlib
import itertools
import os
import zlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, TypeVar

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq

from dsdbd.errors import CorruptData
from dsdbd.model.columns import ARROW_TYPES, Bools, Column, Int64s
from dsdbd.model.field_type import TYPES, FieldType
from dsdbd.model.words import column_of
from dsdbd.storage.blocks.file_columns import FileColumns
from dsdbd.storage.blocks.row_ranges import expand
from dsdbd.storage.blocks.rows import Rows
from dsdbd.storage.blocks.value_table import ValueTable, concat_values, fields_of, series_of, type_codes
from dsdbd.storage.nonblocking import check_may_read
from dsdbd.storage.segment.column_cache import CachedColumn, ColumnCache, next_file_id
from dsdbd.storage.segment.columns import open_reader
from dsdbd.storage.segment.corruption import READ_ERRORS, raise_read_error
from dsdbd.storage.segment.encodings import (
    NUMERIC_BATCH_ROWS,
    choose_encoding,
    time_and_version_encodings,
    writer_options,
)
from dsdbd.storage.segment.format import NANOS, TIME, VERSION, RunTableLocation, encode_footer
from dsdbd.storage.segment.shared_format import (
    SHARED_FORMAT,
    SHARED_KEY,
    ColumnBounds,
    ColumnNames,
    ColumnTable,
    SharedFooter,
    decode_shared_footer,
    encode_columns,
    find_shared_footer,
)
from dsdbd.system.disk import durable_files

GROUP_ROWS, _GROUP_COLUMNS = 65_536, 4_096
"""The maximum number of rows and of (field, series) pairs per row group.

Reading a single measurement decodes at least one whole row group, and possibly its series keys.
"""
_MIN_GROUPS_TO_KEEP_OPEN = 8
"""The number of row groups from which a file's reader is reused, because its footer is slow to parse."""
_TAIL_READ_BYTES = 65_536
"""Bytes read from the end of a shared segment when it is opened, usually enough for its field and series list."""
_DICTIONARY_STRING = pa.dictionary(pa.int32(), pa.string())
_SCHEMA = pa.schema(
    [
        pa.field("measurement", _DICTIONARY_STRING, nullable=False),
        pa.field("series", _DICTIONARY_STRING, nullable=False),
        pa.field("field", _DICTIONARY_STRING, nullable=False),
        pa.field(TIME, pa.timestamp("us", tz="UTC"), nullable=False),
        pa.field(NANOS, pa.int32(), nullable=False),
        *(pa.field(kind.value, ARROW_TYPES[kind]) for kind in TYPES),
        pa.field(VERSION, pa.int64(), nullable=False),
    ]
)
_STRING_COLUMNS = ["measurement", "series", "field", FieldType.STRING.value]
_CACHED_ARRAY_NAMES = (TIME, VERSION, "words", "texts")
"""The names under which the arrays of a ``ValueTable`` are stored in the column cache."""
_T = TypeVar("_T")


def write_shared_segment(path: Path, portions: Iterable[ValueTable], name: Callable[[Int64s], ColumnNames]) -> Int64s:
    """Write a shared segment from batches in file order, holding only one batch in memory at a time.

    ``name`` returns the names for column IDs in file order. Returns the file's column IDs once the file is durable. If
    an OSError occurs or ``portions`` raises, the exception propagates and no file is left behind.
    """
    columns, bounds, count = [np.empty(0, np.int64)], [ColumnBounds(*np.empty((4, 0), np.int64))], 0
    with durable_files.replacing(path) as temporary, pa.OSFile(str(temporary), "wb") as sink:
        remaining = filter(len, portions)
        values = next(remaining, ValueTable.empty())
        with pq.ParquetWriter(sink, _SCHEMA, **_options(values)) as writer:
            while len(values):
                starts = values.starts()
                columns.append(values.column[starts])
                names = name(columns[-1])
                bounds.append(_write_portion(writer, names, values, starts))
                count += len(values)
                values = next(remaining, ValueTable.empty())
            # Parquet readers follow the offsets in the footer, so they ignore data between the pages and the footer.
            all_bounds = ColumnBounds(*map(np.concatenate, zip(*bounds, strict=True)))
            all_columns = np.concatenate(columns)
            encoded = encode_columns(names if len(columns) == 2 else name(all_columns), all_bounds)
            at = RunTableLocation(sink.tell(), len(encoded), zlib.crc32(encoded))
            sink.write(encoded)
            writer.add_key_value_metadata({SHARED_KEY: encode_footer(SharedFooter(SHARED_FORMAT, count, at))})
    return all_columns


def _options(values: ValueTable) -> dict[str, Any]:
    """Return the Parquet options for a file that starts with ``values``. They apply to all row groups."""
    encodings = time_and_version_encodings(values.time_ns, values.version)
    starts = values.starts()
    kinds, counts = type_codes(fields_of(values.column[starts])), np.diff(starts, append=len(values))
    for kind, dtype in ((FieldType.FLOAT, np.float64), (FieldType.INTEGER, np.int64)):
        mine = kinds == TYPES.index(kind)
        words = values.words if mine.all() else values.words[expand(starts[mine], (starts + counts)[mine])]
        encodings[kind.value] = choose_encoding(words.view(dtype))
    # Statistics for series and fields are slow to compute, and those for measurements exclude the same row groups.
    statistics = [name for name in _SCHEMA.names if name not in ("series", "field")]
    return writer_options(encodings, _STRING_COLUMNS) | {
        "write_statistics": statistics,
        "write_batch_size": NUMERIC_BATCH_ROWS,
    }


def _write_portion(writer: Any, names: ColumnNames, values: ValueTable, starts: Int64s) -> ColumnBounds:
    """Write a batch of values as row groups, and return the statistics of each (field, series) pair in the batch.

    ``starts`` holds the index of each pair's first value.
    """
    stops = np.append(starts[1:], len(values))
    for start, stop in _group_bounds(starts, len(values)):
        first, last = _columns_between(starts, start, stop)
        counts = np.minimum(stops[first:last], stop) - np.maximum(starts[first:last], start)
        writer.write_table(_row_group(names, np.arange(first, last), counts, values.slice(start, stop)), GROUP_ROWS)
    newest = np.maximum.reduceat(values.version, starts)
    return ColumnBounds(stops - starts, values.time_ns[starts], values.time_ns[stops - 1], newest)


def _group_bounds(starts: Int64s, count: int) -> Iterator[tuple[int, int]]:
    """Yield the row range of each row group for ``count`` values whose (field, series) pairs begin at ``starts``."""
    start = 0
    while start < count:
        end_column = int(starts.searchsorted(start, "right")) - 1 + _GROUP_COLUMNS
        stop = min(start + GROUP_ROWS, int(starts[end_column]) if end_column < len(starts) else count)
        yield start, stop
        start = stop


def _columns_between(starts: Int64s, start: int, stop: int) -> tuple[int, int]:
    """Return the half-open index range of the (field, series) pairs that have values in rows ``start`` to ``stop``."""
    return int(starts.searchsorted(start, "right")) - 1, int(starts.searchsorted(stop))


def _row_group(names: ColumnNames, places: Int64s, counts: Int64s, values: ValueTable) -> Any:
    """Build the Arrow table for one row group of a shared segment.

    ``places`` holds the indexes of the (field, series) pairs in the row group, and ``counts`` the number of values of
    each pair.
    """
    fields, series = names.column_field[places], names.column_series[places]
    kinds, micros = names.field_type[fields], values.time_ns // 1000
    columns = [
        _dictionary_array(names.measurements, names.field_measurement[fields], counts),
        _dictionary_array(names.series, series, counts),
        _dictionary_array(names.fields, fields, counts, may_repeat=True),
        pa.array(micros).view(_SCHEMA.field(TIME).type),
        pa.array((values.time_ns - micros * 1000).astype(np.int32)),
        *(_of_type(values, kind, kinds == code, counts) for code, kind in enumerate(TYPES)),
        pa.array(values.version),
    ]
    return pa.Table.from_arrays(columns, schema=_SCHEMA)


def _dictionary_array(names: Sequence[str | bytes], places: Int64s, counts: Int64s, *, may_repeat: bool = False) -> Any:
    steps = np.diff(places)
    if not (steps >> 1).any():  # the names are consecutive, which is usual
        used, codes = names[int(places[0]) : int(places[-1]) + 1], places - places[0]
    else:
        distinct, codes = np.unique(places, return_inverse=True)
        used = [names[place] for place in distinct.tolist()]
    texts = pa.array(used, pa.binary())
    if may_repeat:
        # With a duplicate in the dictionary, the Parquet writer would store a string for each row.
        encoded = texts.dictionary_encode()
        texts, codes = encoded.dictionary, encoded.indices.to_numpy()[codes]
    return pa.DictionaryArray.from_arrays(
        pa.array(codes.astype(np.int32).repeat(counts)), texts.cast(pa.string()), safe=False
    )


def _of_type(values: ValueTable, kind: FieldType, mine: Bools, counts: Int64s) -> Any:
    """Return an Arrow array of the values of the (field, series) pairs marked in ``mine``, with nulls elsewhere."""
    if not mine.any():
        return pa.nulls(len(values), ARROW_TYPES[kind])
    others = None if mine.all() else np.repeat(~mine, counts)
    if kind is FieldType.STRING:
        return values.texts.take(pa.array(values.words, mask=others))
    words = values.words.view(np.float64) if kind is FieldType.FLOAT else values.words
    return pa.array(words.astype(np.bool_) if kind is FieldType.BOOLEAN else words, ARROW_TYPES[kind], mask=others)


class SharedSegment:
    """An open shared segment: a Parquet file with the values of many small measurements of a shard.

    A column is the values of one field of one series. ``number_columns`` must be called before any values are read.
    Every method may raise CorruptFile or OSError.

    Attributes:
        low: The first file number that the segment covers.
        high: The last file number that the segment covers.
        values: The number of values in the file.
        columns: The column IDs, encoded as in ``ValueTable``.
        bounds: The size, time range and highest version of each column.
        pins: The number of transfers that are copying the file. Guarded by the shard's lock.
        obsolete: Whether to delete the file once it is unpinned. Guarded by the shard's lock.
        modified_s: The file's modification time in Unix seconds.
    """

    def __init__(self, path: Path, low: int, high: int, cache: ColumnCache | None = None) -> None:
        """Open the file and read its list of fields and series.

        The Parquet footer, which is slower to parse, is read later by ``group_starts``.
        """
        self.path = path
        self.low = low
        self.high = high
        self.pins = 0
        self.obsolete = False
        self.columns: Int64s = np.empty(0, np.int64)
        self._cache = ColumnCache(0, 1) if cache is None else cache
        self._is_closed = False
        self._id = next_file_id()
        self._table: ColumnTable | None = None
        self._group_starts: Int64s | None = None
        self._reading(self._open)

    def _reading(self, work: Callable[[], _T]) -> _T:
        try:
            return work()
        except READ_ERRORS as error:
            raise_read_error(error, "shared segment", self.path)

    def _open(self) -> None:
        with self.path.open("rb", buffering=0) as file:
            stat = os.fstat(file.fileno())
            end_at = max(0, stat.st_size - _TAIL_READ_BYTES)
            end = os.pread(file.fileno(), _TAIL_READ_BYTES, end_at)
            encoded_footer = find_shared_footer(end)
            if encoded_footer is None:
                encoded_footer = pq.read_metadata(self.path).metadata[SHARED_KEY]
            footer = decode_shared_footer(encoded_footer)
            at = footer.measurements
            if at.offset >= end_at:
                encoded = end[at.offset - end_at :][: at.size_bytes]
            else:
                encoded = os.pread(file.fileno(), at.size_bytes, at.offset)
        if zlib.crc32(encoded) != at.crc32:
            raise CorruptData("checksum mismatch in the column table")
        self._table = ColumnTable(encoded)
        self.values = footer.values
        self.bounds = self._table.bounds
        self.starts: Int64s = np.append(0, np.cumsum(self.bounds.lengths))
        if int(self.starts[-1]) != self.values or (self.bounds.lengths < 1).any():
            raise CorruptData("the column table does not match the value count in the footer")
        self.size_bytes, self.modified_s = stat.st_size, stat.st_mtime

    def group_starts(self) -> Int64s:
        """Return the first row of each row group, followed by the row count. The first call validates the footer."""
        if self._group_starts is None:
            check_may_read()
            self._group_starts = self._reading(self._read_group_starts)
        return self._group_starts

    def _read_group_starts(self) -> Int64s:
        about = pq.read_metadata(self.path)
        starts: Int64s = np.cumsum([0, *(about.row_group(at).num_rows for at in range(about.num_row_groups))])
        if int(starts[-1]) != self.values:
            raise CorruptData("corrupt footer: the row group sizes do not add up to the value count")
        return starts

    def close(self) -> None:
        """Evict the segment's columns from the cache."""
        self._is_closed = True
        self._cache.drop(self._id)

    # --- columns

    def number_columns(self, number: Callable[[ColumnTable], FileColumns]) -> None:
        """Convert the file's field and series names to IDs by calling ``number``, and discard the names."""
        if self._table is not None:
            table = self._table
            self._file_columns = self._reading(lambda: number(table))
            self.columns, self.fields = self._file_columns.numbers, self._file_columns.fields
            self._table = None

    def read_names(self, read: Callable[[ColumnTable], _T]) -> _T:
        """Call ``read`` with the file's field and series names. ``number_columns`` must not have been called."""
        table = self._table
        assert table is not None, "the names are discarded when they are converted to IDs"
        return self._reading(lambda: read(table))

    def columns_of(self, field: int) -> slice | None:
        """Return the index range of a field's columns (one per series), or None if the file lacks the field."""
        at = int(self.fields.searchsorted(field))
        if at == len(self.fields) or int(self.fields[at]) != field:
            return None
        return slice(int(self._file_columns.starts[at]), int(self._file_columns.stops[at]))

    def times_of(self, columns: slice) -> tuple[int, int]:
        """Return the minimum and maximum timestamp of a non-empty range of the file's (field, series) columns."""
        first, last = self.bounds.first_ns, self.bounds.last_ns
        if columns.stop - columns.start == 1:
            return int(first[columns.start]), int(last[columns.start])
        return int(first[columns].min()), int(last[columns].max())

    def bounds_of(self, fields: Int64s) -> Int64s:
        """Return the half-open row range of each field as int64[n, 2], with (0, 0) for an absent field."""
        found: Int64s = np.zeros((len(fields), 2), np.int64)
        if len(self.fields):
            at = np.minimum(self.fields.searchsorted(fields), len(self.fields) - 1)
            is_present = self.fields[at] == fields
            at = at[is_present]
            found[is_present] = self.starts[
                np.stack([self._file_columns.starts[at], self._file_columns.stops[at]], axis=1)
            ]
        return found

    def span_of(self, fields: Int64s) -> tuple[int, int]:
        """Return the smallest half-open row range that includes the given fields, or (0, 0) if all are absent."""
        bounds = [
            (self.starts.item(at.start), self.starts.item(at.stop))
            for field in fields.tolist()
            if (at := self.columns_of(field))
        ]
        return (min(bounds)[0], max(bounds)[1]) if bounds else (0, 0)

    @property
    def group_values(self) -> int:
        """The approximate number of values in a row group, which is known without reading the footer."""
        return min(self.values, GROUP_ROWS)

    # --- values

    def read(self, start: int = 0, stop: int | None = None, *, keep: bool = True) -> ValueTable:
        """Read values ``start`` to ``stop`` (all by default) in file order, caching them if ``keep`` is True."""
        stop = self.values if stop is None else stop
        if start >= stop:
            return ValueTable.empty()
        group_starts = self.group_starts()
        first, last = _columns_between(group_starts, start, stop)
        parts = []
        for group, (times, versions, words, texts) in zip(
            range(first, last), self._groups(first, last, keep=keep), strict=True
        ):
            low = int(group_starts[group])
            range_start, end = max(start, low), min(stop, int(group_starts[group + 1]))
            arrays = [array[range_start - low : end - low] for array in (times, versions, words)]
            if 2 * (end - range_start) < len(times):
                # Make a copy: a view would keep a whole row group in memory for every shard in the query.
                arrays = [array.copy() for array in arrays]
            parts.append(ValueTable(self._column_of(range_start, end), arrays[0], arrays[1], arrays[2], texts))
        return concat_values(parts)

    def read_columns(self, first: int, end: int, key: str, kind: FieldType) -> Rows:
        """Read and cache a non-empty range of the columns of one field, given the field's key and type."""
        start, stop, group_starts = self.starts.item(first), self.starts.item(end), self.group_starts()
        group = int(group_starts.searchsorted(start, "right")) - 1
        if stop > group_starts.item(group + 1):
            return self.read(start, stop).rows(key)
        cached = [one.column.values for name in _CACHED_ARRAY_NAMES if (one := self._cache.find(self._id, name, group))]
        if len(cached) < len(_CACHED_ARRAY_NAMES):
            return self.read(start, stop).rows(key)
        times, versions, words, texts = cached
        rows = slice(start - group_starts.item(group), stop - group_starts.item(group))
        series = series_of(self.columns[first:end]).repeat(self.bounds.lengths[first:end])
        return Rows(
            series, times[rows].copy(), versions[rows].copy(), {key: column_of(kind, words[rows].copy(), texts)}
        )

    def read_fields(self, fields: Int64s) -> ValueTable:
        """Return the values of fields that are close to each other in the file, without caching them."""
        bounds = self.bounds_of(fields)
        bounds = bounds[bounds[:, 1] > bounds[:, 0]]
        if not len(bounds):
            return ValueTable.empty()
        low, high = int(bounds[:, 0].min()), int(bounds[:, 1].max())
        found = self.read(low, high, keep=False)
        is_all = int((bounds[:, 1] - bounds[:, 0]).sum()) == high - low
        return found if is_all else found.take(expand(*(bounds - low).T))

    def read_groups(self, *, keep: bool) -> Iterator[ValueTable]:
        """Yield the values of each row group, caching them if ``keep`` is True."""
        for start, stop in itertools.pairwise(self.group_starts().tolist()):
            yield self.read(start, stop, keep=keep)

    def _column_of(self, start: int, stop: int) -> Int64s:
        """Return the packed (field, series) ID of each value in a row range."""
        first, last = _columns_between(self.starts, start, stop)
        counts = np.minimum(self.starts[first + 1 : last + 1], stop) - np.maximum(self.starts[first:last], start)
        return np.repeat(self.columns[first:last], counts)

    def _groups(self, first: int, last: int, *, keep: bool) -> Iterator[Sequence[Any]]:
        """Yield the timestamp, version, value and string arrays for each row group from ``first`` to ``last``."""
        wanted = list(range(first, last))
        cached = [self._cache.get(self._id, name, wanted) for name in _CACHED_ARRAY_NAMES]
        missing = [group for group in wanted if any(group not in found for found in cached)]
        read = {}
        if missing:
            check_may_read()
            read = dict(zip(missing, self._reading(lambda: self._read_groups(missing)), strict=True))
        for group, columns in read.items() if keep else ():
            for name, column in zip(_CACHED_ARRAY_NAMES, columns, strict=True):
                self._cache.put(CachedColumn(self._id, name, group, group + 1, column))
        for group in wanted:
            columns = read[group] if group in read else [found[group].column for found in cached]
            yield [column.values for column in columns]

    def _read_groups(self, groups: Sequence[int]) -> list[list[Column]]:
        reader = open_reader(self.path, self._cache, self._id)
        with contextlib.ExitStack() as closing:
            closing.callback(reader.close)
            found = [self._read_group(reader, group) for group in groups]
            if len(self.group_starts()) > _MIN_GROUPS_TO_KEEP_OPEN:
                closing.pop_all()
                self._cache.files.put_back(self._id, reader)
                if self._is_closed:  # an idle reader would keep the disk space of a deleted file in use
                    self._cache.files.drop(self._id)
        return found

    def _read_group(self, reader: Any, group: int) -> list[Column]:
        start, stop = self.group_starts()[group : group + 2].tolist()
        kinds = type_codes(fields_of(self.columns[slice(*_columns_between(self.starts, start, stop))]))
        held = [(code, TYPES[code]) for code in np.flatnonzero(np.bincount(kinds)).tolist()]
        if len(held) > 1:
            kinds = type_codes(fields_of(self._column_of(start, stop)))
        names = [TIME, NANOS, VERSION, *(kind.value for _, kind in held)]
        table = reader.read_row_group(group, names, use_threads=False)
        if len(table) != stop - start:
            raise CorruptData("the row count of a row group does not match the footer")
        times: Int64s = table.column(TIME).to_numpy().view(np.int64) * 1000
        if (nanos := table.column(NANOS).to_numpy()).any():
            times += nanos
        words: Int64s = np.zeros(len(table), np.int64)
        texts: Any = pa.array([], pa.string())
        for code, kind in held:
            column = table.column(kind.value).combine_chunks()
            mine = slice(None) if len(held) == 1 else kinds == code
            if kind is FieldType.STRING:
                encoded = column.dictionary_encode()
                words[mine] = encoded.indices.fill_null(0).to_numpy()[mine]
                texts = encoded.dictionary
                continue
            values = Column.from_arrow(column).values[mine]
            words[mine] = values.view(np.int64) if kind is FieldType.FLOAT else values
        numbers = (times, table.column(VERSION).to_numpy(), words)
        return [*(Column(FieldType.INTEGER, one) for one in numbers), Column(FieldType.STRING, texts)]

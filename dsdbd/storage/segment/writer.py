"""Writes a segment file from sorted rows, one row group at a time."""

from __future__ import annotations

import zlib
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import numpy as np
import numpy.typing as npt
import pyarrow as pa
import pyarrow.parquet as pq

from dsdbd.model.columns import ARROW_TYPES, Column, Int64s, non_empty_columns
from dsdbd.model.field_type import FieldType
from dsdbd.model.scan import SeriesSet, TagColumn
from dsdbd.model.string_dictionary import StringDictionary
from dsdbd.storage.blocks.rows import Rows, concat_rows, series_starts
from dsdbd.storage.blocks.tag_filter import used_values
from dsdbd.storage.segment.encodings import (
    NUMERIC_BATCH_ROWS,
    choose_encoding,
    time_and_version_encodings,
    writer_options,
)
from dsdbd.storage.segment.format import (
    DEFAULT_LAYOUT,
    FIRST_FORMAT,
    METADATA_KEY,
    NANOS,
    TIME,
    VERSION,
    RunTableLocation,
    SegmentFooter,
    SegmentLayout,
    column_names,
    encode_footer,
    encode_runs,
    group_end,
)
from dsdbd.system.disk import durable_files

_TIME_TYPE = pa.timestamp("us", tz="UTC")
_FIRST_TIME_TYPE = pa.timestamp("ns", tz="UTC")
_TAG_TYPE = pa.dictionary(pa.int32(), pa.string())
_MAX_LISTED_TAG_VALUES = 128


def write_segment(path: Path, series: SeriesSet, rows: Rows, layout: SegmentLayout = DEFAULT_LAYOUT) -> Int64s:
    """Write a non-empty batch of sorted rows as a segment, and return the indexes of the series it contains.

    ``series`` must be in key order. ``rows.series`` and the result contain positions in ``series``. The file is durable
    on return. If OSError is raised, no file is left behind.
    """
    nullable = {key for key, column in rows.fields.items() if column.valid is not None}
    types = {key: column.type for key, column in rows.fields.items()}
    with (
        durable_files.replacing(path) as temporary,
        SegmentWriter(temporary, series, types, nullable, layout) as writer,
    ):
        writer.append(rows)
        return writer.finish()


def unthrottled(size_bytes: int) -> None:
    """Do nothing. This is the throttle callback for writing at full speed."""


class SegmentWriter:
    """Streams rows into a segment file, buffering only the current row group.

    Call ``finish`` to complete the file; leaving the ``with`` block only closes it. ``rows`` counts the rows appended
    so far. Every method may raise OSError.

    Args:
        series: The series of the file, in key order.
        types: The fields of the file and their types.
        nullable: The fields that may be null in some rows.
        thorough: Whether to choose encodings from larger samples, and to write statistics for tags and fields.
        rest: Called with the decoded size of each row group; may sleep to limit the write rate.
    """

    def __init__(
        self,
        path: Path,
        series: SeriesSet,
        types: Mapping[str, FieldType],
        nullable: set[str],
        layout: SegmentLayout = DEFAULT_LAYOUT,
        *,
        thorough: bool = False,
        rest: Callable[[int], None] = unthrottled,
    ) -> None:
        self.rows = 0
        self._format = layout.file_format
        self._group_bytes = layout.row_group_bytes
        self._nanos = False
        self._measurement = series.measurement
        self._types = {key: types[key] for key in sorted(types)}
        self._thorough = thorough
        self._rest = rest
        self._tags = {key: _TagDictionary(tag) for key, tag in sorted(series.tags.items()) if (tag.codes >= 0).any()}
        self._tag_columns, self._field_columns = column_names(
            list(self._tags), list(self._types), layout.measurement_fields
        )
        self._schema = self._make_schema(nullable)
        self._sink = pa.OSFile(str(path), "wb")
        self._writer: Any = None
        self._pending: Rows | None = None
        self._runs: list[tuple[Int64s, Int64s, Int64s, Int64s]] = []
        self._groups: list[tuple[int, int, int]] = []
        self._without_values = set(nullable)
        self._unique = True
        self._last: tuple[int, int] | None = None

    def __enter__(self) -> SegmentWriter:
        return self

    def __exit__(self, *_: object) -> None:
        if self._writer is not None:
            self._writer.close()
        self._sink.close()

    def _make_schema(self, nullable: set[str]) -> Any:
        def column(name: str, arrow_type: Any, role: str, key: str, *, missing: bool) -> Any:
            return pa.field(name, arrow_type, nullable=missing, metadata={"dsdb.role": role, "dsdb.key": key})

        whole = self._format == FIRST_FORMAT
        return pa.schema(
            [
                *(
                    column(name, _TAG_TYPE, "tag", key, missing=self._tags[key].is_partial)
                    for key, name in self._tag_columns.items()
                ),
                column(TIME, _FIRST_TIME_TYPE if whole else _TIME_TYPE, "time", "", missing=False),
                *(() if whole else (column(NANOS, pa.int32(), "nanoseconds", "", missing=False),)),
                *(
                    column(name, ARROW_TYPES[self._types[key]], "field", key, missing=key in nullable)
                    for key, name in self._field_columns.items()
                ),
                column(VERSION, pa.int64(), "version", "", missing=False),
            ]
        )

    # --- rows

    def append(self, rows: Rows) -> None:
        """Append rows that sort after all previous rows, and write any full row groups. Fields may be absent."""
        if not len(rows):
            return
        self.rows += len(rows)
        self._note_runs(rows)
        if self._without_values:
            self._without_values -= non_empty_columns(rows.fields).keys()
        self._pending = rows if self._pending is None else concat_rows([self._pending, rows], self._types)
        self._write_groups(final=False)

    def finish(self) -> Int64s:
        """Write the last row group, the list of series and the footer. At least one row must have been appended.

        Returns the position in ``series`` of each series that has rows in the file.
        """
        self._write_groups(final=True)
        assert self._writer is not None, "a segment must have rows"
        series, tag_keys, runs = self._encode_runs()
        # Parquet readers follow the offsets in the footer, so they ignore data between the pages and the footer.
        at = RunTableLocation(self._sink.tell(), len(runs), zlib.crc32(runs))
        self._sink.write(runs)
        columns = [
            (column.name, column.metadata[b"dsdb.role"].decode(), column.metadata[b"dsdb.key"].decode())
            for column in self._schema
        ]
        # The schema was fixed before deleted rows were filtered out. The footer lists only columns that have values.
        empty = {("field", key) for key in self._without_values} | {
            ("tag", key) for key in self._tags.keys() - tag_keys
        }
        columns = [column for column in columns if column[1:] not in empty]
        footer = SegmentFooter(self._format, self._measurement, columns, self._groups, self._unique, at, self._nanos)
        self._writer.add_key_value_metadata({METADATA_KEY: encode_footer(footer)})
        self._writer.close()
        return series

    def _note_runs(self, rows: Rows) -> None:
        starts = series_starts(rows.series)
        ends = np.append(starts[1:], len(rows)) - 1
        self._runs.append((rows.series[starts], ends - starts + 1, rows.time_ns[starts], rows.time_ns[ends]))
        first = int(rows.series[0]), int(rows.time_ns[0])
        same = (rows.time_ns[1:] == rows.time_ns[:-1]) & (rows.series[1:] == rows.series[:-1])
        self._unique = self._unique and self._last != first and not bool(same.any())
        self._last = int(rows.series[-1]), int(rows.time_ns[-1])

    def _encode_runs(self) -> tuple[Int64s, list[str], bytes]:
        """Return the series that have rows in the file, their tag keys, and the encoded series list (run table)."""
        series, lengths, first_ns, last_ns = (np.concatenate(parts) for parts in zip(*self._runs, strict=True))
        # A series that spans several appended batches forms a single run.
        starts = series_starts(series)
        ends = np.append(starts[1:], len(series)) - 1
        tags = {key: texts.array(series[starts], large=True) for key, texts in self._tags.items()}
        tags = {key: values for key, values in tags.items() if values.null_count < len(values)}
        encoded = encode_runs(np.add.reduceat(lengths, starts), first_ns[starts], last_ns[ends], tags)
        return series[starts], list(tags), encoded

    # --- row groups

    def _write_groups(self, *, final: bool) -> None:
        rows = self._pending
        if rows is None:
            return
        starts = series_starts(rows.series)
        at = 0
        while at < len(rows):
            full_end = group_end(starts, at, len(rows), final=final)
            end = self._bounded_by_bytes(rows, at, len(rows) if full_end is None else full_end)
            if full_end is None and end == len(rows):
                break
            if self._writer is None:
                self._writer = pq.ParquetWriter(self._sink, self._schema, **self._options(rows))
            self._write_group(rows.slice(at, end))
            at = end
        self._pending = rows.slice(at, len(rows)) if at < len(rows) else None

    def _bounded_by_bytes(self, rows: Rows, at: int, end: int) -> int:
        """Return ``end``, reduced if necessary to keep a row group of wide rows within the byte limit."""
        end = min(end, at + max(1, self._group_bytes // (8 * (len(self._types) + 2))))
        texts = [column.values for column in rows.fields.values() if column.type is FieldType.STRING]
        while end - at > 1 and sum(values.slice(at, end - at).nbytes for values in texts) > self._group_bytes:
            end = at + (end - at) // 2
        return end

    def _write_group(self, rows: Rows) -> None:
        starts = series_starts(rows.series)
        lengths = np.diff(np.append(starts, len(rows)))
        series = rows.series[starts]
        arrays = [texts.column(series, lengths, len(rows)) for texts in self._tags.values()]
        arrays += self._time_arrays(rows.time_ns)
        first_value = len(arrays)
        for key, field_type in self._types.items():
            column = rows.fields.get(key)
            arrays.append((Column.missing(field_type, len(rows)) if column is None else column).to_arrow())
        arrays.append(pa.array(rows.version))
        table = pa.Table.from_arrays(arrays, schema=self._schema)
        self._writer.write_table(table, row_group_size=len(rows))
        size_bytes = rows.time_ns.nbytes + sum(array.nbytes for array in arrays[first_value:])
        self._groups.append((int(rows.time_ns.min()), int(rows.time_ns.max()), size_bytes))
        self._rest(size_bytes)

    def _time_arrays(self, time_ns: Int64s) -> list[Any]:
        """Return the Parquet timestamp columns for a row group.

        The oldest file format stores nanoseconds. Later formats store microseconds plus a remainder.
        """
        if self._format == FIRST_FORMAT:
            return [_wrapped(_flat(time_ns), _FIRST_TIME_TYPE)]
        micros = time_ns // 1000
        rest = (time_ns - micros * 1000).astype(np.int32)
        self._nanos = self._nanos or bool(rest.any())
        return [_wrapped(micros, _TIME_TYPE), pa.array(rest)]

    def _options(self, rows: Rows) -> dict[str, Any]:
        """Return the Parquet options for a file that starts with ``rows``. They apply to all row groups."""
        encodings = time_and_version_encodings(rows.time_ns, rows.version)
        strings = list(self._tag_columns.values())
        for key, name in self._field_columns.items():
            if self._types[key] is FieldType.STRING:
                strings.append(name)
            elif self._types[key] is not FieldType.BOOLEAN:
                column = rows.fields[key] if key in rows.fields else Column.missing(self._types[key], 0)
                values = column.values if column.valid is None else column.values[column.valid]
                encodings[name] = choose_encoding(values, thorough=self._thorough)
        options = writer_options(encodings, strings)
        if FieldType.STRING not in self._types.values():
            options["write_batch_size"] = NUMERIC_BATCH_ROWS
        # Min/max statistics for tags and fields help only external readers. They slow down a flush, and take a large
        # share of a file with few rows.
        return options | {"write_statistics": self._thorough or [TIME, VERSION]}


class _TagDictionary:
    """Dictionary-encoded values of one tag for the series of a segment, limited to the values in use.

    ``is_partial`` is True if any series lacks the tag.
    """

    def __init__(self, tag: TagColumn) -> None:
        self._codes, kept = used_values(tag.codes, len(tag.values))
        self.is_partial = bool((self._codes < 0).any())
        self._values = StringDictionary.of(tag.values).take(kept)
        self._few = self._values.to_pylist() if len(kept) <= _MAX_LISTED_TAG_VALUES else None
        self._constant: Any = ()

    def column(self, series: Int64s, lengths: Int64s, rows: int) -> Any:
        """Return the tag's column for a row group. All row groups share the array of a tag with only one value."""
        if self.is_partial or len(self._values) > 1:
            return self.array(series, lengths)
        if len(self._constant) < rows:
            texts = self.array(series[:1]).dictionary
            self._constant = pa.DictionaryArray.from_arrays(np.zeros(rows, np.int32), texts, safe=False)
        return self._constant.slice(0, rows)

    def array(self, series: Int64s, lengths: Int64s | None = None, *, large: bool = False) -> Any:
        """Return a dictionary array of the tag for the given series, each repeated ``lengths`` times.

        The dictionary contains only the values of those series.
        """
        places, kept = used_values(self._codes[series], len(self._values))
        if lengths is not None:
            places = np.repeat(places, lengths)
        indices = pa.array(places, mask=places < 0) if self.is_partial else _wrapped(places, pa.int32())
        if self._few is not None:
            # Building a short array is several times faster than calling Arrow's kernels.
            texts = pa.array([self._few[at] for at in kept.tolist()], pa.large_string() if large else pa.string())
        else:
            texts = self._values.take(pa.array(kept))
            texts = texts if large else texts.cast(pa.string())
        return pa.DictionaryArray.from_arrays(indices, texts, safe=False)


def _wrapped(values: npt.NDArray[Any], arrow_type: Any) -> Any:
    return pa.Array.from_buffers(arrow_type, len(values), [None, pa.py_buffer(values)])


def _flat(values: Int64s) -> Int64s:
    return np.ascontiguousarray(values, dtype=np.int64)

"""Reads one measurement from a shared segment, without decoding the file's list of all series."""

from __future__ import annotations

import errno
from bisect import bisect_left, bisect_right
from collections.abc import Container, Iterator
from itertools import accumulate
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq

from dsdbd.model.columns import Column, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.model.predicate import TagPredicate
from dsdbd.storage.blocks.rows import Rows, series_starts
from dsdbd.storage.blocks.tag_filter import may_match
from dsdbd.storage.index.series_index import SeriesIndex
from dsdbd.storage.manifest.contents import Part
from dsdbd.storage.manifest.listing import ListedFile
from dsdbd.storage.segment.corruption import READ_ERRORS, raise_read_error
from dsdbd.storage.segment.format import NANOS, TIME, VERSION

_MAX_KEPT_BYTES = 16 << 20


class _SharedFile:
    """An open shared segment, with the decoded columns of the row group that was read last."""

    def __init__(self, path: Path) -> None:
        self._reader = pq.ParquetFile(path, page_checksum_verification=True, pre_buffer=False)
        about = self._reader.metadata
        self.bounds = [0, *accumulate(about.row_group(at).num_rows for at in range(about.num_row_groups))]
        self.size_bytes = 0
        self._group = -1
        self._columns: dict[str, Any] = {}

    def column(self, group: int, name: str) -> Any:
        """Return a column of a row group as an Arrow array."""
        if group != self._group:
            self._group, self._columns, self.size_bytes = group, {}, 0
        if name not in self._columns:
            column = self._reader.read_row_group(group, [name], use_threads=False).column(0)
            if len(column) != self.bounds[group + 1] - self.bounds[group]:
                raise ValueError("the row count of a row group does not match the footer")
            self._columns[name] = column.chunk(0) if column.num_chunks == 1 else column.combine_chunks()
            self.size_bytes += column.nbytes
        return self._columns[name]


class SharedParts:
    """Reads shared segments for one query, which often reads several measurements from one row group."""

    def __init__(self) -> None:
        self._root: Path | None = None
        self._files: dict[ListedFile, _SharedFile] = {}

    def read(
        self, root: Path, part: Part, predicate: TagPredicate, fields: Container[str] | None, index: SeriesIndex
    ) -> Iterator[Rows]:
        """Yield single-field rows that include all matching series, and add their series to ``index``.

        If ``fields`` is given, the rows of other fields are omitted. Raises CorruptData or OSError.
        """
        path, start, stop = root / part.file.path, part.first_row, part.first_row + part.rows
        try:
            file = self._open(root, part.file)
            if stop > file.bounds[-1]:
                raise ValueError("the footer lists too few rows")
            for group in range(bisect_right(file.bounds, start) - 1, bisect_left(file.bounds, stop)):
                within = slice(max(start - file.bounds[group], 0), stop - file.bounds[group])
                rows, series = _select(file.column(group, "series")[within], predicate, index)
                if len(rows):
                    yield from _by_field(file, group, rows + within.start, series, part, fields)
        except MemoryError as error:
            raise OSError(errno.ENOMEM, "not enough memory to read the segment", str(path)) from error
        except READ_ERRORS as error:
            raise_read_error(error, "shared segment", path)

    def _open(self, root: Path, file: ListedFile) -> _SharedFile:
        if root != self._root or sum(one.size_bytes for one in self._files.values()) > _MAX_KEPT_BYTES:
            self._root, self._files = root, {}
        if file not in self._files:
            self._files[file] = _SharedFile(root / file.path)
        return self._files[file]


def _select(column: Any, predicate: TagPredicate, index: SeriesIndex) -> tuple[Int64s, Int64s]:
    """Return the positions in a column of series keys that may match, and the series ID at each position."""
    codes = column.indices.to_numpy()
    used = np.unique(codes[series_starts(codes)])
    keys = column.dictionary.take(used)
    chosen = may_match(predicate, keys)
    numbers = np.full(len(column.dictionary), -1, np.int64)
    numbers[used[chosen]] = index.numbers(keys.filter(chosen).cast(pa.binary()).to_pylist())
    rows = np.flatnonzero((numbers >= 0)[codes])
    return rows, numbers[codes[rows]]


def _by_field(
    file: _SharedFile, group: int, rows: Int64s, series: Int64s, part: Part, fields: Container[str] | None
) -> Iterator[Rows]:
    kinds: dict[str, list[FieldType]] = {}
    for key, kind in part.schema.fields:
        kinds.setdefault(key, []).append(kind)
    names = file.column(group, "field")
    codes = names.indices.to_numpy()[rows]
    starts = series_starts(codes).tolist()
    for start, stop in zip(starts, [*starts[1:], len(rows)], strict=True):
        key, at = names.dictionary[int(codes[start])].as_py(), rows[start:stop]
        for kind in kinds[key] if fields is None or key in fields else ():
            micros, nanos, versions = (file.column(group, name).to_numpy()[at] for name in (TIME, NANOS, VERSION))
            values = Column.from_arrow(file.column(group, kind.value).take(at))
            found = Rows(series[start:stop], micros.view(np.int64) * 1000 + nanos, versions, {key: values})
            if values.valid is None:
                yield found
            elif values.valid.any():
                yield found.take(np.flatnonzero(values.valid))

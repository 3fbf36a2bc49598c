"""Decodes the numeric columns of a Parquet file with the compiled decoder.

The decoder handles only what DSDB writes. For anything else, including a damaged file, it returns None and the caller
uses pyarrow, which therefore remains the only judge of corruption.
"""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa

from dsdbd.model.columns import Bools, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.storage.segment.format import ROW_GROUP_ROWS

try:
    from dsdbd.storage.segment.parquet import compiled

    IS_COMPILED = sys.byteorder == "little"
except ImportError:
    IS_COMPILED = False

_MAGIC = b"PAR1"
_BOOLEAN, _INT32, _INT64, _DOUBLE, _BYTE_ARRAY = 0, 1, 2, 5, 6
_FIELD_TYPES = {
    _BOOLEAN: FieldType.BOOLEAN,
    _INT64: FieldType.INTEGER,
    _DOUBLE: FieldType.FLOAT,
    _BYTE_ARRAY: FieldType.STRING,
}
_DTYPES = {_INT32: np.dtype(np.int32), _INT64: np.dtype(np.int64), _DOUBLE: np.dtype(np.float64)}
_MAX_VALUES_TOGETHER = 1 << 19
"""Columns are decoded together up to about this many values, which limits the size of the decompressed pages."""
_decompress = pa.Codec("zstd").decompress


class Outline(NamedTuple):
    """The footer of a file: DSDB's entry, the rows of each row group, and each field's type and nullability."""

    entry: bytes
    rows: list[int]
    columns: Mapping[str, tuple[FieldType, bool]]


class NumericFile:
    """The positions of a file's numeric column chunks. It keeps no file open, and is thread-safe."""

    __slots__ = ("_chunks", "_columns", "_file")

    def __init__(self, file: tuple[bytes, int, int], columns: dict[str, tuple[int, int, bool]], chunks: Int64s) -> None:
        self._file = file
        """The path, the inode and the size."""
        self._columns = columns
        """The index into ``_chunks``, the physical type and the nullability of each column."""
        self._chunks = chunks
        """The offset, the size and the rows, by column and row group."""

    def read(self, factors: Mapping[str, int], first: int, stop: int) -> dict[str, tuple[Any, Bools | None]]:
        """Decode columns of some row groups, and omit those that cannot be decoded. Raises MemoryError.

        Each column has its floats or its integers times its factor, and a mask if any value is null.
        """
        names, found = [name for name in factors if name in self._columns], {}
        together = max(_MAX_VALUES_TOGETHER // ((stop - first) * ROW_GROUP_ROWS), 1)
        for start in range(0, len(names), together):
            some, columns = names[start : start + together], []
            for name in some:
                at, kind, nullable = self._columns[name]
                columns.append((self._chunks[at, first:stop], _DTYPES[kind], factors[name], nullable))
            with contextlib.suppress(OSError):  # The frames do not have the sizes in their headers.
                decoded = compiled.read_columns(*self._file, columns, _decompress)
                for name, (values, valid) in zip(some, decoded or (), strict=False):
                    found[name] = values, None if valid is None or valid.all() else valid
        return found


def open_file(path: Path, key: bytes) -> tuple[Outline, NumericFile] | None:
    """Read the footer of a file, whose metadata has DSDB's entry under ``key``. Raises OSError or ValueError."""
    if not IS_COMPILED:
        return None
    with path.open("rb", buffering=0) as file:
        about = os.fstat(file.fileno())
        end = os.pread(file.fileno(), 8, max(about.st_size - 8, 0))
        size = int.from_bytes(end[:4], "little")
        if end[4:] != _MAGIC or size > about.st_size - 8:
            return None
        found = compiled.parse_footer(os.pread(file.fileno(), size, about.st_size - 8 - size), key)
    if found is None:
        return None
    entry, stored, rows, places = found
    fields = {name.decode(): (_FIELD_TYPES[kind], nullable) for name, kind, nullable in stored if kind in _FIELD_TYPES}
    numeric = [at for at, (_, kind, _) in enumerate(stored) if kind in _DTYPES]
    columns = {stored[at][0].decode(): (number, *stored[at][1:]) for number, at in enumerate(numeric)}
    chunks = np.empty((len(numeric), len(rows), 3), np.int64)
    chunks[..., :2] = np.frombuffer(places, np.int64).reshape(len(rows), len(stored), 2).swapaxes(0, 1)[numeric]
    chunks[..., 2] = rows
    return Outline(entry, rows, fields), NumericFile((os.fsencode(path), about.st_ino, about.st_size), columns, chunks)

"""Stores the cells of JSON records in a temporary file.

The columns are known only after the last record, and a table is read several times. Spooling the cells means that the
JSON is parsed only once, in constant memory.
"""

from __future__ import annotations

import io
import weakref
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import numpy as np
import pyarrow as pa

from dsdb_cli.importing.scratch_file import ScratchFile
from dsdbd.model.columns import Int64s

Columns = Mapping[str, tuple[Any, Any, Any]]
"""The three arrays of ``cells_of`` for each column."""
_COMPRESSED = pa.ipc.IpcWriteOptions(compression="lz4", use_threads=False)
_ONE_THREAD = pa.ipc.IpcReadOptions(use_threads=False)
_FILES: weakref.WeakSet[ScratchFile] = weakref.WeakSet()


class Spool:
    """The blocks of cells of one set of records."""

    def __init__(self) -> None:
        # All open tables share one file, because a folder may have more tables than a process can open files.
        self._file = next(iter(_FILES), None) or ScratchFile()
        _FILES.add(self._file)
        self._places: list[tuple[int, int]] = []

    def write(self, columns: Columns, lines: Sequence[int]) -> None:
        """Append a block."""
        arrays = [pa.array(lines, pa.int64()), *(array for column in columns.values() for array in column)]
        # The arrays differ in length, so each is one list in a single row.
        lists = [pa.ListArray.from_arrays([0, len(array)], array) for array in arrays]
        batch = pa.record_batch(lists, names=["", *(name for name in columns for _ in range(3))])
        with pa.ipc.new_stream(content := io.BytesIO(), batch.schema, options=_COMPRESSED) as writer:
            writer.write_batch(batch)
        self._places.append((self._file.append(content.getvalue()), content.tell()))

    def read(self) -> Iterator[tuple[Columns, Int64s]]:
        """Yield the cells and the lines of each block. A block has only the columns that occur in its records."""
        for place in self._places:
            batch = pa.ipc.open_stream(self._file.read(*place), options=_ONE_THREAD).read_next_batch()
            lines, *arrays = (column.values for column in batch.columns)
            columns = zip(arrays[::3], arrays[1::3], arrays[2::3], strict=True)
            yield dict(zip(batch.schema.names[1::3], columns, strict=True)), np.asarray(lines)

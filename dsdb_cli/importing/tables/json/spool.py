"""Stores the cells of JSON records in a temporary file.

The columns are known only after the last record, and a table is read several times. Spooling the cells means that the
JSON is parsed only once, in constant memory.
"""

from __future__ import annotations

import os
import tempfile
import weakref
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import numpy as np
import pyarrow as pa

from dsdb_cli.importing.source import SourceError
from dsdb_cli.scratch import scratch_directory
from dsdbd.model.columns import Int64s

Columns = Mapping[str, tuple[Any, Any, Any]]
"""The three arrays of ``cells_of`` for each column."""
_COMPRESSED = pa.ipc.IpcWriteOptions(compression="lz4", use_threads=False)
_ONE_THREAD = pa.ipc.IpcReadOptions(use_threads=False)


class Spool:
    """A temporary file of blocks of cells. It has no name, so it disappears with this object or with the process."""

    def __init__(self) -> None:
        self._file = tempfile.TemporaryFile(dir=scratch_directory(), buffering=0)  # noqa: SIM115 - closed by finalize
        weakref.finalize(self, self._file.close)

    def write(self, columns: Columns, lines: Sequence[int]) -> range:
        """Append a block, and return its position in the file."""
        arrays = [pa.array(lines, pa.int64()), *(array for column in columns.values() for array in column)]
        # The arrays differ in length, so each is one list in a single row.
        lists = [pa.ListArray.from_arrays([0, len(array)], array) for array in arrays]
        batch = pa.record_batch(lists, names=["", *(name for name in columns for _ in range(3))])
        start = self._file.tell()
        try:
            with (
                os.fdopen(self._file.fileno(), "ab", closefd=False) as file,
                pa.ipc.new_stream(file, batch.schema, options=_COMPRESSED) as writer,
            ):
                writer.write_batch(batch)
        except OSError as error:
            raise SourceError(
                f"Cannot write a temporary file in {scratch_directory()}: {error.strerror or error}. Set TMPDIR to "
                "a directory with more free space."
            ) from error
        return range(start, self._file.tell())

    def read(self, positions: Sequence[range]) -> Iterator[tuple[Columns, Int64s]]:
        """Yield the columns and the lines of the blocks at the given positions."""
        for position in positions:
            content = os.pread(self._file.fileno(), len(position), position.start)
            batch = pa.ipc.open_stream(content, options=_ONE_THREAD).read_next_batch()
            lines, *arrays = (column.values for column in batch.columns)
            columns = zip(arrays[::3], arrays[1::3], arrays[2::3], strict=True)
            yield dict(zip(batch.schema.names[1::3], columns, strict=True)), np.asarray(lines)


_SPOOLS: weakref.WeakSet[Spool] = weakref.WeakSet()


def shared_spool() -> Spool:
    """Return the spool of all open tables, because a folder may have more tables than a process can open files."""
    spool = next(iter(_SPOOLS), None) or Spool()
    _SPOOLS.add(spool)
    return spool

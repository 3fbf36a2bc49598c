"""Stores data that may not fit in memory in a temporary file."""

from __future__ import annotations

import tempfile
import weakref
from typing import IO

from dsdb_cli.importing.source import SourceError
from dsdb_cli.scratch import scratch_directory


class ScratchFile:
    """A file without a name, which disappears with this object or with the process. The first write creates it.

    Lowering ``size_bytes`` discards the rest. ``file`` can be a buffer that takes the place of the file.
    """

    def __init__(self, file: IO[bytes] | None = None) -> None:
        self._file = file
        self.size_bytes = 0

    def append(self, data: bytes | memoryview) -> int:
        """Append data, and return its offset. Raises SourceError if the disk is full."""
        start, rest = self.size_bytes, memoryview(data)
        try:
            if self._file is None:
                self._file = tempfile.TemporaryFile(dir=scratch_directory(), prefix="dsdb-import-", buffering=0)  # noqa: SIM115
                weakref.finalize(self, self._file.close)
            self._file.seek(start)
            while rest:
                rest = rest[self._file.write(rest) :]
        except OSError as error:
            raise SourceError(
                f"Cannot write a temporary file in {scratch_directory()}: {error.strerror or error}. Set TMPDIR to a "
                "directory with more space."
            ) from error
        self.size_bytes += len(data)
        return start

    def read(self, offset: int, size_bytes: int) -> bytes:
        """Return data that has been appended."""
        assert self._file is not None
        self._file.seek(offset)
        return self._file.read(size_bytes)

"""A temporary file for result rows that a paused client has not read yet."""

from __future__ import annotations

import os
import tempfile
from collections import deque
from typing import IO, TYPE_CHECKING, Any

if TYPE_CHECKING:
    from pathlib import Path


class Spool:
    """A FIFO queue of encoded result rows in an anonymous temporary file.

    Methods block, may raise OSError and are not thread-safe.
    """

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._file: IO[bytes] | None = None
        self._entries: deque[tuple[int, int]] = deque()
        self.size_bytes = 0

    def __bool__(self) -> bool:
        return bool(self._entries)

    def append(self, payload: Any) -> None:
        """Add a buffer of encoded result rows to the end of the queue."""
        if self._file is None:
            self._file = tempfile.TemporaryFile(dir=self._directory)  # noqa: SIM115 - open until the queue is empty
        self._file.write(payload)
        self._file.flush()
        self._entries.append((len(payload), self.size_bytes))
        self.size_bytes += len(payload)

    def pop(self) -> bytes:
        """Remove and return the oldest buffer of encoded result rows."""
        assert self._file is not None, "the queue is not empty"
        payload = os.pread(self._file.fileno(), *self._entries.popleft())
        if not self._entries:
            self.close()
        return payload

    def close(self) -> None:
        """Discard the queue and free its disk space."""
        file, self._file, self.size_bytes = self._file, None, 0
        self._entries.clear()
        if file is not None:
            file.raw.close()  # type: ignore[attr-defined]  # without another flush, which fails on a full disk

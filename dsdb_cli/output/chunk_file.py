"""Adapts an iterator of byte chunks to the file interface, for libraries that read from files."""

from __future__ import annotations

import io
from collections.abc import Iterator
from typing import Any


class ChunkFile(io.RawIOBase):
    """A read-only binary file that reads from an iterator of byte chunks."""

    def __init__(self, chunks: Iterator[bytes]) -> None:
        self._chunks = chunks
        self._ahead = b""

    def readable(self) -> bool:
        """Return True, because the file is always readable."""
        return True

    def readinto(self, buffer: Any) -> int:
        """Copy bytes from the current chunk into ``buffer`` and return the number of bytes copied."""
        self._ahead = self._ahead or next(self._chunks, b"")
        count = min(len(buffer), len(self._ahead))
        buffer[:count] = self._ahead[:count]
        self._ahead = self._ahead[count:]
        return count

"""Reads text files as UTF-8, handling gzip compression, UTF-16 and byte-order marks."""

from __future__ import annotations

import codecs
import gzip
import re
import zlib
from collections.abc import Iterator
from io import BufferedReader
from pathlib import Path

from dsdb_cli.importing.source import SourceError
from dsdbd.text.typed_text import TextError, utf8_chunks

_GZIP = b"\x1f\x8b"
_CHUNK_BYTES = 1 << 20
_LINE_MARK = b"\n" + codecs.BOM_UTF8
_PARTIAL_BOM = re.compile(rb"\n(\xef\xbb?)\Z")


class TextInput:
    """Reads a text file as UTF-8 bytes without byte-order marks. Invalid UTF-8 is passed through unchanged."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._file: BufferedReader = path.open("rb")
        self._size_bytes = path.stat().st_size
        self._text = gzip.GzipFile(fileobj=self._file) if self._file.peek(2).startswith(_GZIP) else self._file
        self._chunks = _without_boms(utf8_chunks(iter(lambda: self._text.read(_CHUNK_BYTES), b"")))
        self._ahead = b""

    def __enter__(self) -> TextInput:
        return self

    def __exit__(self, *_: object) -> None:
        self._text.close()
        self._file.close()

    @property
    def share_read(self) -> float:
        """The fraction of the file that has been read, from 0 to 1."""
        return min(1.0, self._file.tell() / self._size_bytes) if self._size_bytes else 1.0

    def read(self) -> bytes:
        """Return the next chunk of about 1 MB, or b"" at the end. Raise SourceError if the file is corrupt."""
        if self._ahead:
            chunk, self._ahead = self._ahead, b""
            return chunk
        try:
            return next(self._chunks, b"")
        except (EOFError, zlib.error, gzip.BadGzipFile) as error:
            raise SourceError(f"{self._path} is a corrupt gzip file: {error}. Copy the file again.") from error
        except TextError as error:
            raise SourceError(f"{self._path}:{error.line}: {error.cause}.") from error

    def skip(self, size_bytes: int) -> None:
        """Skip ``size_bytes`` bytes of the decoded text."""
        while size_bytes > 0 and (chunk := self.read()):
            self._ahead = chunk[size_bytes:]
            size_bytes -= len(chunk)


def _without_boms(chunks: Iterator[bytes]) -> Iterator[bytes]:
    """Yield the chunks without byte-order marks at the start of lines, which occur in concatenated files."""
    held, at_line_start = b"", False
    for chunk in chunks:
        text = held + chunk
        if at_line_start:
            text = text.removeprefix(codecs.BOM_UTF8)
        partial = _PARTIAL_BOM.search(text, max(0, len(text) - 3))
        text, held = (text[: partial.start(1)], partial[1]) if partial else (text, b"")
        if b"\xef" in text:
            text = text.replace(_LINE_MARK, b"\n")
        if text:
            at_line_start = text.endswith(b"\n")
            yield text
    if held:
        yield held


def open_text(path: Path) -> TextInput:
    """Open a text file as a context manager. Raises OSError if it cannot be opened."""
    return TextInput(path)

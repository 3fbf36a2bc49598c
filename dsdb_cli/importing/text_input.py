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
_PIECE_BYTES = 1 << 20
_LINE_MARK = b"\n" + codecs.BOM_UTF8
_BEGUN_MARK = re.compile(rb"\n(\xef\xbb?)\Z")


class TextInput:
    """Reads a text file as UTF-8 bytes without byte-order marks. Invalid UTF-8 is passed through unchanged."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._file: BufferedReader = path.open("rb")
        self._size_bytes = path.stat().st_size
        self._text = gzip.GzipFile(fileobj=self._file) if self._file.peek(2).startswith(_GZIP) else self._file
        self._pieces = _without_marks(utf8_chunks(iter(lambda: self._text.read(_PIECE_BYTES), b"")))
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
            piece, self._ahead = self._ahead, b""
            return piece
        try:
            return next(self._pieces, b"")
        except (EOFError, zlib.error, gzip.BadGzipFile) as error:
            raise SourceError(f"{self._path} is a corrupt gzip file: {error}. Copy the file again.") from error
        except TextError as error:
            raise SourceError(f"{self._path}:{error.line}: {error.cause}.") from error

    def skip(self, size_bytes: int) -> None:
        """Skip ``size_bytes`` bytes of the decoded text."""
        while size_bytes > 0 and (piece := self.read()):
            self._ahead = piece[size_bytes:]
            size_bytes -= len(piece)


def _without_marks(pieces: Iterator[bytes]) -> Iterator[bytes]:
    """Yield the chunks without byte-order marks at the start of lines, which occur in concatenated files."""
    held, begins_line = b"", False
    for piece in pieces:
        text = held + piece
        if begins_line:
            text = text.removeprefix(codecs.BOM_UTF8)
        begun = _BEGUN_MARK.search(text, max(0, len(text) - 3))
        text, held = (text[: begun.start(1)], begun[1]) if begun else (text, b"")
        if b"\xef" in text:
            text = text.replace(_LINE_MARK, b"\n")
        if text:
            begins_line = text.endswith(b"\n")
            yield text
    if held:
        yield held


def open_text(path: Path) -> TextInput:
    """Open a text file, to be used in a ``with`` block. Raises OSError."""
    return TextInput(path)

"""Reads text files as UTF-8, handling gzip compression, UTF-16 and byte-order marks."""

from __future__ import annotations

import codecs
import gzip
import re
import zlib
from collections.abc import Iterator
from pathlib import Path

from dsdb_cli.importing.source import SourceError
from dsdbd.text.typed_text import TextError, utf8_chunks

_GZIP = b"\x1f\x8b"
_CHUNK_BYTES = 1 << 20
_LINE_MARK = b"\n" + codecs.BOM_UTF8
_PARTIAL_BOM = re.compile(rb"\n(\xef\xbb?)\Z")


def text_chunks(path: Path, skipped_bytes: int = 0) -> Iterator[tuple[bytes, float]]:
    """Yield a file's text in chunks of about 1 MB, each with the fraction of the file that has been read.

    Invalid UTF-8 is passed through unchanged. Raises OSError, or SourceError if the file is corrupt.
    """
    with path.open("rb") as file, gzip.open(file) if file.peek(2).startswith(_GZIP) else file as text:
        size_bytes = path.stat().st_size
        try:
            for chunk in _without_boms(utf8_chunks(iter(lambda: text.read(_CHUNK_BYTES), b""))):
                if rest := chunk[skipped_bytes:]:
                    yield rest, min(1.0, file.tell() / size_bytes) if size_bytes else 1.0
                skipped_bytes = max(0, skipped_bytes - len(chunk))
        except (EOFError, zlib.error, gzip.BadGzipFile) as error:
            raise SourceError(f"{path} is a corrupt gzip file: {error}. Copy the file again.") from error
        except TextError as error:
            raise SourceError(f"{path}:{error.line}: {error.cause}.") from error


def first_bytes(chunks: Iterator[tuple[bytes, float]], size_bytes: int) -> bytes:
    """Join the first chunks until they have at least ``size_bytes``."""
    head = b""
    while len(head) < size_bytes and (chunk := next(chunks, None)):
        head += chunk[0]
    return head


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

"""Splits a chunked query response into JSON or MessagePack documents as it arrives."""

from __future__ import annotations

import io
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import msgspec

from dsdb_cli.importing.running_server import lenient_msgpack
from dsdb_cli.output.chunk_file import ChunkFile

MSGPACK = "application/x-msgpack"
_DOCUMENT_START = b"\x81\xa7results"
"""The bytes with which every MessagePack response document starts."""
_MAX_DOCUMENT_BYTES = 64 << 20
"""An upper bound for the size of one chunk of a response."""


def documents(
    chunks: Iterable[bytes], content_type: str, on_recoded: Callable[[str], None] = lambda _: None
) -> Iterator[Any]:
    """Yield the documents of a response, and pass each string that is not UTF-8 to ``on_recoded``.

    Raises ValueError for a malformed document.
    """
    if content_type != MSGPACK:
        lines = io.BufferedReader(ChunkFile(filter(None, chunks)))
        yield from (msgspec.json.decode(line) for line in lines if not line.isspace())
        return
    held = b""
    for part in _split_msgpack(chunks):
        held += part
        try:
            document = lenient_msgpack.decode(held, on_recoded)
        except ValueError:
            # The bytes that start a document can also occur inside a string. In that case, the rest of the document
            # follows.
            if len(held) > _MAX_DOCUMENT_BYTES:
                raise
            continue
        yield document
        held = b""
    if held:
        lenient_msgpack.decode(held, on_recoded)


def _split_msgpack(chunks: Iterable[bytes]) -> Iterator[bytes]:
    held = bytearray()
    for chunk in chunks:
        searched = len(held) - len(_DOCUMENT_START)
        held += chunk
        start = 0
        while (end := held.find(_DOCUMENT_START, max(searched, start + 1))) >= 0:
            yield bytes(held[start:end])
            start = end
        del held[:start]
    if held:
        yield bytes(held)

"""Copies and encodes large query results in pieces, because one large copy holds the GIL and stalls all queries."""

from __future__ import annotations

import io
import struct
import time
from collections.abc import Iterator

import msgspec

from dsdbd.system.process.query_job import checkpoint, current_step

_PIECE_BYTES = 512 << 10
_ARRAY_32, _BIN_32 = 0xDD, 0xC6


def copied(data: bytes | memoryview) -> bytes:
    """Return the contents of a buffer of bytes."""
    if len(data) <= _PIECE_BYTES:
        return bytes(data)
    return _joined([data])


def packed(message: object, size_bytes: int) -> bytes:
    """Encode a message of about this size as MessagePack. Its structs must be ``array_like``."""
    if size_bytes <= _PIECE_BYTES:
        return msgspec.msgpack.encode(message)
    return _joined(list(_encoded(message)))


def _encoded(value: object) -> Iterator[bytes | memoryview]:
    if isinstance(value, msgspec.Struct):
        value = msgspec.structs.astuple(value)
    if isinstance(value, list | tuple):
        yield struct.pack(">BI", _ARRAY_32, len(value))
        for item in value:
            yield from _encoded(item)
    elif isinstance(value, bytes | memoryview) and len(value):
        data = memoryview(value).cast("B")
        yield struct.pack(">BI", _BIN_32, len(data))
        yield data
    else:
        yield msgspec.msgpack.encode(value)


def _joined(parts: list[bytes | memoryview]) -> bytes:
    sink = io.BytesIO(bytes(sum(map(len, parts))))  # Growing the buffer would copy it.
    for part in parts:
        for start in range(0, len(part), _PIECE_BYTES):
            if len(part) > _PIECE_BYTES // 4 and current_step() is not None:
                time.sleep(0)  # releases the GIL
            checkpoint()
            sink.write(memoryview(part)[start : start + _PIECE_BYTES])
    return sink.getvalue()

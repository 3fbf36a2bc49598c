"""MessagePack encoding for all Raft data. Received data cannot select a type, import a module or run code."""

from __future__ import annotations

from typing import Any

import msgspec

_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder()


def encode(value: object) -> bytes:
    """Encode None, bool, int, float, str, bytes, and sequences and dicts of these. Raises TypeError otherwise."""
    return _encoder.encode(value)


def decode(data: bytes | memoryview) -> Any:
    """Decode the output of ``encode``; arrays become lists. Raises ValueError for invalid MessagePack.

    Extension types are returned as inert ``msgspec.msgpack.Ext`` values.
    """
    try:
        return _decoder.decode(data)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise ValueError(f"cannot decode the Raft message: {error}") from None

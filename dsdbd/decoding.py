"""Cached JSON and MessagePack decoders, one per message type. Decoders are created under a lock.

msgspec analyses a type when it creates a decoder. The process crashes if two threads do this concurrently for types
that share a struct, because msgspec 0.18 to 0.20 lets other threads run while it evaluates annotations. Once created, a
decoder is thread-safe.
"""

from __future__ import annotations

import threading
from types import UnionType
from typing import Any, TypeVar, overload

import msgspec

_Kind = TypeVar("_Kind")
_creation_lock = threading.Lock()
_json: dict[tuple[Any, bool], msgspec.json.Decoder[Any]] = {}
_msgpack: dict[Any, msgspec.msgpack.Decoder[Any]] = {}
# The caches are bounded by the number of message types in the source code.


@overload
def json_decoder(kind: type[_Kind], *, strict: bool = True) -> msgspec.json.Decoder[_Kind]: ...
@overload
def json_decoder(kind: UnionType, *, strict: bool = True) -> msgspec.json.Decoder[Any]: ...
def json_decoder(kind: Any, *, strict: bool = True) -> msgspec.json.Decoder[Any]:
    """Return the cached JSON decoder for a type. If ``strict`` is True, it rejects numbers given as strings."""
    found = _json.get((kind, strict))
    if found is None:
        with _creation_lock:
            found = _json[kind, strict] = msgspec.json.Decoder(kind, strict=strict)
    return found


@overload
def msgpack_decoder(kind: type[_Kind]) -> msgspec.msgpack.Decoder[_Kind]: ...
@overload
def msgpack_decoder(kind: UnionType) -> msgspec.msgpack.Decoder[Any]: ...
def msgpack_decoder(kind: Any) -> msgspec.msgpack.Decoder[Any]:
    """Return the cached MessagePack decoder for a type."""
    found = _msgpack.get(kind)
    if found is None:
        with _creation_lock:
            found = _msgpack[kind] = msgspec.msgpack.Decoder(kind)
    return found


def decode_json(data: bytes | str, kind: type[_Kind]) -> _Kind:
    """Decode JSON as the given type. Raises msgspec.MsgspecError or UnicodeDecodeError for invalid input."""
    return json_decoder(kind).decode(data)


def decode_msgpack(data: bytes, kind: type[_Kind]) -> _Kind:
    """Decode MessagePack as the given type. Raises msgspec.MsgspecError or UnicodeDecodeError for invalid input."""
    return msgpack_decoder(kind).decode(data)

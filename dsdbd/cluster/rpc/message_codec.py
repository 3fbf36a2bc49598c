"""Encodes and decodes the MessagePack bodies of requests and responses between nodes.

A decoding error indicates a peer of a different version. Membership messages use JSON instead.
"""

from __future__ import annotations

from typing import TypeVar

import msgspec

from dsdbd.decoding import decode_msgpack
from dsdbd.errors import RequestError, ShardUnavailable

_Message = TypeVar("_Message")
_encoder = msgspec.msgpack.Encoder()


def encode(message: object) -> bytes:
    """Encode a message as MessagePack."""
    return _encoder.encode(message)


def decode_request(body: bytes, kind: type[_Message]) -> _Message:
    """Decode the message in a request body. Raises RequestError."""
    try:
        return decode_msgpack(body, kind)
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise RequestError(f"cannot decode the request: {error}; run the same version on all nodes") from error


def decode_response(body: bytes, kind: type[_Message], peer: str) -> _Message:
    """Decode the message in a response from ``peer``. Raises ShardUnavailable."""
    try:
        return decode_msgpack(body, kind)
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise ShardUnavailable(
            f"cannot decode the response from {peer}: {error}; run the same version on all nodes"
        ) from error

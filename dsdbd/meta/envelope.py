"""The MessagePack envelope that wraps each proposed metadata command."""

from __future__ import annotations

import msgspec

from dsdbd.decoding import msgpack_decoder
from dsdbd.meta.commands import Command, Int64, Text


class Envelope(msgspec.Struct, frozen=True, array_like=True):
    """A command with the proposer's timestamp and a request ID that is unchanged across retries."""

    request_id: Text
    now_ns: Int64
    command: Command


_encoder = msgspec.msgpack.Encoder()
_envelope_decoder = msgpack_decoder(Envelope)


def encode_envelope(envelope: Envelope) -> bytes:
    """Encode an envelope for the Raft log; the caller enforces limits.MAX_COMMAND_BYTES."""
    return _encoder.encode(envelope)


def decode_envelope(data: bytes) -> Envelope:
    """Decode an envelope.

    Raises ValueError if the bytes are malformed or hold a command that this version does not support.
    """
    try:
        return _envelope_decoder.decode(data)
    except (msgspec.MsgspecError, ValueError, RecursionError) as error:
        raise ValueError(f"cannot decode the metadata command: {error}") from error

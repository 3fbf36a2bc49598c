"""Serializes the replicated metadata for Raft snapshots, the followers' cache and other nodes."""

from __future__ import annotations

import msgspec

from dsdbd.decoding import msgpack_decoder
from dsdbd.errors import CorruptData
from dsdbd.meta.state.meta_state import FEATURE_LEVEL, MetaState

SNAPSHOT_FORMAT = 1
"""The format number of serialized metadata in a cluster at feature level 0.

Each feature level adds one, so that an older release rejects the metadata instead of silently dropping unknown fields.
"""


class _Snapshot(msgspec.Struct, frozen=True, array_like=True):
    format: int
    state: msgspec.Raw


_encoder = msgspec.msgpack.Encoder()
_snapshot_decoder = msgpack_decoder(_Snapshot)
_state_decoder = msgpack_decoder(MetaState)


def encode_state(state: MetaState) -> bytes:
    """Encode the state as MessagePack ``[format, state]``; equal states produce equal bytes."""
    return _encoder.encode(_Snapshot(SNAPSHOT_FORMAT + state.feature_level, msgspec.Raw(_encoder.encode(state))))


def decode_state(data: bytes) -> MetaState:
    """Decode a metadata snapshot.

    Raises CorruptData if the bytes are malformed or the format is not supported.
    """
    try:
        snapshot = _snapshot_decoder.decode(data)
        newest = SNAPSHOT_FORMAT + FEATURE_LEVEL
        if not SNAPSHOT_FORMAT <= snapshot.format <= newest:
            raise CorruptData(
                f"metadata snapshot has format {snapshot.format}, this version of dsdbd reads formats up to {newest}: "
                "start the version that wrote it"
            )
        state = _state_decoder.decode(snapshot.state)
        if state.feature_level != snapshot.format - SNAPSHOT_FORMAT:
            raise ValueError(f"feature level {state.feature_level} in format {snapshot.format}")
        return state
    except (msgspec.MsgspecError, ValueError, RecursionError) as error:
        raise CorruptData(f"metadata snapshot of {len(data)} bytes cannot be decoded: {error}") from error

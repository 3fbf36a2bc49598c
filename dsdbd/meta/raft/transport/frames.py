"""The length-prefixed frames of a Raft connection, which are authenticated after the handshake.

::

    frame = u32 size | body                    (little endian)
    body  = 16-byte tag | MessagePack payload  after the handshake

The tag is HMAC-SHA-256 over (u64 sequence number, payload), truncated to 16 bytes, with one key per direction. The
receiver therefore detects frames that were modified, replayed, dropped, reordered or reflected.
"""

from __future__ import annotations

import hmac
import struct
from collections.abc import Iterator
from typing import Final

_SIZE: Final = struct.Struct("<I")
_SEQUENCE: Final = struct.Struct("<Q")
TAG_BYTES: Final = 16


def frame(body: bytes) -> bytes:
    """Return ``body`` prefixed with its length."""
    return _SIZE.pack(len(body)) + body


class FrameReader:
    """Splits a byte stream into frame bodies; ``limit_bytes`` may be raised between two frames."""

    def __init__(self, limit_bytes: int) -> None:
        self.limit_bytes = limit_bytes
        self._buffer = bytearray()

    def feed(self, data: bytes) -> Iterator[bytes]:
        """Yield the frame bodies that ``data`` completes. Raises ValueError before buffering an oversized frame."""
        self._buffer += data
        while len(self._buffer) >= _SIZE.size:
            size_bytes = _SIZE.unpack_from(self._buffer)[0]
            if size_bytes > self.limit_bytes:
                raise ValueError(f"a frame of {size_bytes} bytes exceeds the limit of {self.limit_bytes}")
            end = _SIZE.size + size_bytes
            if len(self._buffer) < end:
                return
            with memoryview(self._buffer) as view:
                body = bytes(view[_SIZE.size : end])
            del self._buffer[:end]
            yield body


class FrameAuthenticator:
    """Adds or verifies the authentication tags of the frames in one direction of a session."""

    def __init__(self, key: bytes) -> None:
        self._key = key
        self._sequence = 0

    def _tag(self, payload: bytes) -> bytes:
        tag = hmac.digest(self._key, _SEQUENCE.pack(self._sequence) + payload, "sha256")[:TAG_BYTES]
        self._sequence += 1
        return tag

    def wrap(self, payload: bytes) -> bytes:
        """Return the frame body for the next outgoing payload, with its authentication tag."""
        return self._tag(payload) + payload

    def unwrap(self, body: bytes) -> bytes:
        """Verify the next received frame body and return its payload. Raises ValueError if the tag is invalid."""
        tag, payload = body[:TAG_BYTES], body[TAG_BYTES:]
        if not hmac.compare_digest(tag, self._tag(payload)):
            raise ValueError("frame authentication failed: a frame was modified, replayed or lost in transit")
        return payload

"""Typed outcomes of requests to peers, and their translation from the wire format of versions 0.1.0 to 0.3.0.

Those versions express some outcomes only by the wording of an error or by an empty byte string. No other module may
interpret either. This version sends the same wording and the same empty strings, because older peers depend on them.
"""

from __future__ import annotations

import enum

from dsdbd.decoding import decode_msgpack
from dsdbd.errors import DSDBError, MembershipRejected, RequestError, Unavailable

ADDRESS_TAKEN = "node already exists"
NO_VOTE = "does not vote on the metadata"
SHARD_CLOSED = "partial write: points are in a downsampled time range"
UNKNOWN_READ_KIND = "unknown kind of read request"


class AddressTaken(MembershipRejected):
    """A joining node's address is registered to another member. The message must start with ``ADDRESS_TAKEN``."""

    subcode = "address_taken"


class NodeIsCopy(MembershipRejected):
    """A node runs on a copy of another node's directories."""

    subcode = "node_is_copy"


class NotAVoter(Unavailable):
    """Only a voter can serve the request. The message must end with ``NO_VOTE``."""

    subcode = "not_a_voter"


class ShardClosed(RequestError):
    """Downsampling is replacing the shard of a batch. The message must start with ``SHARD_CLOSED``.

    No hint may be written, because it would reach only the replaced shard. The client can retry the write.
    """

    subcode = "shard_closed"


class UnknownReadKind(RequestError):
    """The peer does not support a kind of read request. The message must start with ``UNKNOWN_READ_KIND``.

    Version 0.1.0 does not support ``rows``, and neither 0.1.0 nor 0.2.0 supports ``aggregates``, ``query``, ``samples``
    or ``labels``.
    """

    subcode = "unknown_read_kind"


_BY_SUBCODE = {kind.subcode: kind for kind in (AddressTaken, NodeIsCopy, NotAVoter, ShardClosed, UnknownReadKind)}


def refined_class(kind: type[DSDBError], subcode: str, message: str) -> type[DSDBError]:
    """Return the exact class of a peer's error, given the class of its code. Older peers send no subcode."""
    if subcode:
        return _BY_SUBCODE.get(subcode, kind)
    if kind is MembershipRejected and message.startswith(ADDRESS_TAKEN):
        return AddressTaken
    if kind is Unavailable and message.endswith(NO_VOTE):
        return NotAVoter
    if kind is RequestError and message.startswith(UNKNOWN_READ_KIND):
        return UnknownReadKind
    if kind is RequestError and message.startswith(SHARD_CLOSED):
        return ShardClosed
    return kind


class NoResult(enum.Enum):
    """The reason why an owner has returned no result for a read. The coordinator must send different requests."""

    DECLINED = enum.auto()
    """The result exceeds the request's row limit, or a speculative plan does not fit the data."""
    UNSUPPORTED = enum.auto()
    """The owner's version does not support the kind of request."""


ENCODED_NO_RESULT = b""


def read_result(body: bytes) -> bytes | NoResult:
    """Translate the response to a read that the owner may decline."""
    return body or NoResult.DECLINED


def batch_errors(body: bytes, count: int) -> list[bytes | None]:
    """Translate the response to a write of ``count`` batches to the encoded error of each, or None if it is stored."""
    return [error or None for error in decode_msgpack(body, list[bytes])] if body else [None] * count


def polled_metadata(body: bytes) -> tuple[str, bytes | None]:
    """Translate the response to a poll to the leader's address and the encoded metadata, or None if it is not newer."""
    leader, _, encoded = body.partition(b"\n")
    return leader.decode(errors="replace"), encoded or None

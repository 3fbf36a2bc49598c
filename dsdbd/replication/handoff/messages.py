"""The request that deletes points on another owner, sent either immediately or later as a hint."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from dsdbd.cluster.rpc.message_codec import encode
from dsdbd.storage.blocks.tombstone import decode_tombstones

if TYPE_CHECKING:
    from dsdbd.storage import ShardKey


class DeleteRequest(msgspec.Struct, array_like=True, forbid_unknown_fields=True):
    """A request that tells an owner to delete points.

    ``shards`` pairs each shard ID with an index into ``tombstones``, whose entries are encoded as in a shard's
    tombstone file. ``metadata_index`` is the index of the metadata in which the coordinator looked up the shards.
    """

    version: int
    metadata_index: int
    shards: list[tuple[int, int]]
    tombstones: list[bytes]


def encode_delete_hint(key: ShardKey, encoded: bytes, metadata_index: int) -> bytes:
    """Encode the request that delivers a hinted delete for one shard. Raises CorruptData."""
    version = max((one.version for one in decode_tombstones(encoded)), default=0)
    return encode(DeleteRequest(version, metadata_index, [(key.shard_id, 0)], [encoded]))

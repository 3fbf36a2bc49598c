"""The results of metadata commands, encoded as MessagePack: a value, or an error code and message."""

from __future__ import annotations

import msgspec

from dsdbd.decoding import msgpack_decoder
from dsdbd.meta.state import ShardGroup
from dsdbd.model.field_type import FieldType


class _Value(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The base class of result values, encoded as tagged arrays. Tags are stored and sent, so they never change."""


class ClusterInitialized(_Value, frozen=True, tag="ClusterIs"):
    """The result of InitCluster, which holds the cluster ID."""

    cluster_id: str


class NodeRegistered(_Value, frozen=True, tag="NodeIs"):
    """The result of a node registration, which holds the node ID."""

    id: int


class CoveringShardGroups(_Value, frozen=True, tag="ShardGroupsAre"):
    """The shard groups that cover the requested times, sorted by start."""

    groups: tuple[ShardGroup, ...]


class ShardsOrphaned(_Value, frozen=True):
    """The result of DropDataNode: the shards that lost their last replica.

    Each shard is paired with the node on which it restarts empty, or with None if its shard group was deleted.
    """

    shards: tuple[tuple[int, int | None], ...] = ()


class FieldConflict(msgspec.Struct, frozen=True, array_like=True):
    """A field whose existing type differs from the requested type."""

    measurement: str
    field: str
    asked: FieldType
    holds: FieldType


class FixedFieldTypes(_Value, frozen=True, tag="FieldTypesAre"):
    """The result of CreateFields: the type of every requested field, and any conflicts with existing types."""

    fields: dict[str, dict[str, FieldType]]
    conflicts: tuple[FieldConflict, ...] = ()


class Undropped(_Value, frozen=True, tag="BroughtBack"):
    """The result of Undrop: the database and retention policies that were restored.

    ``beside`` is the new name of a database or retention policy that had taken the restored name, or "" if there was
    none. ``lost`` lists the shards that are restored empty because all their owners have since been removed.
    """

    database: str
    policies: tuple[str, ...]
    beside: str = ""
    lost: tuple[int, ...] = ()


Value = ClusterInitialized | NodeRegistered | CoveringShardGroups | ShardsOrphaned | FixedFieldTypes | Undropped


class Failure(msgspec.Struct, frozen=True, array_like=True):
    """The error of a rejected command: a stable code and a message for the user."""

    code: str
    message: str


class Result(msgspec.Struct, frozen=True, array_like=True):
    """The result of a command; ``index`` is the Raft index at which it was first applied."""

    index: int
    error: Failure | None = None
    value: Value | None = None

    @property
    def ok(self) -> bool:
        """Whether the command succeeded."""
        return self.error is None


_encoder = msgspec.msgpack.Encoder()
_decoder = msgpack_decoder(Result)


def encode_result(result: Result) -> bytes:
    """Encode a result for the proposer."""
    return _encoder.encode(result)


def decode_result(data: bytes) -> Result:
    """Decode a result. Raises ValueError if the bytes are malformed."""
    try:
        return _decoder.decode(data)
    except (msgspec.MsgspecError, ValueError, RecursionError) as error:
        raise ValueError(f"cannot decode the result of a metadata command: {error}") from error

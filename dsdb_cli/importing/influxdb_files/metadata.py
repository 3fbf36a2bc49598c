"""Reads InfluxDB 1.x metadata, a protobuf message, from ``meta.db`` or from its copy in a backup."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import TypeAlias

from dsdb_cli.importing.schema import Database, Policy, ShardGroup, User
from dsdb_cli.importing.source import InputProblem
from dsdb_cli.importing.wire import fields

Message: TypeAlias = "dict[int, list[int | bytes]]"
"""A decoded protobuf message: the values of each field, by field number."""

_BACKUP_HEADER = (0x59590101).to_bytes(8)
_PRIVILEGES = {1: "READ", 2: "WRITE", 3: "ALL"}

# Field numbers from InfluxDB's meta.proto. In every message that has a name, the name is field 1.
_NAME = 1
_INDEX, _CLUSTER_ID, _DATABASES, _USERS, _MAX_SHARD_ID = 2, 3, 5, 6, 9
_DEFAULT_POLICY, _POLICIES, _CONTINUOUS_QUERIES = 2, 3, 4
_DURATION, _SHARD_DURATION, _REPLICATION, _GROUPS, _SUBSCRIPTIONS = 2, 3, 4, 5, 6
_ID, _START, _END, _DELETED_AT, _SHARDS = 1, 2, 3, 4, 5
_QUERY = 2
_HASH, _ADMIN, _PRIVILEGES_OF_USER = 2, 3, 4
_PRIVILEGE = 2


@dataclass(frozen=True, slots=True)
class Metadata:
    """The metadata of an InfluxDB server. ``index`` increases with every change."""

    databases: list[Database]
    users: list[User]
    cluster_id: int = 0
    index: int = 0
    max_shard_id: int = 0

    @property
    def shard_places(self) -> dict[int, tuple[str, str]]:
        """Maps each shard ID to its database and retention policy."""
        return {
            number: (database.name, policy.name)
            for database in self.databases
            for policy in database.policies
            for group in policy.groups
            for number in group.shard_ids
        }


def load_metadata(file: Path | None, directory: Path | None = None) -> Metadata | InputProblem:
    """Read a metadata file, or report why it cannot be read. ``file`` is None if ``directory`` has no such file."""
    unknown = "continuous queries, users and retention policy durations are unknown"
    if file is None:
        return InputProblem(str(directory), f"the metadata is missing, so {unknown}")
    try:
        return read_metadata(file.read_bytes())
    except (ValueError, OSError) as error:
        return InputProblem(str(file), f"the metadata cannot be read, so {unknown}: {error}")


def is_backup_of_metadata(path: Path) -> bool:
    """Return True if a ``meta.00`` file was written by `influxd backup` without ``-portable``. Raises OSError."""
    with path.open("rb") as file:
        return file.read(len(_BACKUP_HEADER)) == _BACKUP_HEADER


def read_metadata(data: bytes) -> Metadata:
    """Decode the protobuf metadata of InfluxDB. Raise ValueError if it is invalid."""
    # Without -portable, `influxd backup` writes the message length next, followed by the message.
    if data.startswith(_BACKUP_HEADER):
        data = data[16 : 16 + int.from_bytes(data[8:16])]
    message = _read(data)
    # `influxd backup -portable` wraps the metadata in another message.
    if message.get(1) and isinstance(message[1][0], bytes):
        message = _read(message[1][0])
    if _CLUSTER_ID not in message:
        raise ValueError("it is not InfluxDB 1.x metadata")
    return Metadata(
        [_database(found) for found in _messages(message, _DATABASES)],
        [_user(found) for found in _messages(message, _USERS)],
        *(_number(message, field) for field in (_CLUSTER_ID, _INDEX, _MAX_SHARD_ID)),
    )


def _policy(message: Message) -> Policy:
    groups = [
        ShardGroup(
            _number(group, _ID),
            _number(group, _START),
            _number(group, _END),
            tuple(_number(shard, _ID) for shard in _messages(group, _SHARDS)),
        )
        for group in _messages(message, _GROUPS)
        if not _number(group, _DELETED_AT)
    ]
    return Policy(
        _text(message, _NAME),
        _number(message, _DURATION),
        _number(message, _SHARD_DURATION),
        _number(message, _REPLICATION),
        tuple(sorted(groups)),
        tuple(_text(subscription, _NAME) for subscription in _messages(message, _SUBSCRIPTIONS)),
    )


def _database(message: Message) -> Database:
    policies = tuple(map(_policy, _messages(message, _POLICIES)))
    queries = tuple(_text(query, _QUERY) for query in _messages(message, _CONTINUOUS_QUERIES))
    return Database(_text(message, _NAME), _text(message, _DEFAULT_POLICY), policies, queries)


def _user(message: Message) -> User:
    privileges = {
        _text(found, _NAME): _PRIVILEGES[_number(found, _PRIVILEGE)]
        for found in _messages(message, _PRIVILEGES_OF_USER)
        if _number(found, _PRIVILEGE) in _PRIVILEGES
    }
    return User(_text(message, _NAME), bool(_number(message, _ADMIN)), privileges, _text(message, _HASH))


def _read(data: bytes) -> Message:
    message: Message = {}
    for number, value in fields(data):
        message.setdefault(number, []).append(value)
    return message


def _messages(message: Message, field: int) -> list[Message]:
    return [_read(value) for value in message.get(field, []) if isinstance(value, bytes)]


def _number(message: Message, field: int) -> int:
    value = message.get(field, [0])[0]
    return (value + (1 << 63)) % (1 << 64) - (1 << 63) if isinstance(value, int) else 0


def _text(message: Message, field: int) -> str:
    value = message.get(field, [b""])[0]
    return value.decode("utf-8", errors="replace") if isinstance(value, bytes) else ""

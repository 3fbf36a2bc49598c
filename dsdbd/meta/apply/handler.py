"""Shared code for command handlers: the handler context, and lookups and checks that can reject a command."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from dsdbd.limits import MAX_NAME_BYTES
from dsdbd.meta.refusals import database_not_found, policy_not_found, refusal, shard_not_found
from dsdbd.meta.state.changes import change_shards
from dsdbd.meta.state.lookups import resolve_policy

if TYPE_CHECKING:
    from collections.abc import Callable

    from dsdbd.meta.results import Value
    from dsdbd.meta.state import Database, MetaState, RetentionPolicy, Shard

    Applied = tuple[MetaState, Value | None]


class Context(msgspec.Struct, frozen=True):
    """The context for applying a metadata command: its Raft log index, and the proposing node's timestamp."""

    index: int
    now_ns: int


def require_database(state: MetaState, name: str) -> Database:
    """Return the named database, or raise Refusal if it does not exist."""
    found = state.databases.get(name)
    if found is None:
        raise database_not_found(name)
    return found


def require_policy(state: MetaState, database_name: str, name: str) -> tuple[Database, RetentionPolicy]:
    """Return the named database and retention policy, or raise Refusal if either does not exist."""
    database = require_database(state, database_name)
    found = resolve_policy(database, name)
    if found is None:
        raise policy_not_found(name)
    return database, found


def change_shard(state: MetaState, shard_id: int, change: Callable[[Shard], Shard]) -> MetaState:
    """Return the state with ``change`` applied to a live or dropped shard; raise Refusal if it is missing."""
    found = False

    def changed(shard: Shard) -> Shard:
        nonlocal found
        found = True
        return change(shard)

    state = change_shards(state, shard_id.__eq__, changed)
    if not found:
        raise shard_not_found(shard_id)
    return state


def check_name(name: str) -> None:
    """Reject a database or retention policy name that is invalid in InfluxDB 1.x. This prevents path traversal."""
    if name in ("", ".", "..") or not name.isprintable() or "/" in name or "\\" in name:
        raise refusal("name_invalid")
    if len(name.encode()) > MAX_NAME_BYTES:
        raise refusal("name_too_long")

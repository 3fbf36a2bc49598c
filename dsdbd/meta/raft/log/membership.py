"""Derives the set of voters from the membership entries in the Raft log. This module performs no I/O."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, Literal, NamedTuple

import msgspec

from dsdbd.errors import CorruptData
from dsdbd.meta.raft import codec
from dsdbd.meta.raft.log.records import LogEntry

MEMBERSHIP_BYTE: Final = 2
MAX_ADDRESS_BYTES: Final = 300


class Change(NamedTuple):
    """The addition or removal of a voter, which takes effect when appended, even before it is committed."""

    operation: Literal["add", "rem"]
    address: str


def encode_change(change: Change) -> bytes:
    """Encode the addition or removal of a voter as a pysyncobj log command, without the leading type byte."""
    return codec.encode((change.operation, change.address))


def parse_change(command: bytes) -> Change | None:
    """Return the membership change in a log command, or None if it has none. Raises ValueError if malformed."""
    if command[0] != MEMBERSHIP_BYTE:
        return None
    value = codec.decode(command[1:])
    if not isinstance(value, list) or len(value) < 2 or value[0] not in ("add", "rem"):
        raise ValueError("malformed membership entry")
    check_address(value[1])
    return Change(value[0], value[1])


def check_address(address: object) -> tuple[str, int]:
    """Split ``host:port`` or ``[v6]:port`` into host and port. Raises ValueError for any other format."""
    if not isinstance(address, str) or not 0 < len(address.encode()) <= MAX_ADDRESS_BYTES or not address.isprintable():
        raise ValueError("a Raft address must be a short printable host:port")
    host, colon, port = address.rpartition(":")
    if not colon or not host or not port.isascii() or not port.isdigit() or not 0 < int(port) < 65536:
        raise ValueError(f"the Raft address {address!r} is not in host:port format")
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
    return host, int(port)


def members_at(base: Iterable[str], entries: Iterable[LogEntry]) -> set[str]:
    """Return the voters that result from applying ``entries`` (oldest first) to the voter set ``base``."""
    members = set(base)
    for entry in entries:
        change = parse_change(entry.command)
        if change is not None:
            (members.add if change.operation == "add" else members.discard)(change.address)
    return members


def members_before(members: Iterable[str], newest_first: Iterable[LogEntry]) -> set[str]:
    """Return the voter set that results from undoing the membership changes in ``entries`` (newest first)."""
    result = set(members)
    for entry in newest_first:
        change = parse_change(entry.command)
        if change is not None:
            (result.discard if change.operation == "add" else result.add)(change.address)
    return result


class Recovery(msgspec.Struct, frozen=True):
    """The Raft configuration that a node recovers from disk at startup."""

    members: frozenset[str]
    drop_entries: int
    """The number of entries at the start of the journal that the snapshot already covers."""
    removal_index: int | None
    """The index of the log entry that removed this node, unless a later entry added the node again."""


def recover(
    self_address: str,
    base: Iterable[str],
    snapshot: tuple[LogEntry, LogEntry, tuple[str, ...]] | None,
    entries: list[LogEntry],
) -> Recovery:
    """Recover the Raft configuration from the snapshot (last entry, previous entry, voters) and the journal.

    As Raft requires, all membership entries in the journal apply, even if uncommitted. Raises CorruptData if entries
    are missing between the snapshot and the journal.
    """
    members, applied, drop = set(base), 0, 0
    if snapshot is not None:
        entry, previous, voters = snapshot
        members, applied = set(voters), entry.log_index
        if entries and entries[0].log_index > previous.log_index:
            raise CorruptData(
                f"the Raft journal begins at entry {entries[0].log_index}, but the snapshot ends at {entry.log_index}"
            )
        position = previous.log_index - entries[0].log_index if entries else -1
        if 0 < position < len(entries) - 1 and entries[position : position + 2] == [previous, entry]:
            # The node crashed after renaming the snapshot but before truncating the journal.
            drop = position
    elif entries and entries[0].log_index != 1:
        raise CorruptData(f"the Raft journal begins at entry {entries[0].log_index} and there is no snapshot")
    removal_index = None
    newer = [entry for entry in entries if entry.log_index > applied]
    for entry in newer:
        change = parse_change(entry.command)
        if change is not None and change.address == self_address:
            removal_index = entry.log_index if change.operation == "rem" else None
    return Recovery(frozenset(members_at(members, newer)), drop, removal_index)

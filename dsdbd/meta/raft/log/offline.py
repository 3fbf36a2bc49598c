"""Reads the Raft log of a stopped node, and changes its voters without a quorum.

Voters are identified by address. A sole voter can change its address by appending, in a new term, the two ordinary
entries that a leader would have written. If the quorum is permanently lost, the log is replaced with a snapshot that
has a single voter.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

from dsdbd.errors import CorruptData
from dsdbd.meta.raft.library import ENTRY_COMMAND, ENTRY_MEMBERSHIP, ENTRY_NO_OP
from dsdbd.meta.raft.log import records
from dsdbd.meta.raft.log.copies import restore_journal
from dsdbd.meta.raft.log.directory_lock import DirectoryLock
from dsdbd.meta.raft.log.membership import Change, encode_change, recover
from dsdbd.meta.raft.log.records import LogEntry
from dsdbd.meta.raft.log.snapshot import SnapshotHeader, decode_snapshot, encode_snapshot
from dsdbd.system.disk import durable_files, second_copy

_JOURNAL: Final = "raft.journal"
_SNAPSHOT: Final = "raft.snap"


class StoredLog(NamedTuple):
    """The contents of a stopped node's Raft log: voters, snapshot state, later commands and last index."""

    voters: frozenset[str]
    snapshot: bytes | None
    commands: tuple[tuple[int, bytes], ...]
    last_index: int


@contextlib.contextmanager
def locked(data_dir: Path) -> Iterator[None]:
    """Lock the Raft directory. Raises IdentityError if another process is using it."""
    lock = DirectoryLock(data_dir / "raft.lock")
    lock.acquire()
    try:
        yield
    finally:
        lock.release()


def read_stored(data_dir: Path) -> StoredLog | None:
    """Return a stopped node's Raft log, or None if it has never run. Raises CorruptData and OSError.

    The commands may include uncommitted entries.
    """
    found = _read(data_dir)
    if found is None:
        return None
    journal, snapshot = found
    applied = 0 if snapshot is None else snapshot[0].entry.log_index
    commands = tuple(
        (entry.log_index, entry.command[1:])
        for entry in journal.entries
        if entry.log_index > applied and entry.command[0] == ENTRY_COMMAND and len(entry.command) > 1
    )
    last_index = max([applied, *(entry.log_index for entry in journal.entries[-1:])])
    return StoredLog(_voters(journal, snapshot), None if snapshot is None else snapshot[1], commands, last_index)


def restore_from_copies(data_dir: Path) -> list[Path]:
    """Replace the damaged files of a stopped sole voter, and return them. Raises CorruptData and OSError."""
    journal, snapshot = data_dir / _JOURNAL, data_dir / _SNAPSHOT
    if not second_copy.path_of(journal).exists():
        return []
    restored = [journal] if restore_journal(journal) else []
    copy = second_copy.read(second_copy.path_of(snapshot))
    if _snapshot_index(copy) > (index := _snapshot_index(second_copy.read(snapshot))):
        second_copy.replace_damaged(snapshot, copy)
        restored.append(snapshot)
    elif index:
        second_copy.refresh(snapshot)
    return restored


def _snapshot_index(data: bytes) -> int:
    try:
        return decode_snapshot(data)[0].entry.log_index
    except CorruptData:
        return 0


def rename_voter(data_dir: Path, address: str) -> None:
    """Change the address of a stopped node that is the only voter; idempotent.

    The change is atomic and durable. Raises CorruptData, OSError, and ValueError if there are other voters.
    """
    found = _read(data_dir)
    if found is None:
        return
    journal, snapshot = found
    voters = _voters(journal, snapshot)
    if voters == {address}:
        return
    if len(voters) != 1:
        raise ValueError(f"there are {len(voters)} voters; only a sole voter can be renamed")
    (former,) = voters
    if journal.entries:
        journal.term, journal.vote = journal.term + 1, address
        for change in (Change("add", address), Change("rem", former)):
            command = bytes([ENTRY_MEMBERSHIP]) + encode_change(change)
            journal.entries.append(LogEntry(command, journal.entries[-1].log_index + 1, journal.term))
    else:
        # The node bootstrapped its cluster but never became the leader.
        journal.members = (address,)
    # A new salt invalidates any records left over from the old file.
    journal.salt = int.from_bytes(os.urandom(4))
    second_copy.discard(data_dir / _JOURNAL)
    durable_files.write_atomic(data_dir / _JOURNAL, records.encode_journal(journal))


def force_sole_voter(data_dir: Path, address: str, index: int, state: bytes) -> None:
    """Replace a stopped node's log with the snapshot ``state`` at ``index``, making it the only voter.

    The change is durable and idempotent. A crash leaves either the old log, or the new snapshot with the old journal,
    which the next startup clears. Raises CorruptData and OSError.
    """
    found = _read(data_dir)
    last_term = 0 if found is None else max([found[0].term, *(entry.term for entry in found[0].entries[-1:])])
    term = 1 + max(last_term, 0 if found is None or found[1] is None else found[1][0].entry.term)
    previous, entry = (LogEntry(bytes([ENTRY_NO_OP]), at, term) for at in (index - 1, index))
    journal = records.JournalContent(
        salt=int.from_bytes(os.urandom(4)),
        entries=[previous, entry],
        term=term,
        vote=address,
        commit_index=index,
        members=(address,),
    )
    durable_files.make_dirs(data_dir)
    for name in (_JOURNAL, _SNAPSHOT):
        second_copy.discard(data_dir / name)
    durable_files.write_atomic(
        data_dir / _SNAPSHOT, encode_snapshot(SnapshotHeader(entry, previous, (address,)), state)
    )
    durable_files.write_atomic(data_dir / _JOURNAL, records.encode_journal(journal))


def back_up_log(data_dir: Path, place: Path) -> None:
    """Hard-link a stopped node's journal and snapshot into ``place``, so that they survive being replaced."""
    durable_files.make_dirs(place)
    for name in (_JOURNAL, _SNAPSHOT):
        if (data_dir / name).exists() and not (place / name).exists():
            try:
                os.link(data_dir / name, place / name)
            except OSError:  # Not every file system supports hard links.
                durable_files.write_atomic(place / name, (data_dir / name).read_bytes())
    durable_files.fsync_dir(place)


def _read(data_dir: Path) -> tuple[records.JournalContent, tuple[SnapshotHeader, bytes] | None] | None:
    path = data_dir / _JOURNAL
    try:
        journal = records.replay(path.read_bytes())
    except FileNotFoundError:
        return None
    except CorruptData as error:
        raise CorruptData(f"the Raft journal {path} is corrupt: {error.message}") from None
    path = data_dir / _SNAPSHOT
    try:
        return journal, decode_snapshot(path.read_bytes())
    except FileNotFoundError:
        return journal, None
    except CorruptData as error:
        raise CorruptData(f"the Raft snapshot {path} is corrupt: {error.message}") from None


def _voters(journal: records.JournalContent, snapshot: tuple[SnapshotHeader, bytes] | None) -> frozenset[str]:
    return recover("", journal.members, None if snapshot is None else snapshot[0], journal.entries).members

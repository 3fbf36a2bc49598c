"""The durable Raft log: an append-only file that is synced before every vote and acknowledgement.

The camel-case methods implement pysyncobj's journal interface. Appending only writes, and ``sync`` makes all appended
records durable together. After a failed sync the file's contents are unknown, so every later sync also fails and the
node stops.
"""

from __future__ import annotations

import contextlib
import errno
import os
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final, overload

from dsdbd.errors import CorruptData
from dsdbd.meta.raft.faults import read_file
from dsdbd.meta.raft.log import records
from dsdbd.meta.raft.log.copies import JournalCopy
from dsdbd.meta.raft.log.records import JournalContent, LogEntry, RecordType
from dsdbd.system.disk import durable_files

_BEFORE_THE_FIRST: Final = LogEntry(b"", 0, 0)


class Journal:
    """The Raft log, term and vote of one node, stored in the file ``path``.

    ``first_members`` sets the initial voters of a new file and is ignored for an existing file. Raises CorruptData if
    the file is corrupt, and OSError if it cannot be read or written.
    """

    def __init__(self, path: Path, *, first_members: Sequence[str], may_copy: bool = False) -> None:
        self.path = path
        self._copy = JournalCopy(path) if may_copy else None
        self.is_copied = False
        self._failure: OSError | None = None
        self.fsyncs = 0
        self.compactions = 0
        existed = path.exists()
        if existed:
            state = self._load()
        else:
            state = JournalContent(salt=int.from_bytes(os.urandom(4)), members=tuple(first_members))
            durable_files.write_atomic(path, records.encode_journal(state))
        self._salt = state.salt
        self.base_members = state.members
        self._entries = state.entries
        self._term, self._vote = state.term, state.vote
        self._commit_index = self._commit_written = state.commit_index
        self._descriptor = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CLOEXEC)
        self.size_bytes = os.fstat(self._descriptor).st_size
        # If the previous process was killed, the bytes just read may exist only in the page cache.
        self._unsynced = existed
        self.synced_bytes = 0 if existed else self.size_bytes

    def _load(self) -> JournalContent:
        data = read_file(self.path)
        try:
            state = records.replay(data)
        except CorruptData as error:
            raise CorruptData(f"the Raft journal {self.path} is corrupt: {error.message}") from None
        if state.valid_bytes < len(data):
            # The process crashed before these bytes were synced, so they were never acknowledged.
            descriptor = os.open(self.path, os.O_WRONLY | os.O_CLOEXEC)
            try:
                os.ftruncate(descriptor, state.valid_bytes)
                os.fsync(descriptor)
            finally:
                os.close(descriptor)
        return state

    def _append(self, kind: RecordType, payload: bytes) -> None:
        data = records.encode_record(kind, payload, offset=self.size_bytes, synced=self.synced_bytes, salt=self._salt)
        try:
            written = os.write(self._descriptor, data)
            if written != len(data):
                raise OSError(errno.ENOSPC, "short write", str(self.path))
        except OSError:
            # Remove the partial record, so that the next record is not appended after it.
            os.ftruncate(self._descriptor, self.size_bytes)
            raise
        self.size_bytes += len(data)
        self._unsynced = True

    def sync(self) -> None:
        """Make all appended records durable. After an OSError, every later call raises the same error."""
        if self._failure is not None:
            raise self._failure
        if not self._unsynced:
            return
        try:
            if self._copy is not None:
                self._copy.keep(self.is_copied)
            os.fdatasync(self._descriptor)
            if self._copy is not None:
                self._copy.update(self._salt, self.size_bytes)
        except OSError as error:
            # The kernel may have dropped the pages, and would report success the next time.
            self._failure = error
            raise
        self.fsyncs += 1
        self._unsynced = False
        self.synced_bytes = self.size_bytes

    # --- methods used within this package

    @property
    def has_unsynced(self) -> bool:
        """Whether any appended records have not been synced to disk yet."""
        return self._unsynced

    @property
    def is_commit_written(self) -> bool:
        """Whether the file has the current commit index."""
        return self._commit_index == self._commit_written

    @property
    def last(self) -> LogEntry:
        """The newest log entry, or a dummy entry with index 0 if the log is empty, as after a failed snapshot."""
        return self._entries[-1] if self._entries else _BEFORE_THE_FIRST

    def copy_if(self, is_wanted: bool) -> None:
        """Decide whether the following syncs also update a second copy, which requires ``may_copy``."""
        self.is_copied = is_wanted and self._copy is not None

    def at(self, index: int) -> LogEntry | None:
        """Return the entry at ``index``, or None if it is not in the log."""
        position = index - self._entries[0].log_index if self._entries else -1
        return self._entries[position] if 0 <= position < len(self._entries) else None

    def after(self, index: int) -> Iterator[LogEntry]:
        """Yield the entries after log ``index``, newest first."""
        for entry in reversed(self._entries):
            if entry.log_index <= index:
                return
            yield entry

    def close(self) -> None:
        """Sync and close the file; idempotent. Raises OSError when the last sync fails."""
        if self._descriptor < 0:
            return
        try:
            if self._failure is None:
                self.sync()
                # The stored commit index speeds up the next startup. It is optional, so a full disk is ignored.
                with contextlib.suppress(OSError):
                    self.onOneSecondTimer()
        finally:
            os.close(self._descriptor)
            self._descriptor = -1

    def abandon(self) -> None:
        """Close the file without syncing after a failed startup, when no new record has been acknowledged."""
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1

    # --- for the library

    def __len__(self) -> int:
        return len(self._entries)

    @overload
    def __getitem__(self, item: int) -> LogEntry: ...
    @overload
    def __getitem__(self, item: slice) -> list[LogEntry]: ...
    def __getitem__(self, item: Any) -> Any:
        return self._entries[item]

    def add(self, command: bytes, idx: int, term: int) -> None:
        """Append an entry."""
        entry = LogEntry(bytes(command), idx, term)
        self._append(RecordType.ENTRY, records.entry_payload(entry))
        self._entries.append(entry)

    def clear(self) -> None:
        """Remove all entries, because a snapshot replaces them."""
        self._append(RecordType.CLEAR, b"")
        self._entries = []

    def deleteEntriesFrom(self, position: int) -> None:  # noqa: N802  the library's name
        """Truncate the Raft log to its first ``position`` entries."""
        self._append(RecordType.TRUNCATE, records.count_payload(position))
        del self._entries[position:]

    def deleteEntriesTo(self, position: int) -> None:  # noqa: N802  the library's name
        """Remove the first ``position`` entries, which a durable snapshot covers.

        The call does nothing unless at least two entries remain, because the library reads the last two. A crash before
        the rename leaves the uncompacted file, which the next startup aligns with the snapshot.
        """
        if not 0 < position <= len(self._entries) - 2:
            return
        left = self._entries[position:]
        self.sync()
        state = JournalContent(
            salt=int.from_bytes(os.urandom(4)),
            entries=left,
            term=self._term,
            vote=self._vote,
            commit_index=self._commit_index,
            members=self.base_members,
        )
        durable_files.write_atomic(self.path, records.encode_journal(state))
        os.close(self._descriptor)
        self._descriptor = os.open(self.path, os.O_WRONLY | os.O_APPEND | os.O_CLOEXEC)
        self._salt, self._entries = state.salt, left
        self._commit_written = self._commit_index
        self.size_bytes = self.synced_bytes = os.fstat(self._descriptor).st_size
        self.compactions += 1
        self._unsynced = self.is_copied

    def setCurrentTerm(self, term: int, vote: str | None) -> None:  # noqa: N802  the library's name
        """Store the term and vote durably."""
        if (term, vote) == (self._term, self._vote):
            return
        self._append(RecordType.VOTE, records.vote_payload(term, vote))
        self.sync()
        self._term, self._vote = term, vote

    def getCurrentTerm(self) -> int:  # noqa: N802  the library's name
        """Return the stored term."""
        return self._term

    def getVotedForNodeId(self) -> str | None:  # noqa: N802  the library's name
        """Return the candidate voted for in the stored term."""
        return self._vote

    def setRaftCommitIndex(self, index: int) -> None:  # noqa: N802  the library's name
        """Set the commit index; it is written to the file within a second."""
        self._commit_index = index

    def getRaftCommitIndex(self) -> int:  # noqa: N802  the library's name
        """Return the stored commit index, capped at the index of the last log entry."""
        return min(self._commit_index, self._entries[-1].log_index) if self._entries else 1

    def onOneSecondTimer(self) -> None:  # noqa: N802  the library's name
        """Write the commit index if it has changed. The record is not synced, because losing it is harmless."""
        if self._commit_index != self._commit_written:
            unsynced = self._unsynced
            self._append(RecordType.COMMIT, records.count_payload(self._commit_index))
            self._unsynced = unsynced
            self._commit_written = self._commit_index

    def _destroy(self) -> None:
        self.close()

"""Snapshots of the state machine: their encoding (pure), and the store that writes, sends and receives them.

::

    file = "DSDBSNAP" | u32 CRC-32 of the rest | u32 header size | MessagePack header | zlib(state)
    header = [entry at the snapshot's index, entry before it, voters at that index, size of the state]
"""

from __future__ import annotations

import struct
import threading
import zlib
from pathlib import Path
from typing import Any, Final, NamedTuple, Protocol

import structlog

from dsdbd import limits
from dsdbd.errors import CorruptData
from dsdbd.meta.raft import codec
from dsdbd.meta.raft.faults import read_file
from dsdbd.meta.raft.library import LONG_AGO_S, SERIALIZER_STATE, Node, TCPNode, monotonic_s
from dsdbd.meta.raft.log.records import LogEntry
from dsdbd.system.disk import durable_files, second_copy

log = structlog.get_logger("raft")

MAGIC: Final = b"DSDBSNAP"
_PREFIX: Final = struct.Struct("<8sII")
RETRY_AFTER_FAILURE_S: Final = 30.0
"""The delay after a failed snapshot, so that a node with a full disk does not retry constantly."""


class SnapshotHeader(NamedTuple):
    """The position of a snapshot in the log: its last entry, the preceding entry, and the voters at that point."""

    entry: LogEntry
    previous: LogEntry
    voters: tuple[str, ...]


def encode_snapshot(header: SnapshotHeader, state: bytes) -> bytes:
    """Return the bytes of a snapshot file."""
    head = codec.encode((header.entry, header.previous, list(header.voters), len(state)))
    body = head + zlib.compress(state, 1)
    return _PREFIX.pack(MAGIC, zlib.crc32(body, len(head)), len(head)) + body


def decode_snapshot(data: bytes) -> tuple[SnapshotHeader, bytes]:
    """Return a snapshot's header and state. Raises CorruptData for a checksum mismatch or an oversized snapshot."""
    if len(data) < _PREFIX.size:
        raise CorruptData("the file is shorter than its header")
    magic, crc, head_bytes = _PREFIX.unpack_from(data)
    body = memoryview(data)[_PREFIX.size :]
    if magic != MAGIC or zlib.crc32(body, head_bytes) != crc:
        raise CorruptData("checksum mismatch")
    try:
        entry, previous, voters, size_bytes = codec.decode(body[:head_bytes])
        header = SnapshotHeader(LogEntry(*entry), LogEntry(*previous), tuple(voters))
        if size_bytes > limits.MAX_RAFT_SNAPSHOT_BYTES:
            raise CorruptData(f"the uncompressed size of {size_bytes} bytes exceeds the limit")
        # Allow one extra byte, to detect a state that is longer than the header declares.
        state = zlib.decompressobj().decompress(body[head_bytes:], size_bytes + 1)
    except (ValueError, TypeError, zlib.error) as error:
        raise CorruptData(f"invalid snapshot data: {error}") from None
    if len(state) != size_bytes:
        raise CorruptData("the size of the state does not match the header")
    return header, state


class Snapshotted(Protocol):
    """The methods of a Raft node that its snapshot store calls."""

    def dump_state(self) -> bytes: ...  # noqa: D102  a Protocol of one caller
    def load_state(self, state: bytes) -> None: ...  # noqa: D102
    def voters_at(self, index: int) -> tuple[str, ...]: ...  # noqa: D102
    def wants_snapshot(self, header: SnapshotHeader) -> bool: ...  # noqa: D102


class SnapshotStore:
    """A replacement for pysyncobj's serializer, with the same interface but no forking or pickling.

    The state is dumped on the Raft thread for consistency, and a worker thread then compresses, writes and syncs it. A
    received snapshot is validated before it replaces the stored one. ``in_background=False`` waits for the worker.
    """

    def __init__(self, path: Path, owner: Snapshotted, *, chunk_bytes: int, in_background: bool = True) -> None:
        self.path = path
        self._owner = owner
        self._chunk_bytes = chunk_bytes
        self._in_background = in_background
        self._worker: threading.Thread | None = None
        self._written: SnapshotHeader | None = None
        self._log_id = 0
        self._not_before_s = LONG_AGO_S
        self._sending: dict[Node, tuple[bytes, int]] = {}
        self._receiving: list[bytes] | None = None
        self._receiving_bytes = 0
        self.index = 0
        self.is_copied = False
        """Whether new snapshots get a second copy."""
        self.voters: tuple[str, ...] = ()

    def read(self) -> tuple[SnapshotHeader, bytes] | None:
        """Return the stored snapshot, or None if there is none. Raises CorruptData or OSError."""
        if not self.path.exists():
            return None
        try:
            header, state = decode_snapshot(read_file(self.path))
        except CorruptData as error:
            raise CorruptData(f"the Raft snapshot {self.path} is corrupt: {error.message}") from None
        self.index = header.entry.log_index
        return header, state

    @property
    def is_writing(self) -> bool:
        """Whether a snapshot has been started, and its outcome has not been reported yet."""
        return self._worker is not None

    def wait(self) -> None:
        """Wait until any snapshot that is being written has finished."""
        if self._worker is not None:
            self._worker.join()

    # --- for the library

    def checkSerializing(self) -> tuple[int, int | None]:  # noqa: N802  the library's name
        """Return the status of the snapshot writer; success or failure is reported only once."""
        if self._worker is None:
            return SERIALIZER_STATE.NOT_SERIALIZING, None
        if self._worker.is_alive():
            return SERIALIZER_STATE.SERIALIZING, self._log_id
        self._worker = None
        self._sending.clear()
        if self._written is None:
            self._not_before_s = monotonic_s() + RETRY_AFTER_FAILURE_S
            return SERIALIZER_STATE.FAILED, self._log_id
        self.index = self._written.entry.log_index
        return SERIALIZER_STATE.SUCCESS, self._log_id

    def serialize(self, data: tuple[Any, Any, Any, Any], log_id: int) -> None:
        """Start writing a snapshot up to the log entry ``data[1]``.

        pysyncobj afterwards removes the log entries up to ``log_id``.
        """
        if self._worker is not None or monotonic_s() < self._not_before_s:
            return
        entry, previous = LogEntry(*data[1]), LogEntry(*data[2])
        # The voters as of that entry: a later, uncommitted change may still be rolled back.
        header = SnapshotHeader(entry, previous, self._owner.voters_at(entry.log_index))
        try:
            state = self._owner.dump_state()
        except Exception:
            self._not_before_s = monotonic_s() + RETRY_AFTER_FAILURE_S
            log.exception("state machine could not be dumped, Raft journal not compacted")
            return
        self._log_id, self._written = log_id, None
        self._worker = threading.Thread(target=self._write, args=(header, state), name="raft-snapshot")
        self._worker.start()
        if not self._in_background:
            self._worker.join()

    def _write(self, header: SnapshotHeader, state: bytes) -> None:
        try:
            if len(state) > limits.MAX_RAFT_SNAPSHOT_BYTES:
                raise CorruptData(f"the metadata state ({len(state)} bytes) exceeds the snapshot size limit")
            self._store(encode_snapshot(header, state))
            self._written = header
        except (OSError, CorruptData) as error:
            log.error("Raft snapshot not written", path=str(self.path), reason=str(error))

    def _store(self, blob: bytes) -> None:
        durable_files.write_atomic(self.path, blob)
        if self.is_copied:
            second_copy.store(self.path, blob)
        else:
            second_copy.discard(self.path)

    def deserialize(self) -> tuple[None, LogEntry, LogEntry, set[Node]]:
        """Load the stored snapshot into the state machine."""
        stored = self.read()
        if stored is None:
            raise CorruptData(f"the Raft snapshot {self.path} no longer exists")
        header, state = stored
        self._owner.load_state(state)
        self.voters = header.voters
        return None, header.entry, header.previous, {TCPNode(voter) for voter in header.voters}

    def getTransmissionData(self, node: Node) -> tuple[bytes, bool, bool] | None:  # noqa: N802  the library's name
        """Return the next snapshot chunk for ``node`` as (bytes, first, last); the last chunk is empty.

        Returns None only if no snapshot exists. While a newer snapshot is being written, the older one is sent, because
        it still matches the log and None would make the library flood the follower with empty messages.
        """
        sending = self._sending.get(node)
        if sending is None:
            try:
                sending = self.path.read_bytes(), 0
            except OSError:
                return None
        blob, position = sending
        chunk = blob[position : position + self._chunk_bytes]
        if chunk:
            self._sending[node] = blob, position + len(chunk)
        else:
            self._sending.pop(node, None)
        return chunk, position == 0, not chunk

    def setTransmissionData(self, serialized: tuple[bytes, bool, bool] | None) -> bool:  # noqa: N802  the library's name
        """Receive a chunk from the leader; return True once the snapshot is complete, valid and stored if needed.

        Raises CorruptData for an invalid snapshot, which causes a reconnect.
        """
        if serialized is None:
            return False
        chunk, first, last = serialized
        if first:
            self._receiving, self._receiving_bytes = [], 0
        if self._receiving is None:
            return False
        self._receiving_bytes += len(chunk)
        if self._receiving_bytes > limits.MAX_RAFT_SNAPSHOT_BYTES:
            self._receiving = None
            raise CorruptData("the snapshot from the leader exceeds the size limit")
        self._receiving.append(chunk)
        if not last:
            return False
        blob, self._receiving = b"".join(self._receiving), None
        header, _ = decode_snapshot(blob)
        if self._owner.wants_snapshot(header):
            # Wait for any local snapshot that is being written, so that it cannot overwrite the newer snapshot.
            self.wait()
            self._written = None
            self._store(blob)
        return True

    def cancelTransmisstion(self, node: Node) -> None:  # noqa: N802  the library's name
        """Cancel the snapshot transfer to ``node``."""
        self._sending.pop(node, None)

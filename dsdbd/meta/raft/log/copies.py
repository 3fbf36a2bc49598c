"""Second copies of a sole voter's journal and snapshot, which no peer can replace if a power failure damages them.

::

    journal copy = "DSDBCOPY" | u64 journal size | u32 CRC-32 of the preceding bytes | journal        (little endian)

A copy is synced after its original and before anything is acknowledged, so it is complete or absent, but never
outdated. A truncated journal still looks valid; only the size in the copy's header reveals the loss. That size
can lag behind the copy's last records.
"""

from __future__ import annotations

import contextlib
import os
import struct
import zlib
from pathlib import Path
from typing import Final

import structlog

from dsdbd.errors import CorruptData
from dsdbd.meta.raft.library import LONG_AGO_S, monotonic_s
from dsdbd.meta.raft.log import records
from dsdbd.system.disk import durable_files, second_copy

log = structlog.get_logger("raft")
_MAGIC: Final = b"DSDBCOPY"
_HEADER: Final = struct.Struct("<8sQI")
_RETRY_S: Final = 30.0


def _header(size_bytes: int) -> bytes:
    return _HEADER.pack(_MAGIC, size_bytes, zlib.crc32(_MAGIC + size_bytes.to_bytes(8, "little")))


class JournalCopy:
    """Keeps the copy of the journal ``path`` up to date, while ``keep`` has last been called with True."""

    def __init__(self, path: Path) -> None:
        self._original, self._path = path, second_copy.path_of(path)
        self._is_wanted: bool | None = None
        self._copied: tuple[int, int] | None = None
        """The salt and the size of the journal in the copy, or None if this process has not written one."""
        self._retry_s = LONG_AGO_S

    def keep(self, is_wanted: bool) -> None:
        """Start or stop keeping the copy. Raises OSError."""
        if not is_wanted and self._is_wanted is not False:
            self._discard()
        self._is_wanted = is_wanted

    def update(self, salt: int, size_bytes: int) -> None:
        """Copy the synced part of the journal. Raises OSError only if an outdated copy cannot be removed."""
        if not self._is_wanted or self._copied == (salt, size_bytes) or monotonic_s() < self._retry_s:
            return
        start = self._copied[1] if self._copied is not None and self._copied[0] == salt else 0
        try:
            with self._original.open("rb") as original:
                original.seek(start)
                data = original.read(size_bytes - start)
            if start:
                self._append(data, start)
            else:
                durable_files.write_atomic(self._path, [_header(size_bytes), data])
            self._copied = salt, size_bytes
        except OSError as error:
            log.warning("second copy not written", path=str(self._path), reason=error.strerror)
            self._retry_s = monotonic_s() + _RETRY_S
            self._discard()

    def _append(self, data: bytes, start: int) -> None:
        with self._path.open("r+b") as file:
            file.seek(_HEADER.size + start)
            file.write(data)
            file.flush()
            os.fdatasync(file.fileno())
            # The size follows its records, so that a power failure never makes an intact copy look truncated.
            file.seek(0)
            file.write(_header(start + len(data)))

    def _discard(self) -> None:
        self._copied = None
        second_copy.discard(self._original)


def restore_journal(path: Path) -> bool:
    """Replace a journal that is damaged or lacks records of its copy, and return True if it was replaced.

    Raises CorruptData if the journal may have lost records and the copy is damaged too, and OSError.
    """
    copy = second_copy.read(second_copy.path_of(path))
    size_bytes = _HEADER.unpack_from(copy)[1] if len(copy) >= _HEADER.size else 0
    data, stored = copy[_HEADER.size :], second_copy.read(path)
    has_header = copy.startswith(_header(size_bytes))
    original, copied = _replay(stored), (_replay(data) or _replay(data[:size_bytes])) if has_header else None
    if copied is None or copied.valid_bytes < size_bytes:
        # Without the size in its copy, a partial record may be a synced one. Zeros remain of ordinary unsynced appends.
        is_same_file = has_header and original is not None and data.startswith(records.file_header(original.salt))
        if original is not None and original.valid_bytes < (size_bytes if is_same_file else len(stored.rstrip(b"\0"))):
            raise CorruptData(f"the Raft journal {path} has lost its end, and its second copy is damaged too")
        return False
    if original is not None and _position(original) >= _position(copied):
        return False
    second_copy.replace_damaged(path, data[: copied.valid_bytes])
    return True


def _replay(data: bytes) -> records.JournalContent | None:
    with contextlib.suppress(CorruptData):
        return records.replay(data)
    return None


def _position(journal: records.JournalContent) -> tuple[int, int]:
    return journal.term, journal.entries[-1].log_index if journal.entries else 0

"""Remembers the copied shards whose points have matched their owner's digests, so that they are decoded only once.

An earlier manifest does not prove this, because a quick backup omits the comparison. A missing or damaged entry only
causes another comparison.
"""

from __future__ import annotations

import contextlib
import hashlib
from typing import TYPE_CHECKING

import msgspec

from dsdb_cli.errors import ShellError

if TYPE_CHECKING:
    from collections.abc import Iterable

    from dsdb_tools.backup.files.backup_files import BackupFiles
    from dsdbd.coordinator.backup.manifest import ShardRecord

VERIFIED_FILE = ".verified"


class VerifiedShards:
    """The verified shards of one destination."""

    def __init__(self, files: BackupFiles) -> None:
        self._files = files
        self._keys: set[bytes] = set()

    def __contains__(self, record: ShardRecord) -> bool:
        return _key(record) in self._keys

    def add(self, record: ShardRecord) -> None:
        """Record that the points in a shard's files match its digests."""
        self._keys.add(_key(record))

    def load(self) -> None:
        """Read the entries of earlier backups."""
        with contextlib.suppress(OSError, ShellError):
            self._keys = set(self._files.read(VERIFIED_FILE).split())

    def save(self, records: Iterable[ShardRecord]) -> None:
        """Store the entries of the given shards, and discard the others."""
        if self._keys:
            with contextlib.suppress(OSError, ShellError):
                self._files.write(VERIFIED_FILE, b"\n".join(sorted(self._keys.intersection(map(_key, records)))))


def _key(record: ShardRecord) -> bytes:
    """Hash everything that the comparison depends on. The entries of the files include their checksums."""
    inputs = record.start_ns, record.end_ns, record.files, record.tombstones, sorted((record.digests or {}).items())
    # Tombstones that were read from a manifest are indented.
    return hashlib.sha256(msgspec.json.format(msgspec.json.encode(inputs), indent=-1)).hexdigest().encode()

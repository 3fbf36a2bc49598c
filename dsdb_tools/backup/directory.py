"""Manages the backups in one destination: a manifest ``meta.NN`` per backup, and directories of segment files.

The manifest is written last. The files of an interrupted backup are named with its number, and the next backup removes
them. The next backup also finishes any interrupted removal of an old backup, whose manifest is named
``meta.NN.pending``.

A reader, such as a restore, marks a manifest as in use and then checks that it exists. The removal of an old backup
renames its manifest and then checks that it is not in use. However these steps interleave, a reader either has access
to all of its files or never starts.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import re
from typing import TYPE_CHECKING, NamedTuple

from dsdb_tools.backup.retention import BackupAge, age_of, outdated, referenced_paths
from dsdbd.coordinator.backup.manifest import decode_manifest, encode_manifest, manifest_number
from dsdbd.errors import CorruptData, NotFound
from dsdbd.storage.path_names import escape_name

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping
    from pathlib import Path

    from dsdb_tools.backup.files.backup_files import BackupFiles
    from dsdbd.coordinator.backup.manifest import FileRecord, Manifest, ShardEntry, ShardRecord

PENDING = ".pending"
_SHARD_DIRECTORY = re.compile(r".+\.[0-9]{5,20}\.([0-9]{2,6})(\.pending)?")
"""Version 0.1.0 gave a shard's backup directory the suffix ``.pending`` until the shard was completely copied."""
_PENDING_MANIFEST = re.compile(r"meta\.[0-9]{2,6}\.pending")
_CHUNK_BYTES = 1 << 20


class Removal(NamedTuple):
    """The numbers of the obsolete backups that were removed, and of the backups kept because they are being read."""

    removed: list[int]
    in_use: list[int]


class BackupDirectory:
    """The backups in one destination. Methods raise OSError, or ShellError if a bucket cannot be used."""

    def __init__(self, files: BackupFiles) -> None:
        self.files = files

    def numbers(self) -> list[int]:
        """Return the backup numbers, oldest first."""
        return sorted(number for name in self.files.names() if (number := manifest_number(name)) is not None)

    def shown(self, number: int) -> str:
        """Return the path of a backup's manifest, for use in messages."""
        return self.files.shown(manifest_name(number))

    def read(self, number: int) -> Manifest:
        """Read a backup's manifest. Raises NotFound if it is missing, or CorruptData if it is corrupt."""
        return self._read(manifest_name(number))

    def _read(self, name: str) -> Manifest:
        try:
            return decode_manifest(self.files.read(name))
        except FileNotFoundError:
            raise NotFound(f"backup {self.files.shown(name)} does not exist") from None
        except CorruptData as error:
            raise CorruptData(f"{self.files.shown(name)} is not a valid backup manifest: {error.message}") from error

    def newest(self) -> int:
        """Return the number of the newest backup. Raises NotFound if there are no backups."""
        numbers = self.numbers()
        if not numbers:
            raise NotFound(f"{self.files.place} contains no backup: the file meta.00 does not exist")
        return numbers[-1]

    def begin(self) -> int:
        """Remove the files of any interrupted backup, and return the next backup number. Raises CorruptData."""
        self._remove_pending()
        numbers = self.numbers()
        number = numbers[-1] + 1 if numbers else 0
        self._remove_shards(lambda own, is_pending: is_pending or own >= number)
        return number

    def _remove_shards(self, is_left: Callable[[int, bool], bool]) -> None:
        for name in self.files.names():
            found = _SHARD_DIRECTORY.fullmatch(name)
            if found is not None and is_left(int(found[1]), found[2] is not None):
                self.files.remove_tree(name)

    def shard_directory(self, shard: ShardEntry | ShardRecord, number: int) -> str:
        """Return the name of the directory for the segment files that backup ``number`` copies from a shard."""
        database, policy = escape_name(shard.database), escape_name(shard.policy)
        return f"{database[:100]}.{policy[:100]}.{shard.id:05d}.{number:02d}"

    def finish(self, number: int, manifest: Manifest) -> None:
        """Durably write the manifest, which completes the backup.

        The manifest contains password hashes, so only the user who runs the backup may read it.
        """
        self.files.write(manifest_name(number), encode_manifest(manifest))

    def ages(self) -> dict[int, BackupAge]:
        """Return, by backup number, the properties that determine whether ``-keep`` removes each backup.

        Raises CorruptData if a manifest is corrupt.
        """
        return {number: age_of(self.read(number)) for number in self.numbers()}

    @contextlib.contextmanager
    def protect(self, numbers: Iterable[int]) -> Iterator[str]:
        """Prevent retention from removing the given backups while the context is active.

        If the backups cannot be protected, the context manager yields the reason. After entering the context, the
        caller must check that the backups still exist.
        """
        with contextlib.ExitStack() as stack:
            problems = [stack.enter_context(self.files.protect(manifest_name(number))) for number in numbers]
            yield next(filter(None, problems), "")

    def remove_outdated(self, keep: int, every_ns: int = 0) -> Removal:
        """Remove the old backups that exceed the number of backups to keep (see ``outdated``).

        Raises CorruptData, before anything is removed, if a manifest cannot be read.
        """
        return self.remove(outdated(self.ages(), keep, every_ns))

    def remove(self, numbers: list[int]) -> Removal:
        """Remove backups unless they are being read. Files that another backup references are kept.

        If the removal is interrupted, the manifests are left with the suffix ``.pending`` and are ignored. The next
        backup removes their files.
        """
        protected = self.files.protected({name: name for name in map(manifest_name, numbers)})
        in_use = [number for number in numbers if manifest_name(number) in protected]
        removed = [number for number in numbers if number not in in_use]
        for number in removed:
            self.files.rename(manifest_name(number), manifest_name(number) + PENDING)
        self._remove_pending()
        return Removal(removed, in_use)

    def _remove_pending(self) -> None:
        """Finish removing the old backups whose manifests were renamed to ``.pending``, unless a reader is using them.

        The files that only these manifests reference are removed first, and then the manifests. A manifest may exist
        under both its old and new names, because renaming in a bucket is done by copying. In that case, its files are
        kept.
        """
        pending = {name.removesuffix(PENDING): name for name in self.files.names() if _PENDING_MANIFEST.fullmatch(name)}
        if not pending:
            return
        in_use = [pending.pop(name) for name in self.files.protected(pending)]
        referenced = referenced_paths(map(self._read, [*map(manifest_name, self.numbers()), *in_use]))
        for manifest in sorted(pending.values()):
            paths = referenced_paths([self._read(manifest)]) - referenced
            self.files.remove(sorted(path for path in paths if _is_inside(path)))
            self.files.remove([manifest])

    def discard(self, number: int) -> None:
        """Remove an unfinished backup: first its manifest, if it exists, and then its files.

        A crash between these steps leaves files without a manifest, but never a manifest without its files.
        """
        self.files.remove([manifest_name(number)])
        self._remove_shards(lambda own, _: own == number)

    def damages(self, shard: ShardRecord, near: Mapping[str, Path]) -> list[str]:
        """Checksum a shard's files, and return a message for each file that is missing or differs from the manifest.

        ``near`` maps each path in the backup to a local path.
        """
        found = (self._integrity_error(file, near[file.path]) for file in shard.files if file.path)
        return [damage for damage in found if damage]

    def _integrity_error(self, file: FileRecord, path: Path) -> str:
        shown = self.files.shown(file.path)
        try:
            size_bytes, sha256 = checksum(path)
        except FileNotFoundError:
            return f"{shown} is missing, but the backup's manifest lists it"
        if (size_bytes, sha256) == (file.size_bytes, file.sha256):
            return ""
        return (
            f"{shown} is corrupt: it is {size_bytes} bytes with SHA-256 {sha256}, but the manifest lists "
            f"{file.size_bytes} bytes and {file.sha256}"
        )


def manifest_name(number: int) -> str:
    """Return the file name of a backup's manifest: ``meta.NN``."""
    return f"meta.{number:02d}"


def _is_inside(path: str) -> bool:
    """Return True if a path from a manifest is inside a shard directory, and is therefore safe to remove."""
    parts = path.split("/")
    return ".." not in parts and _SHARD_DIRECTORY.fullmatch(parts[0]) is not None


def checksum(path: Path) -> tuple[int, str]:
    """Return the size and SHA-256 of a file, bypassing the page cache if possible. Raises OSError."""
    digest = hashlib.sha256()
    size_bytes = 0
    with path.open("rb") as file:
        # Drop the cached pages, because reading from the page cache would hide a failed write.
        if hasattr(os, "posix_fadvise"):
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        while piece := file.read(_CHUNK_BYTES):
            digest.update(piece)
            size_bytes += len(piece)
    return size_bytes, digest.hexdigest()

"""Access to the files of a shard that does not require the shard to be loaded."""

from __future__ import annotations

from collections.abc import Hashable, Iterable
from pathlib import Path

from dsdbd.errors import CorruptData
from dsdbd.storage.manifest.contents import Manifest, shard_fingerprint
from dsdbd.storage.manifest.listing import ListedFile, Listing, list_files
from dsdbd.storage.manifest.losses import unexplained_removals
from dsdbd.storage.manifest.manifest_file import MANIFEST_FILE
from dsdbd.storage.nonblocking import locked
from dsdbd.storage.problems import CORRUPT_DIR, may_exist
from dsdbd.storage.shard.directory import SHARD_INFO_FILE, TOMBSTONES_FILE
from dsdbd.storage.shard.state import ShardState
from dsdbd.storage.unreachable import check_missing_segment


class DiskFiles:
    """The shard as its manifest sees it (see ``ShardFiles``). ``state`` is the shard's current state."""

    def __init__(self, state: ShardState) -> None:
        self.state = state
        self._identity = object()

    def version(self) -> Hashable:
        """Return a value that is unique to this shard, and changes whenever its files or tombstones may have."""
        state = self.state
        with locked(state.lock):
            # A flush removes its rows from memory before it counts its files, so that removal must change the version.
            rows = (state.other_changes,) if state.heads() else state.changes
            tombstones = len(state.tombstones.all) if state.loaded else 0
            return self._identity, rows, state.file_changes, state.generations.removals, tombstones, state.dropped

    def listing(self, directories: Iterable[str] | None = None) -> Listing:
        """List all or some subdirectories of the shard, and report the quarantined files in them. Raises OSError."""
        state = self.state
        with state.directory.reaching(needs_directory=not state.generations.was_loaded):
            withdrawn = state.generations.withdrawn()
            listing = list_files(state.directory.path, withdrawn, () if state.dropped else directories)
        for directory in listing.with_corrupt:
            state.directory.report_quarantined(directory)
        return listing

    def encoded_tombstones(self) -> bytes:
        """Return the contents of the tombstone file, after quarantining it if it is corrupt. Raises OSError."""
        self.state.load_tombstones()
        return self.state.directory.encoded_tombstones()

    def quarantine(self, path: Path, error: CorruptData) -> None:
        """Remove a corrupt segment file from the shard and move it to ``corrupt/``."""
        with self.state.files_lock:
            self.state.quarantine_file(path, error)

    def quarantine_missing(self) -> None:
        """Record the loss of the loaded files that have disappeared. Raises OSError."""
        self.state.quarantine_missing()

    def quarantine_lost(self, old: Manifest, new: Manifest, *, was_checked: bool) -> None:
        """Record the loss of files that only ``old`` has, if the shard has never been loaded. Raises OSError."""
        state = self.state
        if not state.dropped and not may_exist(state.directory.path / TOMBSTONES_FILE):
            self._check_tombstones(old)
        if state.generations.was_loaded or state.dropped:
            return
        # Only a loaded shard removes files.
        gone = {file.path for file in old.files} - {file.path for file in new.files}
        if gone and not was_checked:
            gone = self._lost_before_startup(old, new)
        if gone:
            self._check_reachable([file for file in old.files if file.path in gone])
        paths = {state.directory.path / path for path in gone}
        state.quarantine_missing(list(paths - state.generations.corrupt_paths))

    def _check_reachable(self, missing: Iterable[ListedFile]) -> None:
        """Raise Unreachable if missing files may be on a disk that is not mounted."""
        directory = self.state.directory
        with directory.reaching():
            manifest = directory.path / MANIFEST_FILE
            listed_ns = manifest.stat().st_ctime_ns if may_exist(manifest) else 0
            for file in missing:
                # A file that was copied here can have a modification time in the future.
                check_missing_segment(directory.path / file.path, min(file.modified_ns, listed_ns))

    def _check_tombstones(self, old: Manifest) -> None:
        """Restore or report a missing tombstone file that existed for ``old``. Only quarantine removes that file."""
        directory = self.state.directory
        if shard_fingerprint(old.files, b"") == old.fingerprint or not may_exist(directory.path):
            return
        if known := self.state.tombstones.all:
            directory.store_tombstones(known)
        elif _modified_ns(directory.path / CORRUPT_DIR) < _modified_ns(directory.path / MANIFEST_FILE):
            path = directory.path / TOMBSTONES_FILE
            directory.quarantine(path, CorruptData(f"tombstone file {path} has disappeared"))

    def _lost_before_startup(self, old: Manifest, new: Manifest) -> set[str]:
        """Return the missing files that no delete, compaction or quarantine after ``old`` can explain."""
        root = self.state.directory.path
        if _modified_ns(root / SHARD_INFO_FILE) >= (written_ns := _modified_ns(root / MANIFEST_FILE)):
            return set()
        return {
            path
            for path in unexplained_removals(old, new)
            if _modified_ns((root / path).with_name(CORRUPT_DIR)) < written_ns
        }


def _modified_ns(path: Path) -> int:
    try:
        return path.stat().st_mtime_ns
    except FileNotFoundError:
        return 0

"""Keeps the manifest of one shard in agreement with the shard's directory."""

from __future__ import annotations

import threading
from collections.abc import Hashable, Iterable, Mapping
from pathlib import Path
from typing import Protocol

from dsdbd.errors import CorruptData
from dsdbd.model.sized_cache import SizedCache
from dsdbd.storage.manifest.contents import FileParts, Manifest, Part, shard_fingerprint
from dsdbd.storage.manifest.description import describe_segment, describe_shared
from dsdbd.storage.manifest.listing import SHARED_DIR, ListedFile, Listing
from dsdbd.storage.manifest.manifest_file import (
    MANIFEST_FILE,
    NoteLocation,
    read_manifest,
    read_note_index,
    read_notes,
    write_manifest,
)
from dsdbd.storage.nonblocking import check_may_read
from dsdbd.storage.path_names import escape_name, measurement_directory
from dsdbd.storage.problems import CORRUPT_DIR, may_exist

_NOTE_BYTES = 350
"""The memory used by an entry in the index of notes."""


class ShardFiles(Protocol):
    """The shard that a manifest describes. Every method except ``version`` requires the shard's ``files_lock``."""

    def version(self) -> Hashable:
        """Return a value that changes whenever the shard's files or tombstones may have changed."""

    def listing(self, directories: Iterable[str] | None = None) -> Listing:
        """List all or some subdirectories of the shard."""

    def encoded_tombstones(self) -> bytes:
        """Return the contents of the tombstone file."""

    def quarantine(self, path: Path, error: CorruptData) -> None:
        """Remove a corrupt segment file from the shard, so that ``listing`` omits it."""

    def quarantine_missing(self) -> None:
        """Record the loss of the loaded files that have disappeared."""

    def quarantine_lost(self, old: Manifest, new: Manifest, *, was_checked: bool) -> None:
        """Record the loss of files that only ``old`` has. ``was_checked`` means that it was current after startup."""


class ShardManifest:
    """The manifest of one shard. All methods are thread-safe, and may raise OSError and WouldBlock.

    A note is further derived data, such as a digest. Its basis is the fingerprint of the manifest or of one file, and
    the note is discarded when that fingerprint changes. A note with an empty basis is always kept. Notes can be lost.
    """

    def __init__(self, root: Path, files: ShardFiles, files_lock: threading.RLock, cache: SizedCache) -> None:
        self._root = root
        self._files = files
        self._lock = files_lock
        self._cache = cache
        self._key, self._index_key = object(), object()
        self._checked: tuple[Hashable, bytes] = None, b""
        """The shard's version and fingerprint when the whole directory was last listed."""
        self.has_leftovers = False
        """Whether the last listing of the whole directory found files that loading the shard would remove."""

    def current(self) -> Manifest:
        """Return the manifest, after rebuilding the entries that do not match the directory."""
        manifest: Manifest | None = self._cache.get(self._key)
        if manifest is not None and self._is_checked(manifest):
            return manifest
        check_may_read()
        with self._lock:
            manifest = self._stored()
            return manifest if manifest is not None and self._is_checked(manifest) else self._refresh(manifest)

    def estimate(self) -> Manifest:
        """Return a manifest that may be outdated, for decisions that cannot change a result."""
        return self._stored() or self.current()

    def parts_of(self, measurement: str) -> list[Part]:
        """Return the current parts of a measurement, without examining the files of other measurements."""
        manifest = self.estimate()
        if not self._is_checked(manifest):
            check_may_read()
            directories = {SHARED_DIR, measurement_directory(self._root, escape_name(measurement)).name}
            with self._lock:
                files = self._files.listing([*directories, CORRUPT_DIR]).files
                if files != sorted(file for name in directories for file in manifest.files_in(name)):
                    manifest = self.current()
        return manifest.parts_of(measurement)

    def recheck(self) -> None:
        """Compare the manifest with the directory, and treat files that have disappeared like corrupt ones."""
        check_may_read()
        with self._lock:
            self._refresh(self._stored())

    def recheck_if_incomplete(self) -> None:
        """Call ``recheck`` if the stored manifest lists a file that does not exist."""
        manifest = self._cache.get(self._key) or (self._stored() if may_exist(self._root / MANIFEST_FILE) else None)
        if manifest is not None and not all(may_exist(self._root / file.path) for file in manifest.files):
            self.recheck()

    def note(self, key: str, basis: bytes) -> bytes | None:
        """Return the value of a note, or None if there is no intact note with this key and basis."""
        check_may_read()
        with self._lock:
            location = self._note_index().get(key)
            if location is None or location.basis != basis:
                return None
            return read_notes(self._root / MANIFEST_FILE, {key: location}).get(key)

    def store_notes(self, notes: Mapping[str, tuple[bytes, bytes]]) -> None:
        """Add or replace notes, given as a basis and a value by key. Each call rewrites the manifest file."""
        check_may_read()
        with self._lock:
            self._write(self.current(), notes)

    def _is_checked(self, manifest: Manifest) -> bool:
        return self._checked == (self._files.version(), manifest.fingerprint)

    def _stored(self) -> Manifest | None:
        manifest: Manifest | None = self._cache.get(self._key)
        if manifest is None:
            check_may_read()
            with self._lock:
                if (manifest := read_manifest(self._root / MANIFEST_FILE)) is not None:
                    self._cache.put(self._key, manifest, manifest.memory_bytes)
        return manifest

    def _refresh(self, manifest: Manifest | None) -> Manifest:
        known: dict[ListedFile, FileParts] = {}
        while True:
            version, listing = self._files.version(), self._files.listing()
            self._files.quarantine_missing()
            fingerprint = shard_fingerprint(listing.files, self._files.encoded_tombstones())
            if manifest is not None and manifest.fingerprint == fingerprint:
                break
            known = known or ({} if manifest is None else manifest.by_file())
            # Without a corrupt output of a compaction, the next listing may include the compaction's inputs.
            if all(file in known or self._describe(file, known) for file in listing.files):
                old, manifest = manifest, Manifest.of({file: known[file] for file in listing.files}, fingerprint)
                if old is not None:
                    self._files.quarantine_lost(old, manifest, was_checked=old.fingerprint == self._checked[1])
                self._cache.put(self._key, manifest, manifest.memory_bytes)
                self._write(manifest, {})
                break
        self._checked, self.has_leftovers = (version, fingerprint), bool(listing.leftovers)
        return manifest

    def _describe(self, file: ListedFile, known: dict[ListedFile, FileParts]) -> bool:
        """Add a file to ``known``, or return False if the file no longer belongs to the shard."""
        path = self._root / file.path
        try:
            known[file] = describe_shared(path, self._cache) if file.is_shared else describe_segment(path)
        except CorruptData as error:
            self._files.quarantine(path, error)
        except FileNotFoundError:
            pass
        return file in known

    def _note_index(self) -> dict[str, NoteLocation]:
        index: dict[str, NoteLocation] | None = self._cache.get(self._index_key)
        if index is None:
            index = read_note_index(self._root / MANIFEST_FILE)
            self._cache.put(self._index_key, index, _NOTE_BYTES * (1 + len(index)))
        return index

    def _write(self, manifest: Manifest, new: Mapping[str, tuple[bytes, bytes]]) -> None:
        path = self._root / MANIFEST_FILE
        bases = {b"", manifest.fingerprint, *(file.fingerprint for file in manifest.files)}
        notes = {key: note for key, note in new.items() if note[0] in bases}
        kept = {key: at for key, at in self._note_index().items() if at.basis in bases and key not in notes}
        notes |= {key: (kept[key].basis, value) for key, value in read_notes(path, kept).items()}
        write_manifest(path, manifest, notes)
        self._cache.put(self._index_key, None, _NOTE_BYTES)

"""Stores digests as notes in a shard's manifest, so that they survive a restart.

A sum takes eight bytes per measurement, and is stored for the whole shard and for each file. A grid is needed only if
replicas differ, and is stored only if it is much smaller than its file.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

import numpy as np

from dsdbd.model.digest import DIGEST_FORMAT, Grid, TimeRanges, UInt64s, total_of
from dsdbd.storage.manifest.contents import Manifest
from dsdbd.storage.manifest.listing import ListedFile, fingerprint_of
from dsdbd.storage.manifest.shard_manifest import ShardManifest
from dsdbd.storage.segment.file_digest import BlockSums
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.segment.shared_segment import SharedSegment

_SUMS, _GRID = f"sums{DIGEST_FORMAT}", f"grid{DIGEST_FORMAT}"
_CELL = np.dtype([("place", "<u2"), ("sum", "<u8")])
_FILE_BYTES_PER_GRID_BYTE = 32
_MIN_FILE_BYTES_FOR_GRID = 16_384
_MadeOf = tuple[TimeRanges, tuple[object, ...]]


class DigestNotes:
    """Reads the digests in one shard's manifest, and collects new ones for ``store``. Methods may raise OSError."""

    def __init__(self, manifest: ShardManifest) -> None:
        self._manifest = manifest
        self.new: dict[Segment | SharedSegment, dict[str, bytes]] = {}

    def shard_sums(self, manifest: Manifest) -> dict[str, int] | None:
        """Return the sum of each measurement that has live rows in the shard's files, if known."""
        note = self._manifest.note(_SUMS, manifest.fingerprint)
        if note is None:
            return None
        sums = np.frombuffer(note, "<u8").tolist()
        return {name: one for name, one in zip(manifest.names, sums, strict=True) if one}

    def file_sums(self, path: Path, hiding: tuple[str, ...]) -> UInt64s | None:
        """Return the sums of a file's live values in its order of measurements, if known for these tombstones."""
        note, prefix = self._file_note(_SUMS, path), _prefix(hiding)
        return np.frombuffer(note[len(prefix) :], "<u8") if note and note.startswith(prefix) else None

    def add_file_sums(self, file: Segment | SharedSegment, hiding: tuple[str, ...], sums: UInt64s) -> None:
        """Collect the result for ``file_sums``."""
        self.new.setdefault(file, {})[_SUMS] = _prefix(hiding) + sums.astype("<u8").tobytes()

    def grid(self, measurement: str, path: Path, size_bytes: int, made_of: _MadeOf) -> BlockSums | None:
        """Return the grid of a segment, if it is known for the given time ranges and tombstones."""
        note = None if size_bytes < _MIN_FILE_BYTES_FOR_GRID else self._file_note(_GRID, path)
        if note is None or not note.startswith(prefix := _prefix(made_of)):
            return None
        size, rest = note[len(prefix)], note[len(prefix) + 1 :]
        cells = np.frombuffer(rest[size:], _CELL)
        grid = Grid(cells["place"].copy(), cells["sum"].copy(), total_of(measurement, cells["sum"]))
        return BlockSums(made_of, grid, rest[:size], is_noted=True)

    def add_grid(self, segment: Segment, sums: BlockSums) -> None:
        """Collect the result for ``grid``, unless the segment is small."""
        cells = np.empty(len(sums.grid.places), _CELL)
        if segment.size_bytes >= max(_MIN_FILE_BYTES_FOR_GRID, _FILE_BYTES_PER_GRID_BYTE * cells.nbytes):
            cells["place"], cells["sum"] = sums.grid.places, sums.grid.sums
            header = _prefix(sums.made_of) + bytes([len(sums.file_digest)]) + sums.file_digest
            self.new.setdefault(segment, {})[_GRID] = header + cells.tobytes()

    def store(self, files: list[Segment | SharedSegment], shard_sums: Mapping[str, int] | None) -> None:
        """Store the collected notes of a shard's current ``files``, and their joint sums. Requires ``files_lock``."""
        manifest = self._manifest.current()
        listed = {file.path: file for file in manifest.files}
        notes = {
            f"{kind} {found.path}": (found.fingerprint, value)
            for file in files
            for kind, value in self.new.get(file, {}).items()
            if (found := listed.get(_relative(file.path))) is not None
        }
        # The directory differs from ``files`` at the end of a compaction, or if the operator has changed it.
        if shard_sums is not None and listed.keys() == {_relative(file.path) for file in files}:
            sums = np.array([shard_sums.get(name, 0) for name in manifest.names], "<u8")
            notes[_SUMS] = manifest.fingerprint, sums.tobytes()
        if notes:
            self._manifest.store_notes(notes)

    def _file_note(self, kind: str, path: Path) -> bytes | None:
        try:
            stat = path.stat()
        except FileNotFoundError:
            return None
        file = ListedFile(_relative(path), stat.st_size, stat.st_mtime_ns)
        return self._manifest.note(f"{kind} {file.path}", file.fingerprint)


def _relative(path: Path) -> str:
    return "/".join(path.parts[-2:])


def _prefix(made_of: tuple[object, ...]) -> bytes:
    """Return a hash of what a note depends on besides its file."""
    return fingerprint_of(repr(made_of).encode())

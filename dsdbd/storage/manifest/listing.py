"""Lists the segment files in a shard's directory without opening them."""

from __future__ import annotations

import contextlib
import hashlib
import os
from collections.abc import Collection, Iterable
from pathlib import Path
from typing import NamedTuple

from dsdbd.storage.path_names import escape_name
from dsdbd.storage.problems import CORRUPT_DIR
from dsdbd.storage.segment.file_name import parse_segment_name, superseded
from dsdbd.storage.unreachable import subdirectories
from dsdbd.system.disk.durable_files import TEMPORARY_SUFFIX

SHARED_DIR = escape_name("")
"""The name of the directory for shared segments, the files that each hold many small measurements.

It is derived from the empty measurement name, which also identifies shared segments in file lists.
"""


def fingerprint_of(data: bytes) -> bytes:
    """Return a short hash of ``data``."""
    return hashlib.blake2b(data, digest_size=12).digest()


class ListedFile(NamedTuple):
    """A segment file. ``path`` is relative to the shard's directory."""

    path: str
    size_bytes: int
    modified_ns: int

    @property
    def is_shared(self) -> bool:
        """Whether the file is a shared segment."""
        return self.path.startswith(f"{SHARED_DIR}/")

    @property
    def fingerprint(self) -> bytes:
        """A hash that changes if the file is replaced or modified."""
        return fingerprint_of(os.fsencode(f"{self.path} {self.size_bytes} {self.modified_ns}"))


class Listing(NamedTuple):
    """The entries of a shard's directory.

    Attributes:
        files: The segment files that hold the shard's rows, sorted by path.
        with_corrupt: The directories that have a subdirectory for quarantined files.
        leftovers: The temporary files, and the inputs of finished compactions.
    """

    files: list[ListedFile]
    with_corrupt: list[Path]
    leftovers: list[str]


def list_files(root: Path, replaced: Collection[Path], directories: Iterable[str] | None = None) -> Listing:
    """List all subdirectories of a shard, or the given ones, omitting the files in ``replaced``. Raises OSError."""
    listing = Listing([], [], [])
    if directories is None:
        directories = subdirectories(root)
    for directory in directories:
        if directory == CORRUPT_DIR:
            listing.with_corrupt.extend([root] if (root / directory).is_dir() else [])
        elif not directory.endswith(TEMPORARY_SUFFIX):
            _add_directory(listing, root, directory, replaced)
    listing.files.sort()
    return listing


def _add_directory(listing: Listing, root: Path, directory: str, replaced: Collection[Path]) -> None:
    files = {}
    for entry in _entries(f"{root}/{directory}"):
        if (numbers := parse_segment_name(entry.name)) is not None:
            if not (replaced and Path(entry.path) in replaced):
                with contextlib.suppress(FileNotFoundError):  # a failed compaction removes its output
                    stat = entry.stat()
                    files[numbers] = ListedFile(f"{directory}/{entry.name}", stat.st_size, stat.st_mtime_ns)
        elif entry.name == CORRUPT_DIR:
            listing.with_corrupt.append(root / directory)
        elif entry.name.endswith(TEMPORARY_SUFFIX):
            listing.leftovers.append(f"{directory}/{entry.name}")
    if len(files) > 1:
        listing.leftovers.extend(files.pop(numbers).path for numbers in superseded(files))
    listing.files.extend(files.values())


def _entries(directory: str) -> list[os.DirEntry[str]]:
    try:
        with os.scandir(directory) as entries:
            return list(entries)
    except (FileNotFoundError, NotADirectoryError):
        return []

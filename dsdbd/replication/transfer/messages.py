"""Messages for transferring a shard's files between nodes, and the format of a file stream.

A stream contains the file's bytes from the requested offset, followed by a 32-byte digest of the whole file, so a
resumed transfer is also verified in full.
"""

from __future__ import annotations

import enum

import msgspec
import numpy as np

from dsdbd.model.digest import CELLS, DIGEST_FORMAT, Grid, TimeRanges, UInt64s
from dsdbd.storage.segment.file_digest import FileDigest, FileSums
from dsdbd.storage.shard.discards import Discard


class WireSums(msgspec.Struct, frozen=True, array_like=True):
    """The anti-entropy digests of a segment file, sent with the file so that the receiver need not compute them.

    ``file_digest`` covers the file's contents. ``places`` and ``sums`` encode the digests of its rows from ``start_ns``
    to ``end_ns`` (a ``Grid``) as little-endian uint16 and uint64 values. ``format`` is ``model.digest.DIGEST_FORMAT``.
    """

    format: int
    file_digest: bytes
    start_ns: int
    end_ns: int
    places: bytes
    sums: bytes


class FileEntry(msgspec.Struct, frozen=True, array_like=True):
    """A segment file that an owner offers for a shard transfer.

    Within an owner's shard directory, a name always refers to the same contents. ``modified_ns`` is the Unix time at
    which the owner wrote the file. ``known`` holds its digests, if the owner has them.
    """

    measurement: str
    name: str
    size_bytes: int
    rows: int
    modified_ns: int = 0
    known: WireSums | None = None


class ListRequest(msgspec.Struct, frozen=True, array_like=True):
    """Body of ``POST /internal/files``: the shard whose files to list."""

    shard_id: int
    must_flush: bool = True
    """False if the requester also compares rows, so that a shard can leave a disk that is too full for a flush."""


class Listing(msgspec.Struct, frozen=True, array_like=True):
    """The response to ``POST /internal/files``: files that contain every row the owner had at request time.

    The files are retained while ``token`` is in use. ``tombstones`` holds the shard's tombstones, encoded as in its
    tombstone file; they may mask rows in the listed files. ``version`` is an upper bound on the row versions in the
    files.
    """

    token: str
    files: tuple[FileEntry, ...]
    tombstones: bytes
    version: int = 0
    discards: tuple[Discard, ...] = ()
    """The summary of the overwritten and deleted values that the files no longer have."""


class Measure(enum.IntEnum):
    """What the size of a shard consists of."""

    EVERYTHING = 0
    """Its whole directory and its unflushed rows."""
    SEGMENTS = 1
    FLUSHED = 2
    """Its segments after a flush."""
    NEEDED = 3
    """Its segments without the rows that may be overwritten or deleted, which the owner then removes."""


class SizesRequest(msgspec.Struct, frozen=True, array_like=True):
    """The body of ``POST /internal/sizes``: the shards to measure, or an empty tuple for all of the node's shards."""

    shard_ids: tuple[int, ...] = ()
    measure: Measure = Measure.EVERYTHING
    """Any other value needs feature level 11."""


class SizesResponse(msgspec.Struct, frozen=True, array_like=True):
    """The size in bytes of each shard on a node, including rows that are still in memory."""

    sizes: dict[int, int]
    rate_bytes_per_s: int
    """The node's rate limit for incoming shard transfers, or 0 if unlimited."""
    kept_bytes: int = 0
    """The size in bytes of the hints that the node has queued for other owners."""


def wire_sums(found: FileSums) -> WireSums:
    """Convert a file's digests to their wire format."""
    ranges, grid = found.ranges, found.grid
    places, sums = grid.places.astype("<u2").tobytes(), grid.sums.astype("<u8").tobytes()
    return WireSums(DIGEST_FORMAT, found.file_digest, ranges.start_ns, ranges.end_ns, places, sums)


def sums_of(entry: FileEntry, file_digest: bytes) -> FileSums | None:
    """Return the row digests that the owner sent for a file, or None if they are invalid or do not match the file."""
    known = entry.known
    if known is None or known.format != DIGEST_FORMAT or known.file_digest != file_digest:
        return None
    if 4 * len(known.places) != len(known.sums) or len(known.sums) % 8:
        return None
    places, sums = np.frombuffer(known.places, "<u2"), np.frombuffer(known.sums, "<u8")
    if (places >= CELLS).any():
        return None
    cells: UInt64s = np.zeros(CELLS, dtype=np.uint64)
    cells[places] = sums
    return FileSums(file_digest, TimeRanges(known.start_ns, known.end_ns), Grid.of(entry.measurement, cells))


def new_digest() -> FileDigest:
    """Return a new incremental digest for a file's contents."""
    return FileDigest()

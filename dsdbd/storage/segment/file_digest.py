"""Digests of a segment's file contents and of its rows.

Together, the two digests let a replica copy a file without decoding any rows: if the file digest matches, the row
digest applies too. The file digest is therefore computed only right after the file is written, or right before its
pages are verified and read for the row digest. It is never computed from unverified bytes that are merely being sent.
"""

from __future__ import annotations

import hashlib
import zlib
from pathlib import Path
from typing import NamedTuple

from dsdbd.model.digest import Grid, TimeRanges

DIGEST_BYTES = 32
FILE_CHUNK_BYTES = 1 << 20
"""The chunk size for reading, sending, receiving and writing segment files."""


class FileDigest:
    """Computes a file digest incrementally, as the BLAKE2b hash of the CRC-32 of each ``FILE_CHUNK_BYTES`` chunk.

    This detects disk and network corruption in half the time of a full BLAKE2b and a fifth of the time of SHA-256. The
    file's content is validated separately when it is read.
    """

    def __init__(self) -> None:
        self._whole = hashlib.blake2b(digest_size=DIGEST_BYTES)
        self._crc = 0
        self._left_bytes = FILE_CHUNK_BYTES

    def update(self, data: bytes | memoryview) -> None:
        """Add the next bytes of the file to the digest. ``data`` may have any length."""
        view = memoryview(data)
        while len(view) >= self._left_bytes:
            crc = zlib.crc32(view[: self._left_bytes], self._crc)
            self._whole.update(crc.to_bytes(4, "little"))
            view = view[self._left_bytes :]
            self._crc, self._left_bytes = 0, FILE_CHUNK_BYTES
        self._crc = zlib.crc32(view, self._crc)
        self._left_bytes -= len(view)

    def digest(self) -> bytes:
        """Return the digest of the bytes added so far, which also covers their length."""
        last = self._whole.copy()
        last.update(self._crc.to_bytes(4, "little") + self._left_bytes.to_bytes(4, "little"))
        return last.digest()


class BlockSums(NamedTuple):
    """The checksums of the rows in one segment or in-memory block, cached for comparing replicas.

    Attributes:
        made_of: The time ranges and tombstones for which the digest was computed.
        file_digest: The digest of the file contents if the block is a segment whose rows and fields are all included in
            ``grid``; otherwise empty.
        is_noted: Whether the checksums have been offered to the shard's manifest.
    """

    made_of: tuple[TimeRanges, tuple[object, ...]]
    grid: Grid
    file_digest: bytes = b""
    is_noted: bool = False


class FileSums(NamedTuple):
    """A segment's file digest, together with the digest of all its rows for the given time ranges."""

    file_digest: bytes
    ranges: TimeRanges
    grid: Grid


def digest_of_file(path: Path) -> bytes:
    """Read a file and return its digest, or empty bytes if it is unreadable. This call blocks."""
    digest = FileDigest()
    chunk = memoryview(bytearray(FILE_CHUNK_BYTES))
    try:
        with path.open("rb", buffering=0) as file:
            while size := file.readinto(chunk):
                digest.update(chunk[:size])
    except OSError:
        return b""
    return digest.digest()

"""The format of the manifest file, which docs/format/manifest.md describes.

Any section that cannot be read is treated as absent, because it can be derived again.
"""

from __future__ import annotations

import contextlib
import os
import struct
import zlib
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

import msgspec
import pyarrow as pa

from dsdbd.decoding import decode_msgpack
from dsdbd.storage.manifest.contents import Manifest
from dsdbd.system.disk.durable_files import TEMPORARY_SUFFIX

MANIFEST_FILE = ".manifest"
"""The leading dot is escaped in the name of a measurement's directory, so the names cannot collide."""
_MAGIC = b"DSDBMAN2"
_HEADER = struct.Struct("<8sIIII")
"""The magic bytes, followed by the size and the CRC-32 of the contents and of the index of notes."""
_UNREADABLE = (OSError, ValueError, struct.error, msgspec.MsgspecError, pa.ArrowException)


class NoteLocation(NamedTuple):
    """The basis of a note, and its position as a distance from the end of the file."""

    basis: bytes
    from_end: int
    size_bytes: int
    crc32: int


def write_manifest(path: Path, manifest: Manifest, notes: Mapping[str, tuple[bytes, bytes]]) -> None:
    """Replace the manifest file, or leave it unchanged after an error. ``notes`` maps keys to a basis and a value."""
    from_end, locations = sum(len(value) for _, value in notes.values()), {}
    for key, (basis, value) in notes.items():
        locations[key] = NoteLocation(basis, from_end, len(value), zlib.crc32(value))
        from_end -= len(value)
    contents, index = _compress(manifest.encode()), _compress(msgspec.msgpack.encode(locations))
    header = _HEADER.pack(_MAGIC, len(contents), zlib.crc32(contents), len(index), zlib.crc32(index))
    temporary = path.with_name(path.name + TEMPORARY_SUFFIX)
    try:
        with os.fdopen(os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o640), "wb") as file:
            file.writelines([header, contents, index, *(value for _, value in notes.values())])
        temporary.rename(path)
    except OSError:
        with contextlib.suppress(OSError):
            temporary.unlink()


def read_manifest(path: Path) -> Manifest | None:
    """Return the stored manifest, which may be outdated."""
    try:
        return Manifest.decode(_read_section(path, is_index=False))
    except _UNREADABLE:
        return None


def read_note_index(path: Path) -> dict[str, NoteLocation]:
    """Return the location of each stored note."""
    try:
        return decode_msgpack(_read_section(path, is_index=True), dict[str, NoteLocation])
    except _UNREADABLE:
        return {}


def read_notes(path: Path, locations: Mapping[str, NoteLocation]) -> dict[str, bytes]:
    """Return the values of the given notes, omitting those that are damaged."""
    found = {}
    with contextlib.suppress(OSError), path.open("rb", buffering=0) as file:
        end = file.seek(0, os.SEEK_END)
        for key, at in locations.items():
            value = os.pread(file.fileno(), at.size_bytes, max(0, end - at.from_end))
            if len(value) == at.size_bytes and zlib.crc32(value) == at.crc32:
                found[key] = value
    return found


def _compress(data: bytes) -> bytes:
    return len(data).to_bytes(4, "little") + bytes(pa.compress(data, "zstd"))


def _read_section(path: Path, *, is_index: bool) -> bytes:
    with path.open("rb", buffering=0) as file:
        magic, size, crc32, *of_index = _HEADER.unpack(file.read(_HEADER.size))
        offset = _HEADER.size
        if is_index:
            offset, (size, crc32) = offset + size, of_index
        data = os.pread(file.fileno(), min(size, file.seek(0, os.SEEK_END)), offset)
    if magic != _MAGIC or zlib.crc32(data) != crc32:
        raise ValueError("the manifest is damaged or has an unknown format")
    return bytes(pa.decompress(data[4:], int.from_bytes(data[:4], "little"), "zstd", asbytes=True))

"""Builds a shard directory out of symbolic links to segment files that are stored elsewhere, such as in a backup."""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.storage.blocks.tombstone import decode_tombstones, encode_tombstones
from dsdbd.storage.manifest.listing import SHARED_DIR
from dsdbd.storage.measurement.shared_rows import SHARED_NUMBERS
from dsdbd.storage.path_names import escape_name, with_suffix
from dsdbd.storage.segment.file_name import segment_name
from dsdbd.storage.shard.directory import TOMBSTONES_FILE

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path


def link_shard_files(directory: Path, segments: Iterable[tuple[str, Path]], encoded_tombstones: bytes) -> None:
    """Link segments, given as (measurement, path) pairs, into ``directory`` and apply the tombstones to them.

    The links are renumbered, because files from different nodes may have the same number. Raises CorruptData or
    OSError.
    """
    counts: dict[str, int] = {}
    for measurement, path in segments:
        number = counts[measurement] = counts.get(measurement, 0) + 1
        # The suffix keeps names distinct even if the file system ignores case.
        name = with_suffix(escape_name(measurement)) if measurement else SHARED_DIR
        link = directory / name / segment_name(number, number)
        link.parent.mkdir(exist_ok=True)
        link.symlink_to(path.resolve())
    tombstones = [
        replace(
            tombstone,
            files=frozenset((number, number) for number in range(1, counts.get(tombstone.measurement, 0) + 1))
            | ({SHARED_NUMBERS} if "" in counts else set()),
        )
        for tombstone in decode_tombstones(encoded_tombstones)
    ]
    (directory / TOMBSTONES_FILE).write_bytes(encode_tombstones(tombstones))

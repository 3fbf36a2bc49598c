"""Decides from its manifest what a shard needs, so that a shard is loaded only if its files will change."""

from __future__ import annotations

import math
from collections.abc import Sequence

import numpy as np

from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.manifest.contents import Manifest, Part, shard_fingerprint
from dsdbd.storage.manifest.shard_manifest import ShardManifest
from dsdbd.storage.measurement.shared_rows import SHARED_NUMBERS
from dsdbd.storage.segment.file_name import parse_segment_name
from dsdbd.storage.settings import StoreSettings
from dsdbd.storage.shard.tombstones import FileRows

_COMPACTED = "compacted"
"""The key of the note with a hash of the files that the last full compaction left. Tombstones do not affect it."""


def full_compaction_due_s(manifest: ShardManifest, settings: StoreSettings) -> float:
    """Return the Unix time from which a shard's files should be fully compacted, or infinity. Raises OSError."""
    current = manifest.current()
    if not manifest.has_leftovers and (
        not _may_shrink(current, settings) or manifest.note(_COMPACTED, b"") == shard_fingerprint(current.files, b"")
    ):
        return math.inf
    return int(current.modified_ns.max(initial=0)) / 1e9 + settings.full_merge_age_s


def note_full_compaction(manifest: ShardManifest, compacted: Manifest) -> None:
    """Record that the files in ``compacted`` need no further compaction. Raises OSError."""
    manifest.store_notes({_COMPACTED: (b"", shard_fingerprint(compacted.files, b""))})


def _may_shrink(manifest: Manifest, settings: StoreSettings) -> bool:
    """Return True if a measurement has several files, or if several files could become one shared segment."""
    parts = manifest.parts
    if len(parts.name) > len(manifest.names):
        return True
    return len(set(parts.file[parts.rows <= settings.shared_values].tolist())) > 1


def overlapping_bytes(manifest: Manifest) -> int:
    """Estimate the bytes that may repeat other rows, from the time ranges of each measurement's files."""
    parts = manifest.parts
    file_rows = np.bincount(parts.file, parts.rows, len(manifest.file_sizes)).clip(1)
    part_bytes = (manifest.file_sizes / file_rows)[parts.file] * parts.rows
    order = np.lexsort((parts.min_ns, parts.name))
    columns = (one[order].tolist() for one in (parts.name, parts.min_ns, parts.max_ns, part_bytes))
    found, ends_ns = 0.0, dict[int, int]()
    for name, min_ns, max_ns, size_bytes in zip(*columns, strict=True):
        end_ns = ends_ns.get(name, min_ns - 1)
        found += size_bytes * max(min(end_ns, max_ns) - min_ns + 1, 0) / (max_ns - min_ns + 1)
        ends_ns[name] = max(end_ns, max_ns)
    return int(found)


def stored_rows(measurement: str, parts: Sequence[Part]) -> list[FileRows]:
    """Return the parts of a measurement in the form in which tombstones refer to them."""
    found = []
    for part in parts:
        numbers = SHARED_NUMBERS if part.file.is_shared else parse_segment_name(part.file.path.rpartition("/")[2])
        assert numbers is not None, "a manifest lists only segments"
        found.append(FileRows(measurement, part.min_ns, part.max_ns, numbers))
    return found


def removes_file(tombstone: Tombstone, parts: Sequence[Part]) -> bool:
    """Return True if a tombstone deletes all rows in one of its measurement's own files."""
    return any(tombstone.deletes_all(one.min_ns, one.max_ns, one.newest) for one in parts if not one.file.is_shared)

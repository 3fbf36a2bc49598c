"""Reconstructs the TSM files that a shard had at its newest backup, from its archives in all backups.

A backup does not record whether it is complete. With ``-since`` it has the files that changed, and with ``-start`` or
``-end`` it has the blocks that overlap a time range, in rewritten files with the original names. It never lists the
files that were removed. So a file of an older backup is used until there is evidence that a compaction replaced it:
a deleted point that reappears does less harm than a point that is lost.

A file is named ``generation-sequence``. A compaction merges consecutive generations into a file with the highest of
their generations and the next sequence number, and omits deleted points.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from functools import cached_property

from dsdb_cli.importing.influxdb_files.archives import unpack
from dsdb_cli.importing.influxdb_files.layers import Order, read_files
from dsdb_cli.importing.influxdb_files.shard_files import Archive
from dsdb_cli.importing.influxdb_files.tombstones import FIRST_NS, LAST_NS, Deleted
from dsdb_cli.importing.influxdb_files.tsm_file import BlockPlace, DamagedFile, TsmFile
from dsdb_cli.importing.influxdb_files.write_ahead_log import Report

_TOP_LEVEL = 4
"""Files with this or a higher sequence number are not necessarily merged with their neighbours."""
_SMALLEST_GROUP = 4
"""The number of generations that a regular compaction merges at least."""
_ADD_BACKUP = "add the full backup and all incremental backups to this directory"


@dataclass(frozen=True, slots=True)
class _File:
    order: Order
    archive: int
    tsm: TsmFile


@dataclass(slots=True)
class History:
    """The files of a shard, the oldest first, and how certain they are.

    ``uses_older``: the newest backup does not have all of these files. ``omits_older``: an older backup has points at
    the start or end of the shard that are taken to be deleted, because a newer, compacted file does not have them.
    """

    files: list[TsmFile] = field(default_factory=list)
    uses_older: bool = False
    omits_older: bool = False


class _Coverage:
    """The time ranges that the files of one archive cover."""

    def __init__(self, files: Sequence[_File]) -> None:
        self.files = files
        self._earliest_end_ns, self._latest_start_ns = LAST_NS, FIRST_NS

    @cached_property
    def ranges(self) -> dict[bytes, tuple[int, int]]:
        """The first and the last time of each key."""
        found: dict[bytes, tuple[int, int]] = {}
        for file in self.files:
            for key, blocks in _index(file.tsm):
                first_ns, last_ns = found.get(key, (LAST_NS, FIRST_NS))
                found[key] = min(first_ns, blocks[0].first_ns), max(last_ns, blocks[-1].last_ns)
                self._earliest_end_ns = min(self._earliest_end_ns, blocks[0].last_ns)
                self._latest_start_ns = max(self._latest_start_ns, blocks[-1].first_ns)
        return found

    def complete_range(self, key: bytes, older: Sequence[BlockPlace]) -> tuple[int, int] | None:
        """Return a time range in which ``-start`` and ``-end`` cannot have removed values of a key."""
        if (found := self.ranges.get(key)) is not None:
            return min(found[0], self._earliest_end_ns), max(found[1], self._latest_start_ns)
        inside = [
            one for one in older if one.first_ns <= self._latest_start_ns and one.last_ns >= self._earliest_end_ns
        ]
        return (inside[0].first_ns, inside[-1].last_ns) if inside else None

    def continues(self, older: TsmFile) -> bool:
        """Return whether most keys that both sides have start in the first half of their range in an older file."""
        votes = 0
        for key, blocks in _index(older):
            if (found := self.ranges.get(key)) is not None:
                votes += 1 if found[0] <= (blocks[0].first_ns + blocks[-1].last_ns) // 2 <= found[1] else -1
        return votes > 0


def reconstruct(archives: Sequence[Archive], opened: ExitStack, report: Report) -> History:
    """Unpack the archives of a shard, the oldest first. Missing and corrupt files are reported."""
    history = History()
    held: list[_File] = []
    orphans: dict[Order, Archive] = {}
    for number, archive in enumerate(archives):
        tsm_files, tombstones, _ = read_files(unpack(archive.path, opened, report), report)
        newer = _Coverage([_File(order, number, tsm) for order, tsm in tsm_files.items()])
        known = {file.order for file in held}
        kept = []
        for file in held:
            if _is_needed(file, newer, known, archive, history):
                kept.append(file)
            else:
                file.tsm.file.close()
        for order, deleted in tombstones.items():
            # A delete also applies to the files that had the same points before a compaction.
            for file in (one for one in kept if one.order <= order):
                _delete(file.tsm, deleted)
            if order not in tsm_files and order not in known:
                orphans[order] = archive
        held = sorted([*kept, *newer.files], key=lambda file: (file.order, file.archive))
    _report_gaps(held, orphans, report)
    history.files = [file.tsm for file in held]
    history.uses_older = any(file.archive < len(archives) - 1 for file in held)
    return history


def _is_needed(older: _File, newer: _Coverage, known: set[Order], archive: Archive, history: History) -> bool:
    """Return whether a file is still needed after a newer archive, and mark its parts that the archive replaces."""
    successor = next((file for file in newer.files if file.order >= older.order), None)
    if successor is None:
        return True
    before, after = (os.fstat(file.tsm.file.fileno()) for file in (older, successor))
    may_be_filtered = after.st_mtime >= archive.started_s
    if successor.order == older.order:
        return may_be_filtered and (before.st_size, before.st_mtime) != (after.st_size, after.st_mtime)
    if successor.order in known or not _is_merged(older, successor, newer):
        return True
    replaced: Deleted = {}
    has_rest = False
    for key, blocks in _index(older.tsm):
        parts = [(blocks[0].first_ns, blocks[-1].last_ns)]
        if (complete := newer.complete_range(key, blocks)) is not None:
            replaced[key] = {complete}
            parts = [(parts[0][0], min(parts[0][1], complete[0] - 1)), (max(parts[0][0], complete[1] + 1), parts[0][1])]
        deleted = older.tsm.deleted.get(key, ())
        has_rest |= any(a <= b and not any(first <= a and b <= last for first, last in deleted) for a, b in parts)
    if has_rest and may_be_filtered:
        _delete(older.tsm, replaced)
        return True
    history.omits_older |= has_rest
    return False


def _is_merged(older: _File, successor: _File, newer: _Coverage) -> bool:
    (generation, sequence), (later_generation, later_sequence) = older.order, successor.order
    if generation == later_generation:
        return True
    if sequence >= later_sequence:
        return False
    # At a greater distance, the file may have been merged into another file that no backup has.
    return (sequence < _TOP_LEVEL and later_generation - generation < _SMALLEST_GROUP) or newer.continues(older.tsm)


def _report_gaps(held: Sequence[_File], orphans: dict[Order, Archive], report: Report) -> None:
    for order, archive in orphans.items():
        if not any(file.order == order or (file.order > order and file.order[1] > order[1]) for file in held):
            name = "{:09}-{:09}.tsm".format(*order)
            report(str(archive.path), 0, f"it has deletes for {name}, but no backup has that file: {_ADD_BACKUP}")
            return
    generation, previous_archive = 0, -1
    for file in held:
        if file.order[1] == 1 and file.order[0] > generation + 1 and file.archive != previous_archive:
            cause = (
                "no backup has the files that precede this file. Unless all of their points were deleted, the "
                f"backup was made with -since or -start: {_ADD_BACKUP}"
            )
            report(file.tsm.name, 0, cause)
        generation, previous_archive = file.order[0], file.archive


def _index(file: TsmFile) -> Iterator[tuple[bytes, list[BlockPlace]]]:
    with suppress(DamagedFile):  # reported when the file is read
        yield from ((key, blocks) for key, blocks in file.fields() if blocks)


def _delete(file: TsmFile, deleted: Deleted) -> None:
    for key, ranges in deleted.items():
        file.deleted[key] = file.deleted.get(key, set()) | ranges

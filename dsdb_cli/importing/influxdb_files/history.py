"""Reconstructs the TSM files that an InfluxDB shard had at its newest backup, from its archives in all backups.

A backup does not record whether it is complete. With ``-since`` it has the files that changed, and with ``-start`` or
``-end`` it has the blocks that overlap a time range, in rewritten files with the original names. It never lists the
files that were removed. So a file of an older backup is used until there is evidence that a compaction replaced it: a
deleted point that reappears does less harm than a point that is lost.

A file is named ``generation-sequence``. A compaction merges consecutive generations into a file with the highest of
their generations and the next sequence number, and omits deleted points.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from functools import cached_property
from itertools import groupby
from operator import itemgetter

from dsdb_cli.importing.influxdb_files.archives import unpack
from dsdb_cli.importing.influxdb_files.layers import Order, read_files
from dsdb_cli.importing.influxdb_files.shard_files import Archive
from dsdb_cli.importing.influxdb_files.tombstones import FIRST_NS, LAST_NS
from dsdb_cli.importing.influxdb_files.tsm_file import BlockLocation, CorruptTsmFile, TsmFile
from dsdb_cli.importing.influxdb_files.write_ahead_log import Report

_TOP_LEVEL = 4
"""The lowest compaction level at which InfluxDB may skip a TSM file instead of merging it with its neighbours.

The level is the sequence number in the file name, ``generation-sequence.tsm``.
"""
_SMALLEST_GROUP = 4
"""The minimum number of TSM file generations that a regular InfluxDB compaction merges."""
_VALUES_PER_BLOCK = 1000
_ADD_BACKUP = "add the full backup and all incremental backups to this directory"


@dataclass(slots=True, eq=False)
class _File:
    """A TSM file from one backup of an InfluxDB shard.

    ``replaced_by`` identifies the compacted file in a newer backup that supersedes this file. This file is still read,
    because that backup may have been limited to a time range with ``-start`` or ``-end``.
    """

    order: Order
    archive: int
    tsm: TsmFile
    replaced_by: Order | None = None

    @property
    def version(self) -> tuple[int, float]:
        """The size and modification time of the file, which identify its version."""
        status = os.fstat(self.tsm.file.fileno())
        return status.st_size, status.st_mtime


@dataclass(slots=True)
class History:
    """The TSM files of an InfluxDB shard, combined from its backups and oldest first, with flags for any uncertainty.

    ``uses_older`` is true if some of the files are not in the newest backup. ``omits_older`` is true if an older backup
    has points at the start or end of the shard that are assumed to be deleted, because a newer, compacted file does not
    contain them. ``may_restore`` is true if such points are kept instead, because the newer backup may have been
    filtered with ``-start`` or ``-end``.
    """

    files: list[TsmFile] = field(default_factory=list)
    uses_older: bool = False
    omits_older: bool = False
    may_restore: bool = False


class _Coverage:
    """The time ranges that the TSM files in one backup of an InfluxDB shard cover."""

    def __init__(self, files: Sequence[_File]) -> None:
        self.files = files
        self._earliest_end_ns, self._latest_start_ns = LAST_NS, FIRST_NS

    @cached_property
    def ranges(self) -> dict[bytes, tuple[int, int]]:
        """The first and last timestamp of each TSM key (a series and a field) in this backup of the shard."""
        found: dict[bytes, tuple[int, int]] = {}
        for file in self.files:
            for key, blocks in _index(file.tsm):
                first_ns, last_ns = found.get(key, (LAST_NS, FIRST_NS))
                found[key] = min(first_ns, blocks[0].first_ns), max(last_ns, blocks[-1].last_ns)
                self._earliest_end_ns = min(self._earliest_end_ns, blocks[0].last_ns)
                self._latest_start_ns = max(self._latest_start_ns, blocks[-1].first_ns)
        return found

    def successor(self, older: _File) -> _File | None:
        """Return the only TSM file in this backup that can have replaced a file of an older backup, or None."""
        return next((file for file in self.files if file.order >= older.order), None)

    def trimmed_keys(self, older: Sequence[_File]) -> set[bytes]:
        """Return the TSM keys (series and field) whose earliest values were deleted after ``older`` was backed up.

        `influxd backup -start` omits only whole blocks. If a key's values now start inside what was its first block,
        and that block was not full, the earlier values must have been deleted.
        """
        earliest: dict[bytes, tuple[BlockLocation, TsmFile]] = {}
        for file in older:
            for key, blocks in _index(file.tsm):
                if key in self.ranges and blocks[0].first_ns < self.ranges[key][0]:
                    earliest[key] = min(earliest.get(key, found := (blocks[0], file.tsm)), found, key=itemgetter(0))
        trimmed = set()
        for key, (block, tsm) in earliest.items():
            with suppress(CorruptTsmFile):
                if self.ranges[key][0] <= block.last_ns and tsm.block(block).length < _VALUES_PER_BLOCK:
                    trimmed.add(key)
        return trimmed

    def complete_range(self, key: bytes, older: Sequence[BlockLocation]) -> tuple[int, int] | None:
        """Return a time range in which this backup has all values of a TSM key (a series and a field), or None.

        The range holds even if the backup was filtered with `influxd backup -start` or `-end`.
        """
        if (found := self.ranges.get(key)) is not None:
            return min(found[0], self._earliest_end_ns), max(found[1], self._latest_start_ns)
        inside = [
            one for one in older if one.first_ns <= self._latest_start_ns and one.last_ns >= self._earliest_end_ns
        ]
        return (inside[0].first_ns, inside[-1].last_ns) if inside else None

    def continues(self, older: TsmFile) -> bool:
        """Return True if this backup appears to include the data of a TSM file from an older backup.

        This is assumed if, for most series and fields that are in both, this backup covers the midpoint of their time
        range in the older file.
        """
        votes = 0
        for key, blocks in _index(older):
            if (found := self.ranges.get(key)) is not None:
                votes += 1 if found[0] <= (blocks[0].first_ns + blocks[-1].last_ns) // 2 <= found[1] else -1
        return votes > 0


def reconstruct(archives: Sequence[Archive], opened: ExitStack, report: Report) -> History:
    """Unpack the backups of an InfluxDB shard, oldest first, and return the TSM files to import.

    Missing and corrupt files are reported.
    """
    history = History()
    held: list[_File] = []
    orphans: dict[Order, Archive] = {}
    generations = {0}
    for number, archive in enumerate(archives):
        tsm_files, tombstones, _ = read_files(unpack(archive.path, opened, report), report)
        newer = _Coverage([_File(order, number, tsm) for order, tsm in tsm_files.items()])
        known = {file.order for file in held}
        generations |= {generation for generation, _ in tsm_files}
        kept = []
        for successor, group in groupby(held, newer.successor):
            files = list(group)
            needed = files if successor is None else _still_needed(files, successor, newer, archive, history)
            kept += needed
            for file in files:
                if file not in needed:
                    file.tsm.file.close()
        for order, deleted in tombstones.items():
            # A delete also applies to the older files that held the same points before they were compacted.
            for file in (one for one in kept if one.order <= order):
                file.tsm.deleted |= {key: file.tsm.deleted.get(key, set()) | own for key, own in deleted.items()}
            if order not in tsm_files and order not in known:
                orphans[order] = archive
        held = sorted([*kept, *newer.files], key=lambda file: (file.order, file.archive))
    if not archives[-1].is_full:
        _report_gaps(held, generations, orphans, report)
    history.files = [file.tsm for file in held]
    history.may_restore = any(file.replaced_by for file in held)
    history.uses_older = any(file.archive < len(archives) - 1 for file in held)
    return history


def _still_needed(
    files: list[_File], successor: _File, newer: _Coverage, archive: Archive, history: History
) -> list[_File]:
    """Return the TSM files of older backups that a newer backup does not fully replace.

    The time ranges that it does replace are marked as deleted in those files.
    """
    may_be_filtered = successor.version[1] >= archive.started_s
    if files[-1].order == successor.order:
        if may_be_filtered:
            return [file for file in files if (file.order, file.version) != (successor.order, successor.version)]
        return [file for file in files if successor.order not in (file.order, file.replaced_by)]
    # The inputs of a compaction are consecutive, and have a lower sequence number than its output.
    start = 1 + max((index for index, file in enumerate(files) if file.order[1] >= successor.order[1]), default=-1)
    first = next(
        (index for index in range(start, len(files)) if _is_merged(files[index], successor, newer)), len(files)
    )
    # If a file was merged into ``successor``, the files before it were compacted too. If the newer backup does not
    # cover their time range, they may have been merged into a file that is not in any backup.
    presumed = first
    while start < presumed < len(files) and files[presumed - 1].order[1] < _TOP_LEVEL:
        presumed -= 1
    needed = files[:presumed]
    trimmed = newer.trimmed_keys(files[presumed:])
    for index, file in enumerate(files[presumed:], presumed):
        has_rest = _hide_replaced(file.tsm, newer, trimmed)
        is_merged = index >= first or _overlap(file.tsm, successor.tsm)
        if has_rest and (may_be_filtered or not is_merged):
            file.replaced_by = successor.order if is_merged else None
            needed.append(file)
        else:
            history.omits_older |= has_rest or bool(trimmed)
    return needed


def _overlap(older: TsmFile, newer: TsmFile) -> bool:
    starts_ns, ends_ns = [], []
    for file in (older, newer):
        starts_ns.append(min((blocks[0].first_ns for _, blocks in _index(file)), default=LAST_NS))
        ends_ns.append(max((blocks[-1].last_ns for _, blocks in _index(file)), default=FIRST_NS))
    return max(starts_ns) <= min(ends_ns)


def _hide_replaced(older: TsmFile, newer: _Coverage, trimmed: set[bytes]) -> bool:
    """Mark as deleted the time ranges of an older TSM file that a newer backup fully covers.

    Return True if the older file may still contain other values.
    """
    has_rest = False
    for key, blocks in _index(older):
        first_ns, last_ns = blocks[0].first_ns, blocks[-1].last_ns
        rest = [(first_ns, last_ns)]
        deleted = older.deleted.get(key, set())
        if (complete := newer.complete_range(key, blocks)) is not None:
            start_ns, end_ns = FIRST_NS if key in trimmed else complete[0], complete[1]
            older.deleted[key] = deleted | {(start_ns, end_ns)}
            rest = [(first_ns, min(last_ns, start_ns - 1)), (max(first_ns, end_ns + 1), last_ns)]
        has_rest |= any(a <= b and not any(first <= a and b <= last for first, last in deleted) for a, b in rest)
    return has_rest


def _is_merged(older: _File, successor: _File, newer: _Coverage) -> bool:
    (generation, sequence), later_generation = older.order, successor.order[0]
    if generation == later_generation:
        return True
    # If the generations are further apart, the older file may have been merged into a file that is not in any backup.
    return (sequence < _TOP_LEVEL and later_generation - generation < _SMALLEST_GROUP) or newer.continues(older.tsm)


def _report_gaps(held: Sequence[_File], generations: set[int], orphans: dict[Order, Archive], report: Report) -> None:
    for order, archive in orphans.items():
        if not any(file.order == order or (file.order > order and file.order[1] > order[1]) for file in held):
            name = "{:09}-{:09}.tsm".format(*order)
            report(
                str(archive.path),
                0,
                f"it contains tombstones for {name}, but no backup contains that file: {_ADD_BACKUP}",
            )
            return
    previous_archive = -1
    for file in held:
        if file.order[1] == 1 and file.order[0] - 1 not in generations and file.archive != previous_archive:
            cause = (
                "no backup has the files that precede this file. Unless all of their points were deleted, the "
                f"backup was made with -since or -start: {_ADD_BACKUP}"
            )
            report(file.tsm.name, 0, cause)
        previous_archive = file.archive


def _index(file: TsmFile) -> Iterator[tuple[bytes, list[BlockLocation]]]:
    with suppress(CorruptTsmFile):  # The corruption is reported when the file's points are read.
        yield from ((key, blocks) for key, _, blocks in file.fields() if blocks)

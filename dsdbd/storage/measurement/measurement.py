"""One measurement of a shard: its series, field types and segments, and digests of its blocks."""

from __future__ import annotations

import weakref
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

import msgspec
import numpy as np

from dsdbd.errors import FieldTypeConflict
from dsdbd.model.columns import Int64s, Points
from dsdbd.model.digest import Grid, TimeRanges
from dsdbd.model.field_type import FieldType, type_conflict
from dsdbd.storage.blocks.block import Block
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.index.series_index import SeriesIndex
from dsdbd.storage.measurement.shard_fields import ShardFields
from dsdbd.storage.measurement.shard_series import ShardSeries
from dsdbd.storage.path_names import escape_name
from dsdbd.storage.scan.block_reader import ScanSource
from dsdbd.storage.scan.live_content import LiveContent
from dsdbd.storage.scan.run_selection import RunLookup
from dsdbd.storage.segment.file_digest import BlockSums
from dsdbd.storage.segment.reader import Segment


class CachedDigest(msgspec.Struct, frozen=True):
    """Digest of all rows of a measurement; ``grid`` is None without any row.

    ``changed``: count of changes of the measurement at that time. ``newest``: no row has a greater version. ``min_ns``,
    ``max_ns``: no row is earlier or later.
    """

    changed: int
    ranges: TimeRanges
    newest: int
    min_ns: int
    max_ns: int
    grid: Grid | None

    def answers(self, changed: int, ranges: TimeRanges, min_ns: int, max_ns: int, below: int | None) -> bool:
        """Whether it is also the digest of rows within inclusive times with versions below ``below`` (None: any)."""
        all_times = min_ns <= self.min_ns and self.max_ns <= max_ns
        return (
            self.changed == changed and self.ranges == ranges and all_times and (below is None or self.newest < below)
        )


class Measurement(msgspec.Struct):
    """One measurement of a shard; guarded by the shard's lock.

    ``directory``: of its segments, oldest first in ``segments``. ``fields``: those of the shard. ``next_number``: of
    the next segment file. ``deleted_from``: whether ``series`` may have some without any row. ``live``: by block the
    tombstones it was compared with, and the series and fields that still have values.

    ``sums``: digests of single blocks. ``digest``: of all rows. ``ranges``: time ranges of the digests that replicas
    compared last, None while no replica compares; while they are known, new files get their digests at once.
    """

    name: str
    shard_directory: Path
    series: ShardSeries
    fields: ShardFields
    segments: list[Segment] = msgspec.field(default_factory=list)
    next_number: int = 1
    deleted_from: bool = False
    ranges: TimeRanges | None = None
    digest: CachedDigest | None = None
    _live: weakref.WeakKeyDictionary[Block, tuple[tuple[Tombstone, ...], LiveContent]] | None = None
    _sums: weakref.WeakKeyDictionary[Block, BlockSums] | None = None
    _lookups: weakref.WeakKeyDictionary[Block, RunLookup] | None = None

    @property
    def directory(self) -> Path:
        """Directory of its own segments."""
        return self.shard_directory / escape_name(self.name)

    @property
    def types(self) -> Mapping[str, FieldType]:
        """Each field ever seen, in files or in memory."""
        return self.fields.of(self.name)

    @property
    def live(self) -> weakref.WeakKeyDictionary[Block, tuple[tuple[Tombstone, ...], LiveContent]]:
        """By block the tombstones it was compared with, and the series and fields that still have values."""
        # Most of thousands of measurements never need this dictionary, nor the next ones.
        if self._live is None:
            self._live = weakref.WeakKeyDictionary()
        return self._live

    @property
    def sums(self) -> weakref.WeakKeyDictionary[Block, BlockSums]:
        """Digests of single blocks."""
        if self._sums is None:
            self._sums = weakref.WeakKeyDictionary()
        return self._sums

    @property
    def index(self) -> SeriesIndex:
        """Numbers of its series, which other shards share."""
        return self.series.entry.index

    def add(self, segment: Segment) -> None:
        """Add a segment that was found at start or came from another replica; lower numbers come first."""
        self.series.add_tags(segment.tags)
        self.segments.append(segment)
        self.next_number = max(self.next_number, segment.high + 1)
        self.fields.fix_types(self.name, segment.fields)

    def fix_types(self, points: Points) -> None:
        """Raise FieldTypeConflict when a field has another type here; fields seen first get theirs fixed."""
        types = self.types
        for key, column in points.fields.items():
            if types.get(key) is not column.type:
                fixed = self.fields.fix_type(self.name, key, column.type)
                if fixed is not column.type:
                    raise FieldTypeConflict(type_conflict(self.name, key, column.type, fixed))

    def know_types(self, points: Points) -> None:
        """Fix the types of fields seen first, for rows that ``fix_types`` has checked."""
        self.fields.fix_types(self.name, {key: column.type for key, column in points.fields.items()})

    def counts_entirely(self, segment: Segment, tombstones: Iterable[Tombstone]) -> bool:
        """Whether every value of a segment counts: no tombstone may hide a row, and its fields have the types here."""
        return all(self.types.get(key) is field_type for key, field_type in segment.fields.items()) and not any(
            one.min_ns <= segment.max_ns and one.max_ns >= segment.min_ns for one in tombstones
        )

    def take_number(self) -> int:
        """Number for a new segment file; never given again, even if the file is not written."""
        self.next_number += 1
        return self.next_number - 1

    def key_order(self, numbers: Int64s) -> tuple[Int64s, Int64s]:
        """Series numbers in the order of their keys, and by series number the place there (-1: not among them)."""
        order = self.index.in_key_order(numbers)
        ranks = np.full(len(self.index), -1, dtype=np.int64)
        ranks[order] = np.arange(len(order), dtype=np.int64)
        return order, ranks

    def sources(self, in_memory: Sequence[Block]) -> list[ScanSource]:
        """Segments and other blocks, oldest first; the series of the segments must have been numbered."""
        return [self._source(block) for block in (*self.segments, *in_memory)]

    def _source(self, block: Block) -> ScanSource:
        if self._lookups is None:
            self._lookups = weakref.WeakKeyDictionary()
        lookup = self._lookups.get(block)
        if lookup is None:
            lookup = self._lookups[block] = RunLookup(block.runs())
        return ScanSource(block, lookup)

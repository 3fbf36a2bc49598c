"""The state of one measurement in a shard: its series, field types, segments and cached digests."""

from __future__ import annotations

import weakref
from collections.abc import Iterable, Mapping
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
from dsdbd.storage.path_names import escape_name, measurement_directory
from dsdbd.storage.segment.file_digest import BlockSums
from dsdbd.storage.segment.reader import Segment


class CachedDigest(msgspec.Struct, frozen=True):
    """The cached digest of all rows of a measurement.

    Attributes:
        changed: The measurement's change counter when the digest was computed.
        bounds: A lower and an upper bound on the timestamps, and an upper bound on the row versions.
        grid: The digest grid, or None if there are no rows.
    """

    changed: int
    ranges: TimeRanges
    bounds: tuple[int, int, int]
    grid: Grid | None


class Measurement(msgspec.Struct):
    """One measurement of a shard, guarded by the shard's lock.

    Attributes:
        fields: The fields of the whole shard.
        segments: The measurement's segments, oldest first.
        next_number: The number of the next segment file.
        deleted_from: Whether ``series`` may include series whose rows have all been deleted.
        ranges: The time ranges of the last digest comparison, or None if no replica has compared digests. Once they are
            known, digests are computed for new files as they are written.
        digest: The cached digest of all rows.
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
    _sums: weakref.WeakKeyDictionary[Block, BlockSums] | None = None

    @property
    def directory(self) -> Path:
        """The directory that holds the measurement's dedicated segment files. Raises OSError."""
        return measurement_directory(self.shard_directory, escape_name(self.name))

    @property
    def types(self) -> Mapping[str, FieldType]:
        """The type of every field that the measurement has had, on disk or in memory."""
        return self.fields.of(self.name)

    @property
    def sums(self) -> weakref.WeakKeyDictionary[Block, BlockSums]:
        """The cached row checksums of each segment and in-memory block, which are used to compare replicas."""
        if self._sums is None:  # Most measurements never need the dictionary.
            self._sums = weakref.WeakKeyDictionary()
        return self._sums

    @property
    def index(self) -> SeriesIndex:
        """The measurement's series index, which is shared with other shards."""
        return self.series.entry.index

    def add(self, segment: Segment) -> None:
        """Add a segment found at startup or received from a replica. Add segments in ascending number order."""
        self.series.add_tags(segment.tags)
        self.segments.append(segment)
        self.next_number = max(self.next_number, segment.high + 1)
        self.fields.fix_types(self.name, segment.fields)

    def fix_types(self, points: Points) -> None:
        """Register the types of new fields, and raise FieldTypeConflict if a field already has a different type."""
        types = self.types
        for key, column in points.fields.items():
            if types.get(key) is not column.type:
                fixed = self.fields.fix_type(self.name, key, column.type)
                if fixed is not column.type:
                    raise FieldTypeConflict(type_conflict(self.name, key, column.type, fixed))

    def register_types(self, points: Points) -> None:
        """Register the types of new fields for points that have already passed ``fix_types``."""
        self.fields.fix_types(self.name, {key: column.type for key, column in points.fields.items()})

    def is_fully_visible(self, segment: Segment, tombstones: Iterable[Tombstone]) -> bool:
        """Return True if all values of a segment are visible: its field types match and no tombstone overlaps it."""
        return all(self.types.get(key) is field_type for key, field_type in segment.fields.items()) and not any(
            one.min_ns <= segment.max_ns and one.max_ns >= segment.min_ns for one in tombstones
        )

    def allocate_segment_number(self) -> int:
        """Allocate the number for a new segment file. A number is never reused, even if the file is not written."""
        self.next_number += 1
        return self.next_number - 1

    def key_order(self, numbers: Int64s) -> tuple[Int64s, Int64s]:
        """Return the series IDs sorted by key, and an array that maps each ID to its rank (-1 if not included)."""
        order = self.index.in_key_order(numbers)
        ranks = np.full(len(self.index), -1, dtype=np.int64)
        ranks[order] = np.arange(len(order), dtype=np.int64)
        return order, ranks

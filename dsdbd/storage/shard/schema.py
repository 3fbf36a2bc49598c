"""Determines a shard's measurements and their fields, tag keys, series and time ranges from metadata."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from operator import attrgetter

import numpy as np

from dsdbd.model.columns import Bools, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.model.scan import Extent, MeasurementSummary
from dsdbd.storage.blocks.block import Block
from dsdbd.storage.blocks.tombstone import DeletionMask, MeasurementTombstones, deletion_masks
from dsdbd.storage.blocks.value_table import column_numbers, fields_of, series_of
from dsdbd.storage.measurement.head_table import MAX_READER_MERGE_ROWS, HeadTable
from dsdbd.storage.measurement.measurement import Measurement
from dsdbd.storage.measurement.shared_rows import EMPTY_SUMMARY, SharedRows, summary_of_shared
from dsdbd.storage.nonblocking import check_may_read, locked
from dsdbd.storage.scan.live_content import LiveContent, live_content, sampled_content
from dsdbd.storage.scan.run_selection import MAX_NS, MIN_NS
from dsdbd.storage.segment.corruption import CorruptFile
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.segment.shared_segment import SharedSegment
from dsdbd.storage.shard.series_version import SeriesVersion
from dsdbd.storage.shard.state import ShardState

_Part = HeadTable | Segment | SharedRows | Extent
_SIZE = attrgetter("rows", "min_ns", "max_ns")
_ids = itertools.count(1)


class ShardSchema:
    """Provides the schema of one shard. All methods are thread-safe and may raise OSError.

    After a delete, rows must be read to find the series and fields that still have values. The result is cached for
    each segment and in-memory block until the tombstones change.

    ``id`` is unique in the process, even if a shard is unloaded, or removed and created again.
    """

    def __init__(self, state: ShardState) -> None:
        self.state = state
        self.id = next(_ids)
        self.series_version = SeriesVersion(state)
        self._names: tuple[int, frozenset[str]] | None = None
        self._with_values: dict[str, tuple[int, MeasurementSummary]] = {}
        """The fields and tag keys that were found to have values after deletes, with ``other_changes``."""

    def measurements(self) -> frozenset[str]:
        """Return the names of the measurements that have at least one series in this shard."""
        state, known = self.state, self._names
        state.load()
        if known is not None and known[0] == state.changes:
            return known[1]
        with state.lock:
            changes = state.changes
            every, with_tables = state.names(), state.with_tables()
            unsure = {name: state.find(name) for name in every if name in with_tables or state.tombstones.of(name)}
        names = frozenset(name for name in every if name not in unsure or self._has_rows(unsure[name]))
        self._names = changes, names
        return names

    def series_of_values(self) -> tuple[Int64s, set[str]]:
        """Return the series of the shard's small measurements, and the names of all other measurements.

        Small measurements are those stored only in the tables and files that all measurements share. Each series is a
        (measurement ID, series ID) pair packed by ``column_numbers``.
        """
        state, fields = self.state, self.state.catalog.fields
        with state.lock:
            columns, others = state.columns(), state.with_tables()
        series = np.unique(column_numbers(fields.measurements_of(fields_of(columns)), series_of(columns)))
        numbers = [fields.measurement(name) for name in others]
        return series[~np.isin(fields_of(series), numbers)] if numbers else series, others

    def count_series(self) -> int:
        """Return the total number of series in all measurements of the shard."""
        series, others = self.series_of_values()
        with self.state.lock:
            found = [self.state.find(name) for name in others]
        return len(series) + sum(one.series.count for one in found if one is not None)

    def summary(self, name: str) -> MeasurementSummary:
        """Return a measurement's fields, tag keys, estimated row count and time range.

        May raise WouldBlock in a ``nonblocking`` context.
        """
        state, shared = self.state, self.only_shared(name)
        if shared is not None:
            return summary_of_shared(name, state.catalog, [shared])
        with locked(state.lock):
            measurement = state.find(name)
            if measurement is None:
                return EMPTY_SUMMARY
            parts: list[_Part] = [*measurement.segments, *state.shared_rows_of(name)]
            for head in state.heads():
                if (backlog := head.backlog(name, measurement.series)) is not None:
                    parts.append(backlog)
                parts += head.existing_tables(name)
            if not measurement.deleted_from or self._has_all_names(measurement):
                # The caller reads the summary without the lock, while writes add fields and tags.
                return MeasurementSummary(dict(measurement.types), frozenset(measurement.series.tags), _extents(parts))
            removals = state.other_changes
            is_cached = any(known is state.tombstones.of(name) for known, _ in measurement.live.values())
        check_may_read()
        # A few rows usually show that the deletes have removed no field or tag key.
        for examine in (self._live_content,) if is_cached else (_sampled_content, self._live_content):
            series, fields = self._contents(name, examine)
            found = MeasurementSummary(fields, measurement.index.tag_keys(np.flatnonzero(series)), _extents(parts))
            with state.lock:
                self._with_values[name] = removals, found
                if self._has_all_names(measurement):
                    break
        return found if series.any() else EMPTY_SUMMARY

    def _has_all_names(self, measurement: Measurement) -> bool:
        """Return True if all fields and tag keys of a measurement are known to have values. Requires the lock."""
        removals, known = self._with_values.get(measurement.name, (-1, EMPTY_SUMMARY))
        is_current = removals == self.state.other_changes and bool(known.fields)
        return is_current and known.fields == measurement.types and known.tags == set(measurement.series.tags)

    def only_shared(self, name: str) -> Sequence[SharedSegment] | None:
        """Return the shard's shared (multi-measurement) segments if only they can hold the measurement's data.

        Return None if the measurement has rows or tombstones elsewhere. Raises WouldBlock.
        """
        state = self.state
        if not state.loaded:
            check_may_read()
            state.load()
        if name in state.made:
            return None
        with locked(state.lock):
            is_elsewhere = name in state.made or state.heads() or state.tombstones.of(name)
            return None if is_elsewhere else state.shared

    # --- series with rows that are not deleted

    def live_series(self, name: str) -> Bools:
        """Return a mask of the series IDs that have a non-deleted row. IDs beyond the mask's length have none."""
        return self.live_contents(name)[0]

    def live_contents(self, name: str) -> tuple[Bools, Mapping[str, FieldType]]:
        """Return a mask of the series IDs that have a non-deleted row, and the fields that have a non-deleted value."""
        return self._contents(name, self._live_content)

    def _contents(
        self, name: str, examine: Callable[[Measurement, Block, MeasurementTombstones], LiveContent]
    ) -> tuple[Bools, Mapping[str, FieldType]]:
        state = self.state
        while not state.dropped:
            state.number_series(name)
            with state.lock:
                measurement = state.find(name)
            if measurement is None:
                break
            if not measurement.deleted_from:
                return measurement.series.mask(), dict(measurement.types)
            state.sort_new_rows(name, MAX_READER_MERGE_ROWS)
            shared, of_shared = state.shared_blocks(name)
            with state.lock:
                segments = list(measurement.segments)
                numbered = all(segment.run_series is not None for segment in segments)
                if state.find(name) is not measurement or state.shared_rows_of(name) is not shared or not numbered:
                    continue
                blocks: list[Block] = [*of_shared, *segments]
                for table in state.head_tables(name):
                    blocks += table.snapshot()
                tombstones = state.tombstones.of(name)
                state.pin(segments)
            try:
                contents = [examine(measurement, block, tombstones) for block in blocks]
            except CorruptFile as error:
                state.quarantine(error)
                continue
            except FileNotFoundError:
                if state.dropped:
                    break
                raise
            finally:
                state.unpin(segments)
            with state.lock:
                live: Bools = np.zeros(len(measurement.index), dtype=np.bool_)
                types = dict(measurement.types)
            for content in contents:
                live[content.series] = True
            with_values = {field for content in contents for field in content.fields.items()}
            return live, dict(field for field in types.items() if field in with_values)
        return np.zeros(0, dtype=np.bool_), {}

    def _has_rows(self, measurement: Measurement | None) -> bool:
        if measurement is None:
            return False
        if not measurement.deleted_from:
            return bool(measurement.segments or measurement.series.count)
        return bool(self.summary(measurement.name).fields)

    def _live_content(self, measurement: Measurement, block: Block, tombstones: MeasurementTombstones) -> LiveContent:
        """Return the series and fields of a block that still have values; cached until the tombstones change."""
        with self.state.lock:
            cached = measurement.live.get(block)
        if cached is not None and cached[0] == tombstones:
            return cached[1]
        content = live_content(block, _masks(measurement, block, tombstones, block.runs().series))
        with self.state.lock:
            measurement.live[block] = tombstones, content
        return content


def _sampled_content(measurement: Measurement, block: Block, tombstones: MeasurementTombstones) -> LiveContent:
    tag_key_sets, _ = measurement.index.tag_key_sets(block.runs().series)
    return sampled_content(block, tag_key_sets, partial(_masks, measurement, block, tombstones))


def _masks(
    measurement: Measurement, block: Block, tombstones: MeasurementTombstones, numbers: Int64s
) -> Sequence[DeletionMask]:
    index, runs = measurement.index, block.runs()
    times = int(runs.first_ns.min(initial=MAX_NS)), int(runs.last_ns.max(initial=MIN_NS))
    return deletion_masks(tombstones, numbers, index.select, *times, index.subset(measurement.name, numbers))


def _extents(parts: Sequence[_Part]) -> tuple[Extent, ...]:
    if not parts:
        return ()
    rows, lows, highs = zip(*map(_SIZE, parts), strict=True)
    return (Extent(sum(rows), min(lows), max(highs)),)

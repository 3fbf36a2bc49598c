"""Determines a shard's measurements and their fields, tag keys, series and time ranges from metadata."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from operator import attrgetter

import numpy as np

from dsdbd.model.columns import Bools, Int64s
from dsdbd.model.scan import Extent, MeasurementSummary
from dsdbd.storage.blocks.value_table import column_numbers, field_bounds, fields_of, series_of
from dsdbd.storage.measurement.head_table import MAX_READER_MERGE_ROWS, HeadTable
from dsdbd.storage.measurement.measurement import Measurement
from dsdbd.storage.measurement.shared_rows import EMPTY_SUMMARY, SharedRows, summary_of_shared
from dsdbd.storage.nonblocking import check_may_read, check_may_scan, locked
from dsdbd.storage.scan.live_content import LiveContent, live_content, sample_of
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.segment.shared_segment import SharedSegment
from dsdbd.storage.shard.measurement_view import MeasurementView, read_view
from dsdbd.storage.shard.series_version import SeriesVersion
from dsdbd.storage.shard.state import ShardState

_Part = HeadTable | Segment | SharedRows | Extent
_SIZE = attrgetter("rows", "min_ns", "max_ns")
_ids = itertools.count(1)
_SHARD_COST = 1_000
"""The cost of inspecting one shard, expressed as the number of values that can be scanned in the same time."""
_Runs = tuple[Int64s, Int64s, Int64s]
"""The series ID, first timestamp and last timestamp of each run."""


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

    def stored_series(self, name: str) -> int:
        """Return the number of a measurement's indexed series, including deleted ones."""
        with self.state.lock:
            return found.series.count if (found := self.state.find(name)) else 0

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
                return MeasurementSummary(
                    dict(measurement.types), frozenset(measurement.series.tags), extent_of(map(_SIZE, parts))
                )
            removals = state.other_changes
            is_cached = name in self._with_values and self._with_values[name][0] == removals
        check_may_read()
        # A few rows usually show that the deletes have removed no field or tag key.
        for is_sample in (False,) if is_cached else (True, False):
            series, fields = self.live_contents(name, is_sample=is_sample)
            found = MeasurementSummary(fields, measurement.index.tag_keys(series), extent_of(map(_SIZE, parts)))
            with state.lock:
                self._with_values[name] = removals, found
                if self._has_all_names(measurement):
                    break
        return found if len(series) else EMPTY_SUMMARY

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

    def live_contents(self, name: str, *, is_sample: bool = False) -> LiveContent:
        """Return the series and the fields that have a value which is not deleted, in all rows or in a few."""
        return read_view(self.state, name, partial(_live_content, is_sample)) or LiveContent.union([], {})

    def _has_rows(self, measurement: Measurement | None) -> bool:
        if measurement is None:
            return False
        if not measurement.deleted_from:
            return bool(measurement.segments or measurement.series.count)
        return bool(self.summary(measurement.name).fields)


def _live_content(is_sample: bool, view: MeasurementView) -> LiveContent:
    index, found = view.measurement.index, []
    for source in view.sources:
        known = source.block.live
        if known is None or known[0] != view.tombstones:
            lookup = source.lookup
            runs = sample_of(lookup.runs, index.tag_key_sets(lookup.runs.series)[0]) if is_sample else lookup.runs
            masks = index.deletions(view.tombstones, runs.series, lookup.min_ns, lookup.max_ns)
            known = view.tombstones, live_content(source.block, runs, masks)
            if not is_sample:
                source.block.live = known
        found.append(known[1])
    return LiveContent.union(found, view.types)


def extent_of(sizes: Iterable[tuple[int, int, int]]) -> tuple[Extent, ...]:
    """Combine the row counts and time ranges of any number of parts into at most one extent."""
    columns = list(zip(*sizes, strict=True))
    return (Extent(sum(columns[0]), min(columns[1]), max(columns[2])),) if columns else ()


# --- the series of loaded shards that share a catalog


def live_series(
    shards: Sequence[ShardSchema], name: str, earlier: Bools | None = None, *, may_index: bool = True
) -> Bools:
    """Return a mask of the series IDs that have points or are in ``earlier``. Raises OSError or WouldBlock.

    Without ``may_index``, the files whose series are not indexed yet are ignored, as are the deletes in their shards.
    """
    for shard in shards if may_index else ():
        if not shard.state.is_numbered and shard.state.has_unnumbered_series(name):
            check_may_read()
            shard.state.number_series(name)
    # Only a concurrent write can add further series.
    live: Bools = np.zeros(len(shards[0].state.catalog.find(name) or ()), np.bool_)
    if earlier is not None:
        live[: len(earlier)] = earlier
    for shard in reversed(shards):
        if live.all():
            break
        check_may_scan(_SHARD_COST + len(live))
        with locked((state := shard.state).lock):
            own = state.find(name) if name in state.made or state.has_deletes(name) else None
            found = [] if own or state.has_deletes(name) else [runs[0] for runs in _among_values(state, name)]
        if own and own.deleted_from and (may_index or not state.has_unnumbered_series(name)):
            check_may_read()
            found = [shard.live_contents(name).series]
        elif own and not state.dropped:
            mask = own.series.mask()[: len(live)]
            live[: len(mask)] |= mask
        for numbers in found:
            live[numbers[numbers < len(live)]] = True
    return live


def distinct_series(shards: Sequence[ShardSchema], count: Callable[[str], int]) -> int:
    """Count the series of all measurements. ``count`` counts those of one that has its own parts, or deletes."""
    fields, series, others = shards[0].state.catalog.fields, np.empty(0, np.int64), set[str]()
    for shard in shards:
        with shard.state.lock:
            columns, others = shard.state.columns(), others | shard.state.with_tables()
        series = np.union1d(series, column_numbers(fields.measurements_of(fields_of(columns)), series_of(columns)))
    is_small = ~np.isin(fields_of(series), list(map(fields.measurement, others)))
    return int(np.count_nonzero(is_small)) + sum(map(count, others))


def have_points(shards: Sequence[ShardSchema], name: str, numbers: Int64s, min_ns: int, max_ns: int) -> Bools | None:
    """Return a mask of the series with a point in an inclusive time range, or None if a scan is required.

    Raises OSError or WouldBlock.
    """
    entry = shards[0].state.catalog.entry(name)
    present: Bools = np.zeros(len(entry), np.bool_)
    undecided = present.copy()
    for shard in reversed(shards):
        runs = _runs(shard.state, name)
        if runs is None:
            undecided[:] = True
        elif runs:
            check_may_scan(_SHARD_COST + sum(len(part[0]) for part in runs))
            series, first_ns, last_ns = map(np.concatenate, zip(*runs, strict=True))
            # A concurrent write may have added series.
            overlaps = (first_ns <= max_ns) & (last_ns >= min_ns) & (series < len(present))
            encloses = (first_ns < min_ns) & (last_ns > max_ns)
            present[series[overlaps & ~encloses]] = True
            undecided[series[overlaps & encloses]] = True
            if present[numbers].all():
                break
    return None if (undecided & ~present)[numbers].any() else present[numbers]


def _runs(state: ShardState, name: str) -> list[_Runs] | None:
    """Return the runs of a measurement, or None if some rows may be deleted or their series are not indexed yet."""
    with locked(state.lock):
        tables = [head.dense[name] for head in state.heads() if name in head.dense]
    for table in tables:
        table.sort_new_rows(state.lock, state.add_head_bytes, MAX_READER_MERGE_ROWS)
    if state.has_unnumbered_series(name):
        check_may_read()
        state.number_series(name)
    with locked(state.lock):
        if state.has_deletes(name) or state.has_unnumbered_series(name):
            return None
        blocks = [block for head in state.heads() if name in head.dense for block in head.dense[name].snapshot()]
        segments = state.made[name].segments if name in state.made else ()
        found = [(one.series, one.first_ns, one.last_ns) for one in (block.runs() for block in (*segments, *blocks))]
        return found + _among_values(state, name)


def _among_values(state: ShardState, name: str) -> list[_Runs]:
    """Return a measurement's runs in the parts that it shares with others. Requires the shard's lock."""
    fields, found = state.fields.numbers_of(name), []
    for file in state.shared:
        slices, bounds = filter(None, map(file.columns_of, fields)), file.bounds
        found += [(series_of(file.columns[at]), bounds.first_ns[at], bounds.last_ns[at]) for at in slices]
    for head in state.heads():
        columns, first_ns, last_ns = head.values.column_times()
        for start, stop in field_bounds(columns, fields):
            # Make copies, because the next reader updates the timestamps in place.
            found.append((series_of(columns[start:stop]), first_ns[start:stop].copy(), last_ns[start:stop].copy()))
    return found

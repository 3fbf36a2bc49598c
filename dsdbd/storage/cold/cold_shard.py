"""The reader through which queries access a shard whose series are not in the series index."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import partial
from typing import TypeVar

import numpy as np
from msgspec.structs import replace

from dsdbd.errors import CorruptData, ShardUnavailable
from dsdbd.model.field_type import has_changed_types
from dsdbd.model.metric_storage import HISTOGRAM, NATIVE
from dsdbd.model.predicate import EVERY_SERIES, TagPredicate
from dsdbd.model.scan import MeasurementSummary, MultiScanRequest, ScanChunk, ScanRequest, SeriesSet, until
from dsdbd.model.sized_cache import SizedCache
from dsdbd.model.summary_fields import is_summary_field
from dsdbd.storage.blocks.block import Block, Runs
from dsdbd.storage.blocks.tombstone import DeletionMask
from dsdbd.storage.cold.selection import Selection, Selector, Wanted
from dsdbd.storage.cold.shared_parts import SharedParts
from dsdbd.storage.cold.small_measurements import cached_small_measurements, small_measurements
from dsdbd.storage.cold.snapshot import Snapshot, take_snapshot
from dsdbd.storage.inventory.stored import inventory_of_part, stored_inventory
from dsdbd.storage.inventory.table import Inventory
from dsdbd.storage.manifest.contents import Part
from dsdbd.storage.measurement.shared_rows import EMPTY_SUMMARY
from dsdbd.storage.nonblocking import check_may_read, check_may_scan, check_may_wait, locked
from dsdbd.storage.reading import changed_types
from dsdbd.storage.reading.reader import InventoryRequest, Token
from dsdbd.storage.reading.shard_scan import SHARD_COST, SelectedSeries
from dsdbd.storage.scan.live_content import LiveContent, live_content, live_series
from dsdbd.storage.scan.run_selection import MAX_NS, MIN_NS
from dsdbd.storage.segment.corruption import CorruptFile
from dsdbd.storage.shard.schema import extent_of
from dsdbd.storage.shard.shard import Shard
from dsdbd.storage.shard.view import rows_token

_T = TypeVar("_T")
_SELECTIONS_PER_CACHE = 8
"""A selection is cached only if the cache has room for this many selections of its size."""
_KEY_BYTES = 150
"""The approximate memory used by each field or tag key of a cached summary."""
_SCAN_COST, _TOKEN_COST = 10 * SHARD_COST, 50
_MANY_MEASUREMENTS = 16
"""The number of measurements from which one pass over the shard is faster than examining each measurement."""
_MAX_DIRECT_SERIES = 1_000
"""The number of series up to which reading a few measurements is faster than reading an inventory."""
_MAX_MEASUREMENTS_FROM_FILES = 4


class ColdShard:
    """The ``StoredReader`` of one cold shard. It keeps nothing between calls, and has the times of a ``ShardSpan``."""

    def __init__(
        self,
        shard: Shard,
        start_ns: int,
        end_ns: int,
        cache: SizedCache,
        shared: SharedParts,
        last_visible_ns: int | None = None,
    ) -> None:
        self.shard, self.start_ns, self.end_ns = shard, start_ns, end_ns
        self._cache, self._shared, self._last_visible_ns = cache, shared, last_visible_ns

    def by_shard(self) -> list[ColdShard]:
        """Return a reader for each shard."""
        return [self]

    def between(self, min_ns: int, max_ns: int) -> ColdShard | None:
        """Return this reader if the shard overlaps an inclusive time range, and otherwise None."""
        return self if self.start_ns <= max_ns and self.end_ns > min_ns else None

    def measurements(self) -> list[str]:
        """Return the sorted names of the measurements that have points. Callers must not modify the list."""
        state = self.shard.state
        with locked(state.lock):
            written = state.names() if state.heads() else []
        names = self.shard.manifest.current().names
        check_may_scan(SHARD_COST + len(names))
        unsure = set(written).difference(names) | self.shard.state.tombstones.measurements
        if not unsure:
            return names
        found = {*names} - unsure
        if len(unsure) >= _MANY_MEASUREMENTS and (inventory := stored_inventory(self.shard)) is not None:
            certain, doubtful = map(inventory.measurements_of, inventory.times.between(MIN_NS, MAX_NS))
            found.update(inventory.names_of(certain))
            unsure = {*inventory.unlisted, *inventory.names_of(doubtful)} - found
        return sorted(found | {name for name, one in self.summaries(sorted(unsure)) if one.fields})

    def may_have_summaries(self, measurements: Collection[str]) -> bool:
        """Return False if none of the measurements has downsampling summaries."""
        if len(measurements) >= _MANY_MEASUREMENTS and not self._is_written():
            return any(is_summary_field(key) for one in self.shard.manifest.current().schemas for key, _ in one.fields)
        return any(is_summary_field(key) for name in measurements for key in self.snapshot(name).types)

    def histograms(self, measurements: Sequence[str] | None) -> set[str]:
        """Return those of the measurements, or of all measurements for None, that may hold histograms."""
        shard, found, unsure = self.shard, set(), measurements or []
        if measurements is None or len(measurements) >= _MANY_MEASUREMENTS:
            with locked(shard.state.lock):
                unsure = list(shard.state.names()) if shard.state.heads() else []
            manifest = shard.manifest.current()
            if marked := [at for at, one in enumerate(manifest.schemas) if _has_histograms(dict(one.fields))]:
                found = {manifest.names[at] for at in manifest.parts.name[np.isin(manifest.parts.schema, marked)]}
        found.update(name for name in unsure if _has_histograms(take_snapshot(shard, name, self._cache).types))
        return found if measurements is None else found.intersection(measurements)

    def _is_written(self) -> bool:
        state = self.shard.state
        with locked(state.lock):
            return bool(state.heads())

    def rows_token(self, min_ns: int, max_ns: int) -> Token | None:
        """Return a token that changes with any write or delete, or None unless the time range covers all rows."""
        check_may_scan(_TOKEN_COST)
        token = Token((self.shard.shard_id, self._last_visible_ns), rows_token(self.shard), self._is_written())
        if self._is_within(min_ns, max_ns):
            return token
        if token.is_written:
            return None
        parts = self.shard.manifest.current().parts
        return token if (parts.min_ns >= min_ns).all() and (parts.max_ns <= max_ns).all() else None

    series_token = rows_token

    def _is_within(self, min_ns: int, max_ns: int) -> bool:
        return min_ns <= self.start_ns and self.end_ns - 1 <= max_ns

    def inventories(self, request: InventoryRequest) -> Iterator[Inventory] | None:
        """Return the inventories of the shard or of some files, or None if the measurements are small."""
        check_may_read()
        names = request.measurements
        if names is not None and len(names) <= _MANY_MEASUREMENTS:
            manifest = self.shard.manifest.estimate()
            if sum(part.series for name in names for part in manifest.parts_of(name)) <= _MAX_DIRECT_SERIES:
                return None
        return self._inventories(request)

    def _inventories(self, request: InventoryRequest) -> Iterator[Inventory]:
        names, keys = request.measurements, request.tag_keys
        # The tag values of a few large measurements must not wait for the whole shard's inventory to be built.
        if keys is not None and names is not None and len(names) <= _MAX_MEASUREMENTS_FROM_FILES:
            snapshots = list(map(self.snapshot, names))
            parts = [part for one in snapshots for part in one.parts]
            is_exact = not any(one.unflushed or one.tombstones for one in snapshots)
            if is_exact and not any(part.file.is_shared for part in parts):
                with contextlib.suppress(CorruptData, FileNotFoundError):  # The stored inventory handles these errors.
                    yield from (inventory_of_part(self.shard.directory, part, keys) for part in parts)
                    return
        if (inventory := stored_inventory(self.shard, request.is_stopped, request.is_needless)) is not None:
            yield inventory

    def summaries(self, measurements: Sequence[str]) -> Iterator[tuple[str, MeasurementSummary]]:
        """Yield the name and the summary of each measurement."""
        small = None
        if len(measurements) >= _MANY_MEASUREMENTS:
            # Without tombstones, the manifest has the summaries, so the table is used only if it is cached or tiny.
            unsure = self.shard.state.tombstones.measurements & set(measurements)
            small = small_measurements(self.shard, len(unsure), self._cache)
        for name in measurements:
            yield name, self.summary(name) if small is None or name not in small.names else small.values.summary(name)

    def summary(self, measurement: str) -> MeasurementSummary:
        """Return a measurement's fields, tag keys, row count estimate and time range."""
        snapshot = self.snapshot(measurement)
        found = _stored_summary(snapshot)
        if snapshot.may_have_deleted_rows():
            found = self._summary_after_deletes(snapshot, found)
        return changed_types.summarize(*found[:3]) if has_changed_types(found.fields) else found

    def _summary_after_deletes(self, snapshot: Snapshot, stored: MeasurementSummary) -> MeasurementSummary:
        key = snapshot.version, snapshot.name, MeasurementSummary
        known: MeasurementSummary | None = None if snapshot.unflushed else self._cache.get(key)
        if known is not None:
            return known
        small = cached_small_measurements(self.shard, self._cache)
        if small is not None and snapshot.name in small.names:
            return small.values.summary(snapshot.name)
        check_may_read()
        # A few series usually prove that every field and tag key still exists.
        wanted = Wanted(EVERY_SERIES, frozenset(stored.fields), every_row=True, is_sample=True)
        (found,) = self._read(snapshot.name, wanted, _live_summary)
        if found[:2] != stored[:2]:
            (found,) = self._read(snapshot.name, wanted._replace(is_sample=False), _live_summary)
        if not snapshot.unflushed:
            self._cache.put(key, found, _KEY_BYTES * (4 + len(found.fields) + len(found.tags)))
        return found

    def series(self, measurement: str, predicate: TagPredicate) -> SeriesSet:
        """Return the series that match the predicate and have rows."""
        wanted = Wanted(predicate, frozenset(), every_row=True)
        (found,) = self._read(measurement, wanted, partial(_live_series, predicate))
        return found

    def series_between(self, measurement: str, predicate: TagPredicate, min_ns: int, max_ns: int) -> SeriesSet | None:
        """Return the matching series if an inclusive time range covers the shard, and otherwise None."""
        return self.series(measurement, predicate) if self._is_within(min_ns, max_ns) else None

    def may_have_more_series(self, measurement: str, predicate: TagPredicate, most: int) -> bool:
        """Return True if the shard may have more than ``most`` matching series."""
        del predicate
        snapshot = self.snapshot(measurement)
        return snapshot.unflushed is not None or sum(part.series for part in snapshot.parts) > most

    def scan(self, request: ScanRequest) -> Iterator[ScanChunk]:
        """Yield the requested rows in batches, with one row per series and timestamp."""
        name, types = request.measurement, self.snapshot(request.measurement).types
        request = until(request, self._last_visible_ns)
        if not types or request.min_ns > request.max_ns:
            return
        changed = changed_types.summarize(types, frozenset(), ()).changed if has_changed_types(types) else {}
        request = changed_types.with_all_keys(request, changed)
        wanted = Wanted(request.predicate, frozenset(request.fields), not request.only_with_values)
        for batch in self._read(name, wanted, partial(self._scan, request), request.min_ns, request.max_ns):
            yield from changed_types.of_one_type(batch, changed, every_type=request.every_type)

    def scan_many(self, request: MultiScanRequest) -> tuple[list[ScanChunk], dict[str, ColdShard]]:
        """Return the rows of the small measurements, and a reader for each other measurement."""
        request = until(request, self._last_visible_ns)
        if self.between(request.min_ns, request.max_ns) is None or request.min_ns > request.max_ns:
            return [], {}
        small = small_measurements(self.shard, len(request.measurements), self._cache)
        if small is None:
            return [], dict.fromkeys(request.measurements, self)
        left = dict.fromkeys(set(request.measurements) - small.names, self)
        request = replace(request, measurements=list(small.names.intersection(request.measurements)))
        batches = map(small.values.scan, [request, *changed_types.of_other_types(request)])
        return [batch for batch in batches if batch is not None], left

    def _scan(self, request: ScanRequest, snapshot: Snapshot, selection: Selection) -> Iterator[ScanChunk]:
        types = {key: snapshot.types[key] for key in request.fields if key in snapshot.types}
        if selection.sources and (types or not request.only_with_values):
            chosen, sources = SelectedSeries(selection.index, request), selection.sources
            masks = chosen.deletions(snapshot.tombstones) if snapshot.tombstones else ()
            small = None if masks else chosen.scan_small(sources, types, self.shard.state.settings, [], [], [])
            if small is None:
                yield from chosen.scan([replace(source, deletions=masks) for source in sources], types)
            else:
                yield from small

    def snapshot(self, name: str) -> Snapshot:
        """Return the files, unflushed rows and tombstones of a measurement."""
        check_may_scan(SHARD_COST)
        return take_snapshot(self.shard, name, self._cache)

    def _read(
        self,
        name: str,
        wanted: Wanted,
        read: Callable[[Snapshot, Selection], Iterator[_T]],
        min_ns: int = MIN_NS,
        max_ns: int = MAX_NS,
    ) -> Iterator[_T]:
        """Yield the results of ``read``, starting again if a file proves to be corrupt before the first result."""
        shard, has_yielded = self.shard, False
        check_may_scan(_SCAN_COST)
        while True:
            with contextlib.ExitStack() as cleanup:
                snapshot = self.snapshot(name)
                parts = [part for part in snapshot.parts if part.min_ns <= max_ns and part.max_ns >= min_ns]
                cleanup.enter_context(
                    shard.state.generations.keeping([shard.directory / one.file.path for one in parts])
                )
                if shard.disk_files.version() != snapshot.version:
                    continue
                try:
                    selection = self._select(snapshot, parts, wanted)
                    for segment in selection.segments:
                        cleanup.callback(segment.close_file)  # an open file would keep its disk space after a drop
                    for result in read(snapshot, selection):
                        has_yielded = True
                        yield result
                    return
                except (CorruptFile, FileNotFoundError) as error:
                    shard.recover_from(error, snapshot.version)
                    if has_yielded and not shard.dropped:
                        raise ShardUnavailable(
                            f"{error}; this was detected while reading shard {shard.shard_id}; retry the query"
                        ) from error

    def _select(self, snapshot: Snapshot, parts: Sequence[Part], wanted: Wanted) -> Selection:
        key = snapshot.version, snapshot.name, wanted, *(part.file for part in parts)
        found: Selection | None = None if snapshot.unflushed else self._cache.get(key)
        if found is None:
            check_may_read()
            found = Selector(self.shard.state.directory, snapshot, wanted, self._cache).select(parts, self._shared)
            size_bytes = found.meter.size_bytes + len(repr(wanted))
            fits = size_bytes * _SELECTIONS_PER_CACHE <= self.shard.state.settings.manifest_cache_bytes
            if fits and not snapshot.unflushed and not wanted.is_sample:
                self._cache.put(key, found, size_bytes)
        return found


def _has_histograms(keys: Iterable[str]) -> bool:
    text = "".join(keys)
    return HISTOGRAM in text or NATIVE in text


def _stored_summary(snapshot: Snapshot) -> MeasurementSummary:
    """Summarize a measurement by its storage keys, including deleted rows."""
    tags = {key for part in snapshot.parts for key in part.schema.tags}
    sizes = [(part.rows, part.min_ns, part.max_ns) for part in snapshot.parts]
    if snapshot.unflushed is not None:
        rows, index = snapshot.unflushed
        tags |= index.tag_keys(np.concatenate([one.series for one in rows]))
        sizes += [(len(one), int(one.time_ns.min()), int(one.time_ns.max())) for one in rows]
    return MeasurementSummary(snapshot.types, tags, extent_of(sizes))


def _with_deletions(snapshot: Snapshot, selection: Selection) -> Iterator[tuple[Block, Runs, Sequence[DeletionMask]]]:
    for source in selection.sources:
        lookup = source.lookup
        if masks := selection.index.deletions(snapshot.tombstones, lookup.runs.series, lookup.min_ns, lookup.max_ns):
            check_may_wait()
        yield source.block, lookup.runs, masks


def _live_series(predicate: TagPredicate, snapshot: Snapshot, selection: Selection) -> Iterator[SeriesSet]:
    """Yield one set, with the matching series of a selection that have a row which is not deleted."""
    check_may_scan(len(selection.index))
    numbers = selection.index.select(predicate)
    if snapshot.tombstones and selection.sources:
        live = np.concatenate([live_series(*one) for one in _with_deletions(snapshot, selection)])
        numbers = numbers[np.isin(numbers, live)]
    yield selection.index.subset(snapshot.name, numbers)


def _live_summary(snapshot: Snapshot, selection: Selection) -> Iterator[MeasurementSummary]:
    """Yield one summary, with the fields and tag keys of the selected rows that are not deleted."""
    series, fields = LiveContent.union(
        [live_content(*one) for one in _with_deletions(snapshot, selection)], snapshot.types
    )
    tags, extents = selection.index.tag_keys(series), _stored_summary(snapshot).extents
    yield MeasurementSummary(fields, tags, extents) if fields else EMPTY_SUMMARY

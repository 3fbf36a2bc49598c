"""A reader that lets queries treat several shards of a retention policy as one."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence, Sized
from operator import attrgetter
from typing import Any, TypeVar

import msgspec
import numpy as np

from dsdbd.model.columns import Bools
from dsdbd.model.field_type import FieldType, add_type, has_changed_types
from dsdbd.model.predicate import EVERY_SERIES, TagPredicate
from dsdbd.model.scan import Extent, MeasurementSummary, MultiScanRequest, ScanChunk, ScanRequest, SeriesSet, until
from dsdbd.storage.blocks.rows import Rows, column_bytes, concat_rows
from dsdbd.storage.catalog.series_catalog import SeriesCatalog, change_mark
from dsdbd.storage.inventory.table import Inventory
from dsdbd.storage.measurement.memory_block import MemoryBlock
from dsdbd.storage.measurement.shared_rows import summary_of_shared
from dsdbd.storage.nonblocking import check_may_read, check_may_scan, check_may_wait, locked
from dsdbd.storage.reading import changed_types
from dsdbd.storage.reading.joined_values import JoinedValues
from dsdbd.storage.reading.measurement_cache import ENTRY_BYTES, CachedMeasurement, MeasurementCache
from dsdbd.storage.reading.reader import InventoryRequest, Token
from dsdbd.storage.reading.shard_scan import SHARD_COST, SelectedSeries, scan_shards
from dsdbd.storage.reading.value_cache import JoinedShards, ShardSpan
from dsdbd.storage.scan.block_reader import ScanSource
from dsdbd.storage.scan.run_selection import MAX_NS, MIN_NS
from dsdbd.storage.shard.schema import ShardSchema, have_points, live_series

_SHARD_ID, _STATE, _START, _END = map(attrgetter, ("shard_id", "state", "start_ns", "end_ns"))
_CHANGES, _WRITES, _ID = map(attrgetter, ("changes", "write_changes", "id"))
_T = TypeVar("_T", bound=Sized)
_MIN_SHARDS_TO_CACHE = 12
"""The minimum number of shards that a query must read before small measurements are served from caches.

Smaller sets of shards are read directly, which avoids rebuilding cache entries for frequently written measurements.
"""
_MAX_CACHED_MEASUREMENT_CELLS = 1 << 18
_MIN_MEASUREMENTS_TO_JOIN = 16
"""Minimum number of requested measurements that justifies loading the values of all small measurements."""
_MIN_INVENTORY_MEASUREMENTS, _LARGE_MEASUREMENT_SERIES = 16, 1_000
"""The number of measurements from which an inventory beats their indexes, and the size at which it barely does."""
_SELECTION_COST, _SERIES_COST = 1_000, 10
"""The cost of selecting series, and of each series, as the number of values that can be scanned in the same time."""
_NAME_BYTES = 80


class _Known:
    """The facts about a set of shards that its successive queries share. ``ids`` starts with the catalog ID."""

    def __init__(self, spans: Sequence[ShardSpan]) -> None:
        self.states = list(map(_STATE, spans))
        self.ids = (self.states[0].catalog.id, *map(_SHARD_ID, spans)) if spans else ()
        self.last_visible_ns = spans[0].last_visible_ns if spans else None
        self.last_start_ns = max(map(_START, spans), default=MIN_NS)
        self.first_end_ns = min(map(_END, spans), default=MAX_NS)
        self.start_ns, self.end_ns = min(map(_START, spans), default=MAX_NS), max(map(_END, spans), default=MIN_NS)
        self.is_loaded = False
        self.schemas = list(map(attrgetter("schema"), spans))
        self.series_token: tuple[tuple[int, ...], Token] | None = None
        self.last_summary: tuple[object, MeasurementSummary] | None = None


class ShardSet:
    """The ``StoredReader`` of shards that share a series catalog.

    The cost of a query depends on the shards that contain the measurement, not on the total number of measurements and
    shards. A set without a cache also has no tokens and no inventories.
    """

    _found: tuple[list[JoinedShards], list[ShardSpan]] | None = None
    _found_mark = 0
    """The ``change_mark`` from before ``_found`` was looked up."""
    _is_complete = _is_joining = False

    def __init__(
        self, spans: Sequence[ShardSpan], cache: MeasurementCache | None = None, known: _Known | None = None
    ) -> None:
        """Create a set of shards that share a catalog and ``last_visible_ns``. Use ``group`` if these may differ."""
        self.spans = spans
        self._cache = cache
        self._known = known or _Known(spans)

    @staticmethod
    def group(spans: Iterable[ShardSpan], cache: MeasurementCache) -> list[ShardSet]:
        """Partition shards into one ``ShardSet`` per series catalog and ``last_visible_ns``."""
        by_catalog: dict[tuple[SeriesCatalog, int | None], list[ShardSpan]] = {}
        for span in spans:
            if not span.state.is_resident:
                span.state.load()  # this determines the shard's catalog
            by_catalog.setdefault((span.state.catalog, span.last_visible_ns), []).append(span)
        return [ShardSet(group, cache) for group in by_catalog.values()]

    def renewed(self) -> ShardSet:
        """Return a new ``ShardSet`` over the same shards, without the state cached for the previous query."""
        return ShardSet(self.spans, self._cache, self._known)

    def by_shard(self) -> list[ShardSet]:
        """Return a reader for each shard."""
        return [ShardSet([span]) for span in self.spans]

    def between(self, min_ns: int, max_ns: int) -> ShardSet | None:
        """Return the subset of shards that overlap an inclusive time range, or None if there are none."""
        if self._known.last_start_ns <= max_ns and self._known.first_end_ns > min_ns:
            return self
        inside = [span for span in self.spans if span.start_ns <= max_ns and span.end_ns > min_ns]
        return ShardSet(inside, self._cache) if inside else None

    def _join_all(self) -> tuple[list[JoinedShards], list[ShardSpan]]:
        """Return cached tables that combine the small measurements of many shards, and the shards they do not cover.

        Missing tables are built first.
        """
        if self._cache is None:
            return [], list(self.spans)
        if self._found is None or not self._is_complete:
            self._found_mark = change_mark()
            self._found, self._is_complete = self._cache.values.find(self.spans, 1), True
        return self._found

    def _joined(self) -> tuple[list[JoinedShards], list[ShardSpan]]:
        """Return cached tables that combine the small measurements of many shards, and the shards they do not cover.

        Unlike ``_join_all``, this does not wait for a large table to be built.
        """
        if self._cache is None or (self._found is None and len(self.spans) < _MIN_SHARDS_TO_CACHE):
            return [], list(self.spans)
        if self._found is None:
            self._found_mark = change_mark()
            tables, others, self._is_joining = self._cache.values.find_soon(self.spans, _MIN_SHARDS_TO_CACHE)
            self._found = tables, others
        return self._found

    def _parts(self, measurement: str) -> tuple[list[JoinedValues], Sequence[ShardSpan]]:
        """Return the cached multi-shard tables that contain a measurement, and the shards to read directly."""
        tables, others = self._joined()
        values = [table.values for table in tables if measurement in table.values]
        return values, [*others, *self._shards_storing_separately(tables, measurement)]

    def _shards_storing_separately(self, tables: Sequence[JoinedShards], measurement: str) -> list[ShardSpan]:
        """Return the shards whose rows of the measurement are missing from the cached ``tables`` that cover them.

        These shards store the measurement separately from their small measurements.
        """
        ids = {shard_id for table in tables for shard_id in table.apart.get(measurement, ())}
        return [span for span in self.spans if span.shard_id in ids] if ids else []

    def changes(self) -> tuple[int, ...]:
        """Return a token that changes whenever the rows of any shard change."""
        return (*self._known.ids[:1], *map(_CHANGES, self._known.states))

    def removals(self) -> int | None:
        """Return a token for ``keeps_columns``, or None if there are many shards. Raises WouldBlock."""
        if len(self.spans) >= _MIN_SHARDS_TO_CACHE:
            return None
        count = 0
        for state in self._known.states:
            with locked(state.lock):
                count += state.other_changes
        return count

    def keeps_columns(self, removals: int, measurement: str, field_count: int, tags: frozenset[str]) -> bool:
        """Return True if the fields and tag keys that were found after the call of ``removals`` are still exact.

        Writes remove no names, and they cannot add any to shards that already have all the names in the catalog.
        """
        for state in self._known.states:
            removals -= state.other_changes
        catalog = self._known.states[0].catalog
        if removals or (entry := catalog.find(measurement)) is None or not entry.has_index:
            return False
        return len(catalog.fields.of(measurement)) == field_count and entry.index.has_only_tags(tags)

    def rows_token(self, min_ns: int, max_ns: int) -> Token | None:
        """Return a token that changes with any write or delete, or None unless the time range covers all shards."""
        return self._token(self.changes()) if self._is_within(min_ns, max_ns) else None

    def series_token(self, min_ns: int, max_ns: int) -> Token | None:
        """Like ``rows_token``, but writes to existing series and fields rarely change the token."""
        return self._series_token() if self._is_within(min_ns, max_ns) else None

    def _is_within(self, min_ns: int, max_ns: int) -> bool:
        self._load()
        return self._cache is not None and min_ns <= self._known.start_ns and self._known.end_ns - 1 <= max_ns

    def _token(self, version: Hashable) -> Token:
        known = self._known
        return Token((known.last_visible_ns, *map(_ID, known.schemas)), version, any(map(_WRITES, known.states)))

    def _series_token(self) -> Token:
        changes, last = self.changes(), self._known.series_token
        if last is None or last[0] != changes:
            version = tuple([schema.series_version.current() for schema in self._known.schemas])
            last = self._known.series_token = changes, self._token(version)
        return last[1]

    def _collected(
        self, name: str | None, add: Callable[[Sequence[ShardSchema], _T | None], _T], item_bytes: int
    ) -> _T:
        """Return the series of a measurement, or all names. ``add`` adds those of some shards to an earlier result.

        The result is cached. Until rows are removed, only the shards that may have new series are added again.
        """
        self._load()
        schemas = self._known.schemas
        if self._cache is None:
            return add(schemas, None)
        key, token = (self._known.ids, name, SeriesSet), self._series_token()
        versions: Any = token.version
        found: _T | None
        known, found = self._cache.get(key, token.shards) or ((), None)
        if found is None or known != versions:
            changed = [at for at, version in enumerate(known) if version != versions[at]]
            only_grew = changed and all(known[at][1] == versions[at][1] for at in changed)
            found = add([schemas[at] for at in changed], found) if only_grew else add(schemas, None)
            self._cache.put(key, (versions, found), ENTRY_BYTES + item_bytes * len(found), token.shards)
        return found

    def measurements(self) -> list[str]:
        """Return the sorted names of the measurements that have points. Callers must not modify the list."""
        return self._collected(None, _with_measurements, _NAME_BYTES)

    def summary(self, measurement: str) -> MeasurementSummary:
        """Return a measurement's fields, tag keys, row count estimates and time ranges. Raises WouldBlock.

        The summary is empty if the measurement is unknown.
        """
        if len(self.spans) < _MIN_SHARDS_TO_CACHE and self._found is None:
            # A query asks again before its scan.
            key, last = (measurement, self.changes()), self._known.last_summary
            if last is None or last[0] != key:
                last = self._known.last_summary = key, self._summary(measurement, (), self.spans)
            return last[1]
        return self._cached_summary(measurement, *self._parts(measurement))

    def _cached_summary(
        self, measurement: str, tables: Sequence[JoinedValues], spans: Sequence[ShardSpan]
    ) -> MeasurementSummary:
        entry = self._entry(measurement) if len(spans) >= _MIN_SHARDS_TO_CACHE else None
        if entry is None:
            return self._summary(measurement, tables, spans)
        if entry.summary is None:
            entry.summary = self._summary(measurement, tables, spans)
        return entry.summary

    def _summary(
        self, measurement: str, tables: Sequence[JoinedValues], spans: Sequence[ShardSpan]
    ) -> MeasurementSummary:
        parts = [table.summary(measurement) for table in tables] if tables else []
        together = []
        check_may_scan(len(spans) * SHARD_COST)
        for span in spans:
            files = span.schema.only_shared(measurement)
            if files:
                together.append(files)
            elif files is None and (one := span.schema.summary(measurement)).fields:
                parts.append(one)
        if together:
            one = summary_of_shared(measurement, self.spans[0].state.catalog, together)
            parts += [one] if one.fields else []
        may_have_changed = self.spans[0].state.catalog.fields.has_typed_keys if self.spans else False
        if len(parts) == 1 and not may_have_changed:
            return parts[0]
        fields: Mapping[str, FieldType] = {}
        tags: set[str] = set()
        extents: list[Extent] = []
        for one in parts:
            fields = _union(fields, one.fields)
            tags |= one.tags
            extents += one.extents
        if may_have_changed and has_changed_types(fields):
            return changed_types.summarize(fields, tags, tuple(extents))
        return MeasurementSummary(dict(fields), tags, tuple(extents))

    def summaries(self, measurements: Sequence[str]) -> Iterator[tuple[str, MeasurementSummary]]:
        """Yield (name, schema summary) for each measurement, from cached multi-shard tables if there are many."""
        only, cache, spans = None, self._cache, self.spans
        if len(measurements) >= _MIN_MEASUREMENTS_TO_JOIN:
            tables, others = self._join_all()
            if len(tables) == 1 and not others:
                only = tables[0]
        elif len(spans) >= _MIN_SHARDS_TO_CACHE and cache is not None and not cache.values.has_table_of(spans[0]):
            # A list of keys reads no values, so it must not wait for those of all measurements.
            yield from ((name, self._cached_summary(name, (), self.spans)) for name in measurements)
            return
        for name in measurements:
            if only is None or name in only.apart or name in only.values.changed:
                yield name, self.summary(name)
            else:
                yield name, only.values.summary(name)

    def inventories(self, request: InventoryRequest) -> list[Inventory] | None:
        """Return the inventory of all measurements, or None if the requested ones are best read one by one."""
        self._load()
        catalog, names = self.spans[0].state.catalog, request.measurements
        count = (
            catalog.fields.measurement_count if names is None else sum(catalog.find(one) is not None for one in names)
        )
        if self._cache is None or count < _MIN_INVENTORY_MEASUREMENTS:
            return None
        if request.prefers_index and catalog.series_count >= _LARGE_MEASUREMENT_SERIES * count:
            return None
        return [self._cache.inventories.current(self._known.schemas)]

    def series(self, measurement: str, predicate: TagPredicate) -> SeriesSet:
        """Return the series that match the predicate and have rows. The set is empty for an unknown measurement."""
        live: Bools = self._collected(
            measurement, lambda schemas, earlier: live_series(schemas, measurement, earlier), 1
        )
        known = self.spans[0].state.catalog.find(measurement)
        if known is None:
            return SeriesSet.of(measurement, [])
        if not known.has_index:
            check_may_read()
        check_may_scan(_SELECTION_COST + _SERIES_COST * len(known))
        if predicate == EVERY_SERIES:
            return known.index.subset(measurement, np.flatnonzero(live))
        numbers = known.index.select(predicate)
        numbers = numbers[numbers < len(live)]
        return known.index.subset(measurement, numbers[live[numbers]])

    def series_between(self, measurement: str, predicate: TagPredicate, min_ns: int, max_ns: int) -> SeriesSet | None:
        """Return the matching series with a row in an inclusive time range, or None if a scan is required."""
        if self._cache is None:
            return None
        series = self.series(measurement, predicate)
        if not len(series) or self._is_within(min_ns, max_ns):
            return series
        present = have_points(self._known.schemas, measurement, series.numbers, min_ns, max_ns)
        index = self.spans[0].state.catalog.entry(measurement).index
        return None if present is None else index.subset(measurement, series.numbers[present])

    def may_have_more_series(self, measurement: str, predicate: TagPredicate, most: int) -> bool:
        """Return True if a shard may have more than ``most`` matching series.

        In a ``nonblocking`` context, WouldBlock is raised instead of returning True.
        """
        self._load()
        if not any(span.state.has_unnumbered_series(measurement) for span in self.spans):
            known = self.spans[0].state.catalog.find(measurement)
            if known is None or len(known) <= most:
                return False
            check_may_scan(len(known))
            if len(known.index.select(predicate)) <= most:
                return False
        check_may_wait()
        return True

    def _remaining_shards(
        self, measurements: Sequence[str], tables: Sequence[JoinedShards], missing: Sequence[ShardSpan]
    ) -> dict[str, ShardSet]:
        """Map each measurement to the shards whose rows for it are missing from the cached multi-shard tables."""
        apart = {name for table in tables for name in table.apart}
        return {
            name: ShardSet([*missing, *self._shards_storing_separately(tables, name)], self._cache)
            for name in (measurements if missing else apart.intersection(measurements))
        }

    # --- rows

    def scan(self, request: ScanRequest) -> Iterator[ScanChunk]:
        """Yield the requested rows in batches, one row per series and timestamp (see ``shard_scan.scan_shards``)."""
        request = until(request, self._known.last_visible_ns)
        within = self.between(request.min_ns, request.max_ns)
        if within is None or request.min_ns > request.max_ns:
            return
        if within._has_changed_types(request.measurement):
            changed = within.summary(request.measurement).changed
            for batch in within._scan(changed_types.with_all_keys(request, changed)):
                yield from changed_types.of_one_type(batch, changed, every_type=request.every_type)
        elif len(within.spans) < _MIN_SHARDS_TO_CACHE:
            yield from scan_shards(within._known.states, request)
        else:
            yield from within._scan(request)

    def _load(self) -> None:
        if not self._known.is_loaded:
            for state in self._known.states:
                if not state.loaded:
                    check_may_read()
                    state.load()
            self._known.is_loaded = True

    def may_have_summaries(self, measurements: Iterable[str]) -> bool:
        """Return True if any shard that shares this set's catalog has downsampling summaries, in any measurement."""
        del measurements
        self._load()
        return self.spans[0].state.catalog.fields.has_summaries

    def histograms(self, measurements: Sequence[str] | None) -> set[str]:
        """Return those of the measurements, or of all measurements for None, that may hold histograms."""
        self._load()
        found = self.spans[0].state.catalog.fields.histograms
        return found.copy() if measurements is None else found.intersection(measurements)

    def _has_changed_types(self, measurement: str) -> bool:
        """Return True if a field of the measurement may have several types. This is cheaper than ``summary``."""
        self._load()
        fields = self.spans[0].state.catalog.fields
        return fields.has_typed_keys and has_changed_types(
            fields.field(number).key for number in fields.of(measurement)
        )

    def _scan(self, request: ScanRequest) -> Iterator[ScanChunk]:
        entry = self._entry(request.measurement)
        if entry is not None:
            self._joined()
            # Caching all rows for a query that needs only a few is worthwhile only if no other measurement is evicted.
            pays_off = request.edge is None or (self._cache is not None and self._cache.has_room())
            if entry.rows is None and not self._is_joining and pays_off:
                self._cache_rows(entry, request.measurement)
            known = self.spans[0].state.catalog.find(request.measurement)
            if entry.rows is not None and known is not None:
                types = {key: kind for key, kind in entry.rows.block.fields.items() if key in request.fields}
                if types or not request.only_with_values:
                    chosen = SelectedSeries(known.index, request)
                    small = chosen.scan_small([entry.rows], types, self.spans[0].state.settings, [], [], [])
                    yield from chosen.scan([entry.rows], types) if small is None else small
                return
        if request.edge is not None and request.edge.newest and len(self.spans) >= _MIN_SHARDS_TO_CACHE:
            yield from self._scan_newest(request, request.edge.count)
        else:
            yield from scan_shards(self._known.states, request)

    def _scan_newest(self, request: ScanRequest, count: int) -> Iterator[ScanChunk]:
        """Scan shards from newest to oldest until every requested series has at least ``count`` rows."""
        known = self.spans[0].state.catalog.find(request.measurement)
        if known is None:
            return
        left = list(self.spans)
        # The catalog must include series that exist only in older shards, or the scan would stop before finding them.
        for span in left:
            if span.state.has_unnumbered_series(request.measurement):
                check_may_read()
                span.state.number_series(request.measurement)
        wanted = np.arange(len(known)) if request.predicate == EVERY_SERIES else known.index.select(request.predicate)
        found = np.zeros(len(known), np.int64)
        step = 1
        while left:
            # Shards of the same shard group have the same time range.
            since = sorted({span.start_ns for span in left}, reverse=True)[:step][-1]
            newest = [span for span in left if span.start_ns >= since]
            left = [span for span in left if span.start_ns < since]
            for batch in scan_shards([span.state for span in newest], request):
                numbers = batch.series.numbers[batch.run_series]
                found = np.append(found, np.zeros(max(0, int(numbers.max()) + 1 - len(found)), np.int64))
                np.add.at(found, numbers, batch.run_lengths())
                yield batch
            if (found[wanted] >= count).all():
                return
            step *= 4

    def scan_many(self, request: MultiScanRequest) -> tuple[list[ScanChunk], dict[str, ShardSet]]:
        """Scan many small measurements at once, using cached tables that combine several shards.

        Return the rows, and for each measurement the shards that the caller must still scan separately.
        """
        request = until(request, self._known.last_visible_ns)
        within = self.between(request.min_ns, request.max_ns)
        if within is None or request.min_ns > request.max_ns:
            return [], {}
        tables, missing = within._join_all()
        changed = {name for table in tables for name in table.values.changed}
        left = within._remaining_shards(request.measurements, tables, missing)
        if changed:
            left |= dict.fromkeys(changed.intersection(request.measurements), within)
            names = [name for name in request.measurements if name not in changed]
            request = msgspec.structs.replace(request, measurements=names)
        requests = [request, *changed_types.of_other_types(request)]
        batches = [batch for table in tables for one in requests if (batch := table.values.scan(one)) is not None]
        return batches, left

    def _is_small(self, measurement: str, max_bytes: int) -> bool:
        fields, _, extents, changed = self.summary(measurement)
        return not changed and sum(one.rows for one in extents) * (2 + len(fields)) <= min(
            _MAX_CACHED_MEASUREMENT_CELLS, max_bytes // 8
        )

    def _entry(self, measurement: str) -> CachedMeasurement | None:
        """Return the cache entry for a measurement, or None if the shards should be read directly."""
        if self._cache is None or len(self.spans) < _MIN_SHARDS_TO_CACHE:
            return None
        known = self.spans[0].state.catalog.find(measurement)
        if known is None:
            return None
        changed = known.rows_changed
        if self._found is not None and changed > self._found_mark:
            # This query's multi-shard tables predate a write, so they must not fill an entry that later queries use.
            return None
        return self._cache.entry(measurement, self._known.ids, changed)

    def _cache_rows(self, entry: CachedMeasurement, measurement: str) -> None:
        """Load all rows of a measurement into its cache entry if it is small and no field has several types."""
        assert self._cache is not None, "a cache entry requires a cache"
        if entry.is_too_large or not self._is_small(measurement, self._cache.max_entry_bytes):
            return
        tables, spans = self._parts(measurement)
        fields = self.summary(measurement).fields
        found = [rows for table in tables for rows in table.rows(measurement)]
        if spans:
            check_may_read()
            request = ScanRequest(
                measurement=measurement, predicate=EVERY_SERIES, min_ns=MIN_NS, max_ns=MAX_NS, fields=list(fields)
            )
            size_bytes = 0
            for batch in scan_shards([span.state for span in spans], request):
                found.append(_rows_of(batch))
                size_bytes += sum(map(column_bytes, batch.fields.values()))
                if size_bytes > self._cache.max_entry_bytes:
                    entry.is_too_large = True
                    return
        if not found or any(column.type is not fields[key] for rows in found for key, column in rows.fields.items()):
            return
        is_sorted = len(found) == 1
        block = (
            MemoryBlock.from_sorted(found[0]) if is_sorted else MemoryBlock.from_unsorted(concat_rows(found, fields))
        )
        self._cache.store_rows(entry, ScanSource.of(block), block.size_bytes)


def _with_measurements(schemas: Sequence[ShardSchema], earlier: list[str] | None) -> list[str]:
    check_may_read()
    return sorted(set(earlier or ()).union(*(schema.measurements() for schema in schemas)))


def _rows_of(batch: ScanChunk) -> Rows:
    """Convert a scan result to ``Rows``. Versions are set to 0, because the rows are already deduplicated."""
    series = np.repeat(batch.series.numbers[batch.run_series], batch.run_lengths())
    return Rows(series, batch.time_ns, np.zeros(len(batch), dtype=np.int64), batch.fields)


def _union(known: Mapping[str, FieldType], more: Mapping[str, FieldType]) -> Mapping[str, FieldType]:
    if not known or known == more:
        return more
    united = dict(known)
    for key, kind in more.items():
        add_type(united, key, kind)
    return united

"""Reads measurement names, fields, tags and series from the live catalog for one SHOW statement."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Any

import numpy as np

from dsdbd.model.columns import Bools
from dsdbd.model.predicate import EVERY_SERIES, TagPredicate
from dsdbd.model.scan import MeasurementSummary, ScanChunk, ScanRequest, SeriesSet
from dsdbd.model.series import parse_key
from dsdbd.storage.inventory.table import Inventory
from dsdbd.storage.live_catalog.cache import LiveCatalog, LiveCatalogs
from dsdbd.storage.live_catalog.contents import MeasurementContents, find_contents
from dsdbd.storage.live_catalog.time_bounds import have_points
from dsdbd.storage.nonblocking import check_may_read, check_may_scan
from dsdbd.storage.reading.shard_set import ShardSet

MAX_LISTED_STRINGS = 4_096
"""The maximum number of values per tag key, and of series keys per measurement, that are cached for SHOW."""
_MIN_INVENTORY_MEASUREMENTS = 16
"""The number of measurements from which a series inventory is faster than the series index of each measurement."""
_MAX_PARSED_SERIES = 8
"""The maximum number of series whose keys are parsed directly, which is far cheaper than building a series index."""
_MEASUREMENT_BYTES, _NAME_BYTES, _STRING_BYTES = 1_200, 120, 64
"""The memory overhead of cached SHOW metadata: per measurement, per field or tag key, and per cached string."""
_SELECTION_COST, _STRING_COST, _NAME_COST = 1_000, 10, 5
"""The costs of the steps of a SHOW statement, each expressed as an equivalent number of scanned values.

The steps are selecting series, listing one string and matching one measurement name.
"""


class CatalogReader:
    """A shard reader for SHOW statements, which serves cached lists of measurements, fields, tags and series.

    Callers must not modify the results. Every method can raise OSError, Overloaded and WouldBlock.
    """

    def __init__(self, shards: ShardSet, catalogs: LiveCatalogs) -> None:
        self._shards = shards
        self._catalogs = catalogs
        self._schemas = shards.schemas
        self._series_catalog = self._schemas[0].state.catalog
        self._current: LiveCatalog | None = None

    @property
    def _catalog(self) -> LiveCatalog:
        # Not a cached_property, whose lock in Python 3.11 would make the event loop wait for other readers.
        if self._current is None:
            self._current = self._catalogs.current(self._shards)
        return self._current

    def between(self, min_ns: int, max_ns: int) -> CatalogReader | None:
        """Return a reader of the shards that overlap an inclusive time range, or None if there are none."""
        within = self._shards.between(min_ns, max_ns)
        if within is None:
            return None
        return self if within is self._shards else CatalogReader(within, self._catalogs)

    def scan(self, request: ScanRequest) -> Iterator[ScanChunk]:
        """Scan the underlying shards; see ``ShardSet.scan``."""
        return self._shards.scan(request)

    def measurements(self) -> list[str]:
        """Return the sorted names of the measurements that have points."""
        check_may_scan(_NAME_COST * len(self._catalog.names))
        return self._catalog.names

    def histograms(self, measurements: list[str] | None) -> set[str]:
        """Return those of the measurements, or of all measurements for None, that may hold histograms."""
        return self._shards.histograms(measurements)

    def load(self, names: Collection[str]) -> None:
        """Load the fields and series of several measurements for SHOW, which is much faster than one by one."""
        catalog = self._catalog
        missing = {name for name in names if name not in catalog.contents}
        if missing:
            check_may_read()
            for name, one in find_contents(self._schemas, missing).items():
                if catalog.contents.setdefault(name, one) is one:
                    size_bytes = _NAME_BYTES * (len(one.summary.fields) + len(one.summary.tags)) + one.numbers.nbytes
                    self._catalogs.account(catalog, name, _MEASUREMENT_BYTES + size_bytes)

    def _contents(self, name: str) -> MeasurementContents:
        contents = self._catalog.contents
        if name not in contents:
            self.load([name])
        return contents[name]

    def summary(self, measurement: str) -> MeasurementSummary:
        """Return the fields and tag keys of a measurement, without time ranges or row counts."""
        summary = self._contents(measurement).summary
        check_may_scan(_STRING_COST * (len(summary.fields) + len(summary.tags)))
        return summary

    # --- series

    def inventory(self, names: Collection[str] | None) -> Inventory | None:
        """Return the series of all measurements, or None if those in ``names`` (or all) are best read one by one."""
        catalog = self._series_catalog
        for schema in self._schemas:
            if not schema.state.loaded:
                check_may_read()
                schema.state.load()
        count = (
            catalog.fields.measurement_count if names is None else sum(catalog.find(one) is not None for one in names)
        )
        if count < _MIN_INVENTORY_MEASUREMENTS:
            return None
        return self._catalogs.inventory(self._schemas)

    def count_indexed_series(self, names: Iterable[str]) -> int:
        """Return the number of series that some measurements have in the index, with or without points."""
        return sum(len(self._series_catalog.entry(name)) for name in names)

    def series(self, measurement: str, predicate: TagPredicate) -> SeriesSet:
        """Return the series that match the predicate and have points."""
        return self._select(measurement, predicate, self._all_live(measurement))

    def series_between(self, measurement: str, predicate: TagPredicate, min_ns: int, max_ns: int) -> SeriesSet | None:
        """Return the matching series with a point in an inclusive time range, or None if a scan is required."""
        series = self.series(measurement, predicate)
        if not len(series):
            return series
        present = have_points([one.state for one in self._schemas], measurement, series.numbers, min_ns, max_ns)
        if present is None:
            return None
        return self._series_catalog.entry(measurement).index.subset(measurement, series.numbers[present])

    def is_within(self, min_ns: int, max_ns: int) -> bool:
        """Return True if the inclusive time range covers the entire time span of every shard."""
        return all(min_ns <= span.start_ns and span.end_ns - 1 <= max_ns for span in self._shards.spans)

    def _select(self, measurement: str, predicate: TagPredicate, live: Bools) -> SeriesSet:
        entry = self._series_catalog.find(measurement)
        if entry is None:
            return SeriesSet.of(measurement, [])
        if not entry.has_index:
            check_may_read()
        check_may_scan(_SELECTION_COST + _STRING_COST * len(entry))
        if predicate == EVERY_SERIES:
            return entry.index.subset(measurement, np.flatnonzero(live))
        numbers = entry.index.select(predicate)
        numbers = numbers[numbers < len(live)]
        return entry.index.subset(measurement, numbers[live[numbers]])

    def _all_live(self, measurement: str) -> Bools:
        """Return a mask of the series IDs that have points, after indexing the series of all segments."""
        contents = self._contents(measurement)
        if contents.live is not None:
            return contents.live
        check_may_read()
        live: Bools = np.zeros(int(contents.numbers.max(initial=-1)) + 1, np.bool_)
        live[contents.numbers] = True
        for position in contents.tables:
            mask = self._schemas[position].live_series(measurement)
            if len(mask) > len(live):
                live, mask = mask.copy(), live
            live[: len(mask)] |= mask
        contents.live = live
        self._catalogs.account(self._catalog, measurement, live.nbytes)
        return live

    # --- unfiltered listings

    def listed_tag_values(self, names: Iterable[str], accepts: Callable[[str], bool]) -> dict[str, dict[str, Any]]:
        """Return the cached tag values by measurement and tag key, for the keys that ``accepts`` selects.

        The measurements must have been loaded. A measurement is omitted if any of its selected keys is not cached.
        """
        contents, listed = self._catalog.contents, {}
        for name in names:
            one, values = contents[name], {}
            for key in one.summary.tags:
                if accepts(key):
                    if key not in one.tag_values:
                        break
                    values[key] = one.tag_values[key]
            else:
                listed[name] = values
        return listed

    def read_tag_values(self, measurement: str, accepts: Callable[[str], bool]) -> dict[str, Any]:
        """Return the distinct values of the selected tag keys, and cache small value sets.

        The values of a key are a list, or an Arrow array if there are many.
        """
        contents, found = self._contents(measurement), self._tag_values(measurement, accepts)
        for key in filter(accepts, contents.summary.tags):
            values = found.get(key, [])
            if key not in contents.tag_values and len(values) <= MAX_LISTED_STRINGS:
                texts = values if isinstance(values, list) else values.to_pylist()
                contents.tag_values[key] = self._listed(measurement, texts)
        return found

    def _tag_values(self, measurement: str, accepts: Callable[[str], bool]) -> dict[str, Any]:
        contents, entry = self._contents(measurement), self._series_catalog.entry(measurement)
        if len(entry) > _MAX_PARSED_SERIES:
            series = self.series(measurement, EVERY_SERIES)
            return {key: series.present(key).distinct() for key in series.tags if accepts(key)}
        check_may_read()
        numbers = np.flatnonzero(self._all_live(measurement)) if contents.tables else contents.numbers
        parsed = [parse_key(key) for key in entry.keys(numbers)]
        keys = {key for one in parsed for key, _ in one.tags if accepts(key)}
        return {key: list({one.tag(key) for one in parsed} - {""}) for key in keys}

    def series_keys(self, measurement: str, limit: int) -> Any:
        """Return a measurement's series keys as a list or an Arrow array.

        The result includes at least the first ``limit`` keys, or all keys if ``limit`` is 0.
        """
        contents = self._contents(measurement)
        if contents.series_keys is None:
            check_may_read()
            numbers = np.flatnonzero(self._all_live(measurement))
            entry = self._series_catalog.entry(measurement)
            if len(numbers) > MAX_LISTED_STRINGS:
                series = entry.index.subset(measurement, numbers)
                return series.first_keys(limit) if limit else series.distinct_keys()
            contents.series_keys = self._listed(measurement, [key.decode() for key in entry.keys(numbers)])
        return contents.series_keys

    def _listed(self, measurement: str, strings: Collection[str]) -> list[str]:
        self._catalogs.account(self._catalog, measurement, sum(map(len, strings)) + _STRING_BYTES * len(strings))
        return sorted(strings)

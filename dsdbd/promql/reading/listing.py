"""Lists the series, label names or label values in the shards of one node."""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import Literal, NamedTuple

import msgspec
import numpy as np

from dsdbd.decoding import decode_msgpack
from dsdbd.errors import CorruptData
from dsdbd.limits import MAX_PROMQL_LISTED
from dsdbd.model.columns import Bools, Int64s
from dsdbd.model.field_type import has_changed_types
from dsdbd.model.metric_storage import ESCAPE, NAME_LABEL, NATIVE, VALUE, original_label, stored_name
from dsdbd.model.scan import Edge, ScanChunk, ScanRequest, SeriesSet
from dsdbd.model.sized_cache import SizedCache
from dsdbd.promql.errors import TooLarge
from dsdbd.promql.labels import BOUND_LABEL, Labels
from dsdbd.promql.reading.inventory_search import InventorySearch
from dsdbd.promql.reading.metric_names import Metric, Source, candidate_measurements, has_one_metric, sources
from dsdbd.promql.reading.metric_table import metric_table
from dsdbd.promql.reading.runs import SAMPLE_BYTES, SERIES_COST, sample_values
from dsdbd.promql.reading.scan import source_predicate, stored_fields
from dsdbd.promql.reading.selection import Selection, inexact
from dsdbd.promql.reading.series_labels import series_labels
from dsdbd.query.cancel import QueryCancelled
from dsdbd.query.show.bucket_series import bucket_series
from dsdbd.query.show.cached_lists import reader_groups
from dsdbd.query.show.conditions import take_series
from dsdbd.query.show.series_in_time import series_in_time
from dsdbd.query.summaries.stored_rows import scan_overlapping
from dsdbd.storage import Inventory, InventoryRequest, StoredReader
from dsdbd.storage.inventory.table import InventoryOutline
from dsdbd.storage.nonblocking import check_may_scan, check_may_wait
from dsdbd.system.memory import query_memory

_SERIES_AT_ONCE = 10_000
_LOOKUP_COST, _SERIES_PER_VALUE = 1_000, 32
"""Looking up a cached list costs as much as scanning this many values, and one more for this many series."""
_ENTRY_BYTES = 500
_SCANS_BEFORE_EXAMINING = 16
"""The number of measurements in one round of scans from which all small measurements are examined together instead."""


class ListRequest(NamedTuple):
    """A request for the ``series``, the label ``names``, or the ``values`` of ``label``, in any of the selections.

    If ``limit`` is not 0, an owner may omit entries once it has found more than ``limit``.
    """

    kind: Literal["series", "names", "values"]
    selections: tuple[Selection, ...]
    label: str = ""
    limit: int = 0


class Listed(NamedTuple):
    """The result of a ``ListRequest``. One of the sets is empty."""

    series: set[Labels]
    texts: set[str]

    def add_encoded(self, texts: bytes) -> None:
        """Add the strings in a MessagePack array. Raises TooLarge and WouldBlock."""
        check_may_scan(len(texts) // 8)
        self.texts.update(decode_msgpack(texts, list[str]))
        self.check_size()

    def check_size(self) -> None:
        """Raise TooLarge if the result has too many entries, and otherwise reserve memory for it."""
        if len(self.series) + len(self.texts) > MAX_PROMQL_LISTED:
            raise TooLarge(
                f"the result has more than {MAX_PROMQL_LISTED} entries (MAX_PROMQL_LISTED); use a more selective "
                "match[], a shorter time range or the limit parameter"
            )
        query_memory.reserve((len(self.series) * SERIES_COST + len(self.texts) * 4) * SAMPLE_BYTES)


def merge_lists(responses: Sequence[bytes]) -> list[Labels] | list[str]:
    """Return the sorted entries in the responses of all owners. Raises TooLarge and CorruptData."""
    merged = Listed(set(), set())
    for data in responses:
        try:
            series, texts = decode_msgpack(data, Listed)
        except (msgspec.MsgspecError, UnicodeDecodeError) as error:
            raise CorruptData(f"a list of labels of {len(data)} bytes cannot be decoded: {error}") from error
        merged.series.update(series)
        merged.texts.update(texts)
        merged.check_size()
    return sorted(merged.series) or sorted(merged.texts)


def list_labels(
    readers: Sequence[StoredReader],
    request: ListRequest,
    cancelled: Callable[[], bool],
    cache: SizedCache | None = None,
) -> bytes:
    """Return the encoded ``Listed`` of the given shards. Raises TooLarge and QueryCancelled.

    ``cache`` keeps the combined list of the shards that the time range covers and that receive no writes.
    """
    listed = Listed(set(), set())

    def encoded_texts(some: Sequence[StoredReader], selection: Selection) -> tuple[bytes, int]:
        _add_shards(history := Listed(set(), set()), request, some, selection, cancelled)
        return (encoded := msgspec.msgpack.encode(history.texts)), len(encoded)

    for selection in request.selections:
        is_cached, times_ns = cache is not None and request.kind != "series", selection.times_ns()
        tokens = (reader.rows_token(*times_ns) if is_cached else None for reader in readers)
        for group in reader_groups(readers, (None if one is None or one.is_written else one for one in tokens)):
            if group.tokens:
                question = repr((request.kind, request.label, selection.matchers, request.limit))
                listed.add_encoded(group.cached(cache, question, partial(encoded_texts, group.readers, selection)))
            else:
                _add_shards(listed, request, group.readers, selection, cancelled)
    return msgspec.msgpack.encode(listed)


def _add_shards(
    listed: Listed,
    request: ListRequest,
    readers: Iterable[StoredReader],
    selection: Selection,
    cancelled: Callable[[], bool],
) -> None:
    names = candidate_measurements(selection.exact_names())
    for reader in readers:
        lister = _Lister(listed, request, reader, selection, cancelled)
        if lister.is_full():
            return
        if (
            inventories := reader.inventories(InventoryRequest(names, cancelled, is_needless=lister.adds_nothing))
        ) is None:
            lister.add_measurements(None)
        for inventory in inventories or ():
            lister.add_inventory(inventory)
        lister.check_cancelled()
        if request.kind == "series" or request.label == BOUND_LABEL or selection.on(BOUND_LABEL):
            lister.add_derived_buckets(names)
        listed.texts.discard("")  # This is the value of le in a native histogram.
        if 0 < request.limit < len(listed.texts):
            # The additional entry shows that the result is truncated.
            listed.texts.intersection_update(heapq.nsmallest(request.limit + 1, listed.texts))


class _Lister(NamedTuple):
    """Adds the entries for one selection in one set of shards to ``listed``."""

    listed: Listed
    request: ListRequest
    reader: StoredReader
    selection: Selection
    cancelled: Callable[[], bool]

    def check_cancelled(self) -> None:
        if self.cancelled():
            raise QueryCancelled("query interrupted")

    def is_full(self) -> bool:
        return 0 < self.request.limit < len(self.listed.series)

    def add_measurements(self, names: Sequence[str] | None) -> None:
        """Read the given measurements, or all of them, one at a time."""
        check_may_wait()
        lists_metrics = self.request.kind == "values" and self.request.label == NAME_LABEL
        for source in sources(self.reader, self.selection, with_infinite_bound=False, among=names):
            self.check_cancelled()
            if lists_metrics and self.listed.texts.issuperset(metric.name for metric in source.metrics):
                continue
            for metric, series in _series_by_metric(self.reader, source, self.selection):
                self._add_metric(metric, series)

    def add_derived_buckets(self, names: list[str] | None) -> None:
        """Add the series of the finite bounds of native histograms, which are in no index."""
        if not (found := self.reader.histograms(names)):
            return
        derived = partial(bucket_series, self.reader, self.selection.times_ns(), None, self.cancelled)
        for source in sources(self.reader, self.selection, with_infinite_bound=False, among=list(found)):
            for metric in source.metrics if NATIVE in source.summary.fields else ():
                if metric.field == VALUE and metric.has_name_tag is not False and not self.is_full():
                    series = derived(source.measurement, source_predicate(source, with_infinite_bound=False))
                    if len(rows := _selected_rows(series, metric, source)):
                        self._add_metric(metric, take_series(series, rows))

    def _add_metric(self, metric: Metric, series: SeriesSet) -> None:
        self.check_cancelled()
        if self.request.kind == "series":
            _add_series(self.listed, series, metric, self.request.limit)
        else:
            self.listed.texts.update(_texts(self.request, metric, series))
            self.listed.check_size()

    def add_inventory(self, inventory: Inventory) -> None:
        """Add what the inventory proves, and then read the measurements that may have further entries."""
        check_may_scan(_LOOKUP_COST + inventory.tags.count // _SERIES_PER_VALUE)
        certain, doubtful = inventory.between(*self.selection.times_ns())
        if inventory.derived is None or self.request.kind == "series":
            self._search(inventory, certain, doubtful)
            return
        # A dashboard's time range moves with each request, but it usually selects the same series.
        key = self.request.kind, self.request.label, self.selection.matchers
        rows = np.packbits(certain).tobytes() + np.packbits(doubtful).tobytes()
        if (encoded := inventory.derived.get(key, rows)) is not None:
            self.listed.add_encoded(encoded)
        else:
            own = Listed(set(), set())
            if self._replace(listed=own)._search(inventory, certain, doubtful):
                encoded = msgspec.msgpack.encode(own.texts)
                inventory.derived.put(key, encoded, _ENTRY_BYTES + len(repr(key)) + len(rows) + len(encoded), rows)
            self.listed.texts.update(own.texts)
        self.listed.check_size()

    def adds_nothing(self, inventory: InventoryOutline) -> bool:
        """Return True if the result already has every name or value in an inventory, as it does for most old shards."""
        kind, label, known = self.request.kind, self.request.label, self.listed.texts
        if kind == "series" or not known:
            return False
        if kind == "names":
            keys = {key for fields in set(inventory.fields) for key, _ in fields}
            adds_labels = "count" in keys or NATIVE in keys or has_changed_types(keys)
            return not adds_labels and known.issuperset(map(original_label, inventory.tags.names()))
        if label == NAME_LABEL:
            return _has_only_metrics(inventory, self.selection, known)
        if label in (BOUND_LABEL, "quantile"):  # These values also come from the names of fields.
            return False
        values = inventory.tags.values(stored_name(label))
        return len(values) <= len(known) and known.issuperset(map(original_label, values.to_pylist()))

    def _search(self, inventory: Inventory, certain: Bools, doubtful: Bools) -> bool:
        """Add the entries, and return True if they depend only on the arguments."""
        if self.selection.matchers or self.request.kind == "series":
            check_may_wait()
        search, times_ns = InventorySearch(inventory, self.reader, self.selection), self.selection.times_ns()
        needs_scan = np.zeros_like(certain)
        if self.selection.matchers and not search.has_one_metric.all():
            needs_scan = ~search.has_one_metric.take(inventory.measurements)
        self._add_rows(search, certain & ~needs_scan)
        if search.omitted:
            self.add_measurements(sorted(search.omitted))
        left, count, examine = doubtful | (certain & needs_scan), 1, inventory.examine
        # Measurements have most labels in common, so the first few scans often make the others unnecessary.
        while not self.is_full() and (left := self._with_new_entries(search, left)).any():
            chosen = np.flatnonzero(inventory.measurements_of(left))[:count]
            if examine is not None and len(chosen) >= _SCANS_BEFORE_EXAMINING and (left & ~needs_scan).any():
                (certain, doubtful), examine = inventory.between(*times_ns, examines=True), None
                self._add_rows(search, left & certain & ~needs_scan)
                left &= doubtful | (certain & needs_scan)
                continue
            self.add_measurements([inventory.names[at] for at in chosen.tolist()])
            left &= inventory.measurements > chosen[-1]
            count *= 4
        return search.is_self_contained and count == 1

    def _add_rows(self, search: InventorySearch, rows: Bools) -> None:
        listed = self.listed
        if self.request.kind == "names":
            listed.texts.update([name for name, _ in search.names(rows, listed.texts)])
        elif self.request.kind == "values":
            listed.texts.update(*search.values(rows, self.request.label))
        elif not self.is_full():
            for labels in search.series(rows):
                self.check_cancelled()
                listed.series.update(labels)
                listed.check_size()
                if self.is_full():
                    break
        listed.check_size()

    def _with_new_entries(self, search: InventorySearch, rows: Bools) -> Bools:
        """Return the rows that would add an entry if their series had samples in the time range."""
        if self.request.kind == "series":
            return search.selected(rows)
        if self.request.kind == "values":
            return search.with_other_values(rows, self.request.label, self.listed.texts)
        found = np.zeros_like(rows)
        for _, with_name in search.names(rows, self.listed.texts):
            found |= with_name
        return found


def _has_only_metrics(inventory: InventoryOutline, selection: Selection, known: set[str]) -> bool:
    """Return True if every metric that a selection can find in an inventory has one of the known names."""
    table = metric_table(inventory.names, inventory.fields, selection.exact_names())
    are_all_named = bool(inventory.tags.with_key(NAME_LABEL).all())
    # As in ``InventorySearch``, the fields that deletes have left can have other metrics.
    is_unsure = table.has_only_markers | (table.has_several_fields & inventory.may_have_deletes)
    if (table.has_changed_types | (is_unsure & ~(table.is_remote_write & are_all_named))).any():
        return False
    names = (one.names[one.families % 2 == 1] if are_all_named else one.names for one in table.groups)
    return all(known.issuperset(some.tolist()) for some in names)


def _add_series(listed: Listed, series: SeriesSet, metric: Metric, limit: int) -> None:
    count = len(series)
    for start in range(0, count, _SERIES_AT_ONCE):
        if 0 < limit < len(listed.series):
            return
        listed.series.update(series_labels(series, list(range(start, min(start + _SERIES_AT_ONCE, count))), metric, ()))
        listed.check_size()


def _texts(request: ListRequest, metric: Metric, series: SeriesSet) -> list[str]:
    """Return the label names, or the values of the requested label, of the series of a metric."""
    added = dict([(NAME_LABEL, metric.name), *([metric.label] if metric.label else [])])
    if request.kind == "names":
        names = [*added, *(original_label(key) for key in series.tags if len(series.present(key).codes))]
        return [name for name in names if added.get(name) != ""]
    if request.label in added:
        return [added[request.label]]
    key = stored_name(request.label)
    if key not in series.tags:
        return []
    values = series.present(key).distinct()
    return list(map(original_label, values if isinstance(values, list) else values.to_pylist()))


def _series_by_metric(reader: StoredReader, source: Source, selection: Selection) -> Iterator[tuple[Metric, SeriesSet]]:
    """Yield each metric with its selected series that have points in the time range, unless it has none.

    Finding the series that have a value in a particular field takes a scan. A request without matchers avoids the scan,
    and treats each series of a measurement as having all fields.
    """
    predicate, (min_ns, max_ns) = source_predicate(source, with_infinite_bound=False), selection.times_ns()
    shared = None
    if not selection.matchers or has_one_metric(source.summary):
        shared = series_in_time(reader, (min_ns, max_ns), source.measurement, predicate)
    for metric in source.metrics:
        if shared is not None:
            found = [shared]
        else:
            request = ScanRequest(
                measurement=source.measurement,
                predicate=predicate,
                min_ns=min_ns,
                max_ns=max_ns,
                fields=stored_fields(source, [metric]),
                edge=Edge(1, newest=True),
            )
            found = [
                _series_with_samples(chunk, metric.field)
                for chunk in scan_overlapping(reader, request, source.summary.fields)
            ]
        for series in found:
            rows = _selected_rows(series, metric, source)
            if len(rows):
                yield metric, series if len(rows) == len(series) else take_series(series, rows)


def _series_with_samples(chunk: ScanChunk, field: str) -> SeriesSet:
    """Return the series of a chunk, except for those that have only strings in a field."""
    valid = chunk.fields[NATIVE].valid if field == NATIVE else sample_values(chunk.fields, field, len(chunk))[1]
    rows = chunk.run_series if valid is None else np.repeat(chunk.run_series, chunk.run_lengths())[valid]
    return take_series(chunk.series, np.unique(rows))


def _selected_rows(series: SeriesSet, metric: Metric, source: Source) -> Int64s:
    """Return the indices of the series that belong to the metric and satisfy the matchers exactly."""
    selected = np.ones(len(series), np.bool_)
    if metric.has_name_tag is not None:
        column = series.tags.get(NAME_LABEL)
        selected &= (False if column is None else column.codes >= 0) == metric.has_name_tag
    for matcher in inexact(source.matchers):
        for row, text in enumerate(series.texts(stored_name(matcher.name))):
            if ESCAPE in text and not matcher.matches(original_label(text)):
                selected[row] = False
    return np.flatnonzero(selected)

"""Reads the samples of a selection from the shards of one node."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import NamedTuple

import numpy as np

from dsdbd.errors import RequestError
from dsdbd.model.columns import Bools
from dsdbd.model.field_type import FieldType
from dsdbd.model.metric_storage import (
    CLASSIC_STALE,
    HISTOGRAM,
    INFINITE_BOUND,
    NAME_LABEL,
    NATIVE,
    STALE,
    nonfinite_field,
    original_label,
    stored_name,
)
from dsdbd.model.predicate import AllOf, TagEquals, TagPredicate, flattened
from dsdbd.model.scan import Edge, ScanChunk, ScanRequest, SeriesSet, runs_of
from dsdbd.model.summaries import has_summaries
from dsdbd.model.summary_fields import intervals_in
from dsdbd.promql.labels import BOUND_LABEL, DELTA, Labels
from dsdbd.promql.reading.examples import EXAMPLES, Examples
from dsdbd.promql.reading.metric_names import Metric, Source, sources
from dsdbd.promql.reading.runs import (
    SAMPLE_BYTES,
    SERIES_COST,
    Floats,
    FoundSamples,
    Runs,
    sample_values,
    separate_markers,
    with_histograms,
)
from dsdbd.promql.reading.samples import is_stale
from dsdbd.promql.reading.selection import Selection, tag_predicate
from dsdbd.promql.reading.series_labels import series_labels
from dsdbd.promql.reading.stretches import STRETCH_COST, Stretches, condensed
from dsdbd.promql.reading.summaries import estimate_samples
from dsdbd.query.cancel import QueryCancelled
from dsdbd.query.shard_reader import ShardReader
from dsdbd.query.summaries.field import ALL_STATES
from dsdbd.query.summaries.stored_rows import scan_overlapping, state_fields
from dsdbd.storage.nonblocking import check_may_scan, check_may_wait
from dsdbd.system.memory import query_memory

_PLAIN_ROWS = 16_384
"""The number of rows that a scan returns as they are before it starts to reduce them to stretches."""
_MIN_CHUNK_FRACTION = 1 / 64
"""A chunk with a smaller fraction of these rows is not worth reducing."""


class TooManySamples(Exception):
    """A selection has more samples than the coordinator allows, or than this node can hold."""


class _Read(NamedTuple):
    """The rows of one series set. ``stretches`` replaces some chunks, and has an entry for each of their metrics."""

    series: SeriesSet
    chunks: list[ScanChunk]
    stretches: list[dict[int, Stretches]]


class SampleScan:
    """Collects the samples of one selection in ``found``.

    ``max_samples`` limits ``FoundSamples.cost``. ``max_series`` limits the series of each measurement, unless it is 0.
    The scan keeps no reference to a reader or its series.
    """

    def __init__(self, selection: Selection, max_samples: int, max_series: int, cancelled: Callable[[], bool]) -> None:
        self.found = FoundSamples()
        self._selection = selection
        self._max_samples, self._max_series = max_samples, max_series
        self._cancelled = cancelled
        self._cost = self._rows = 0
        self._plain_rows = min(_PLAIN_ROWS, max_samples // 8)
        self._examples = Examples() if selection.function == EXAMPLES else None

    def read(self, reader: ShardReader, among: Sequence[str] | None = None) -> None:
        """Add the samples in all or some measurements. Raises TooManySamples, RequestError and QueryCancelled."""
        if self._examples is not None:
            self._draw(reader, among, self._examples)
            return
        is_empty = True
        for source in sources(reader, self._selection, with_infinite_bound=True, among=among):
            is_empty &= source.metrics[0].field == NATIVE and NATIVE not in source.summary.fields
            self._read_source(reader, source)
        for name in (self._selection.exact_names() or ())[:1] if is_empty else ():
            if any(HISTOGRAM in reader.summary(stored_name(name + suffix)).fields for suffix in ("", "_bucket")):
                self.found.native_histograms.append(name)

    def _draw(self, reader: ShardReader, among: Sequence[str] | None, examples: Examples) -> None:
        """Draw examples instead of reading samples. Also enforce ``max_series``, which no single batch may reach."""
        check_may_wait()
        min_ns, max_ns = self._selection.times_ns()
        for source in sources(reader, self._selection, with_infinite_bound=True, among=among):
            self._charge(0)
            predicate = source_predicate(source, with_infinite_bound=True)
            series = reader.series(source.measurement, predicate)
            examples.add(series, source)
            if 0 < self._max_series < len(series):
                request = ScanRequest(
                    measurement=source.measurement,
                    predicate=predicate,
                    min_ns=min_ns,
                    max_ns=max_ns,
                    fields=stored_fields(source, source.metrics),
                    edge=Edge(1, newest=False),
                )
                rows: set[int] = set()
                for chunk in reader.scan(request):
                    rows.update(chunk.run_series.tolist())
                    self._check_series(len(rows))
        self.found.runs = [examples.runs()]

    def _check_series(self, count: int) -> None:
        if 0 < self._max_series < count:
            raise RequestError(f"max-select-series limit exceeded: ({self._max_series + 1}/{self._max_series})")

    def _read_source(self, reader: ShardReader, source: Source) -> None:
        self._charge(0)
        min_ns, max_ns = self._selection.times_ns()
        stored, fields = source.summary.fields, stored_fields(source, source.metrics, STALE, CLASSIC_STALE, HISTOGRAM)
        is_native = source.metrics[0].field == NATIVE
        if NATIVE in stored and not is_native and any(_has_totals(source, metric) for metric in source.metrics):
            fields.append(NATIVE)
        if interval_ns := 0 if is_native else max(intervals_in(stored), default=0):
            fields += state_fields(stored, {metric.field for metric in source.metrics}, ALL_STATES)
        condenses = self._selection.grid is not None and not (interval_ns or is_native) and _has_plain_samples(source)
        request = ScanRequest(
            measurement=source.measurement,
            predicate=source_predicate(source, with_infinite_bound=True),
            min_ns=min_ns,
            max_ns=max_ns,
            fields=fields,
            whole_runs=condenses,
        )
        series_sets: dict[int, _Read] = {}
        for chunk in scan_overlapping(reader, request, stored) if interval_ns else reader.scan(request):
            read = series_sets.setdefault(id(chunk.series), _Read(chunk.series, [], []))
            if condenses and (reduced := self._condensed(chunk, source.metrics)) is not None:
                read.stretches.append(reduced)
                continue
            self._charge(len(chunk) + SERIES_COST * len(chunk.run_starts))
            if NATIVE in chunk.fields:
                self._charge(chunk.fields[NATIVE].values.nbytes // 2)
            read.chunks.append(chunk)
        for read in series_sets.values():
            self._add_series(source, read, interval_ns)

    def _condensed(self, chunk: ScanChunk, metrics: Sequence[Metric]) -> dict[int, Stretches] | None:
        """Return the stretches of a chunk by the index of their metric, or None if its rows should be kept."""
        self._rows += len(chunk)
        function, grid = self._selection.function, self._selection.grid
        if grid is None or self._rows <= self._plain_rows or len(chunk) < self._plain_rows * _MIN_CHUNK_FRACTION:
            return None
        check_may_scan(len(chunk) * len(metrics) // 2)
        found = {}
        for number, metric in enumerate(metrics):
            values, valid = sample_values(chunk.fields, metric.field, len(chunk))
            series, starts, time_ns = chunk.run_series.astype(np.int64), chunk.run_starts, chunk.time_ns
            if STALE in chunk.fields or CLASSIC_STALE in chunk.fields:
                valid = ~is_stale(values) if valid is None else valid & ~is_stale(values)
            if valid is not None and not valid.all():
                kept, starts = runs_of(valid, starts)
                series, time_ns, values = series[kept], time_ns[valid], values[valid]
            if len(values):
                if (stretches := condensed(series, starts, time_ns, values, function, grid)) is None:
                    return None
                found[number] = stretches
        self._charge(STRETCH_COST * sum(len(one.series) for one in found.values()))
        return found

    def _add_series(self, source: Source, read: _Read, interval_ns: int) -> None:
        chunks, rows = read.chunks, {row for chunk in read.chunks for row in chunk.run_series.tolist()}
        ordered = sorted(rows)
        if reduced := [one.series for by_metric in read.stretches for one in by_metric.values()]:
            ordered = np.flatnonzero(np.bincount(np.concatenate([np.array(ordered, np.int64), *reduced]))).tolist()
        self._check_series(len(ordered))
        for number, metric in enumerate(source.metrics):
            if number:
                self._charge(sum(len(one) + SERIES_COST * len(one.run_starts) for one in chunks))
            if parts := [by_metric[number] for by_metric in read.stretches if number in by_metric]:
                self._charge(SERIES_COST * len(ordered))
            labels = series_labels(read.series, ordered, metric, source.matchers)
            if parts:
                self.found.stretches.append(_labelled(Stretches.joined(labels, parts), ordered))
            if chunks:
                plain = list(self._expanded(chunks, metric.field, interval_ns)) if interval_ns else chunks
                self._add_metric(source, metric, plain, dict(zip(ordered, labels, strict=True)))

    def _expanded(self, chunks: list[ScanChunk], field: str, interval_ns: int) -> Iterator[ScanChunk]:
        """Yield the rows in the selected time range, with samples in place of downsampling summaries."""
        times_ns = self._selection.times_ns()
        for chunk in chunks:
            is_plain = chunk.time_ns <= times_ns[1]
            if has_summaries(chunk, field) and (column := chunk.fields[field]).type is not FieldType.STRING:
                self.found.downsampled_ns = max(self.found.downsampled_ns, interval_ns)
                valid = np.ones(len(chunk), np.bool_) if column.valid is None else column.valid
                self._cost -= int(valid.sum())  # The samples replace these rows.
                for samples in estimate_samples(chunk.where(valid), field, self._selection):
                    self._charge(len(samples))
                    yield samples
                is_plain &= ~valid
            if is_plain.any():
                yield chunk.where(is_plain)

    def _add_metric(self, source: Source, metric: Metric, chunks: list[ScanChunk], labels: dict[int, Labels]) -> None:
        for chunk in chunks:
            values, valid = sample_values(chunk.fields, metric.field, len(chunk))
            marker, has_totals, packed = chunk.fields.get(HISTOGRAM), _has_totals(source, metric), None
            if metric.field == NATIVE or (has_totals and NATIVE in chunk.fields):
                packed, values, valid = with_histograms(chunk.fields.get(NATIVE), values, valid)
            if packed is not None and (packed.histograms or metric.field == NATIVE):
                self.found.packed += [(runs, packed) for runs in _runs(chunk, labels, values, valid)]
            else:
                self.found.runs += _runs(chunk, labels, values, valid)
            if marker is None or marker.type is not FieldType.FLOAT:
                continue
            if has_totals:
                markers = marker.values if metric.label else separate_markers(marker.values)
                self.found.histograms += _runs(chunk, labels, markers, marker.valid)
            elif metric.field == NATIVE and valid is not None and (marker.valid is None or marker.valid[~valid].any()):
                self.found.native_histograms.append(metric.name)

    def _charge(self, cost: int) -> None:
        if self._cancelled():
            raise QueryCancelled("query interrupted")
        self._cost += cost
        if self._cost > self._max_samples or query_memory.exceeds_maximum(self._cost * SAMPLE_BYTES // 2):
            raise TooManySamples
        check_may_scan(cost // 2 + SERIES_COST)
        query_memory.reserve(self._cost * SAMPLE_BYTES // 2)


def _has_plain_samples(source: Source) -> bool:
    """Return False if a measurement may have histograms with markers, or increments instead of counters."""
    fields = source.summary.fields
    return HISTOGRAM not in fields and NATIVE not in fields and DELTA[0] not in source.summary.tags


def _labelled(stretches: Stretches, rows: list[int]) -> Stretches:
    """Make stretches refer to their labels, which belong to the sorted ``rows``. Omit the series without labels."""
    stretches = stretches._replace(series=np.searchsorted(rows, stretches.series))
    if all(stretches.labels):
        return stretches
    has_labels = np.array(list(map(bool, stretches.labels)))
    kept = stretches.take(has_labels[stretches.series])
    return kept._replace(labels=list(filter(None, kept.labels)), series=(np.cumsum(has_labels) - 1)[kept.series])


def _has_totals(source: Source, metric: Metric) -> bool:
    """Return True if a metric can include the bucket ``le="+Inf"``, whose points have the markers of a histogram."""
    is_measurement = metric.field != NATIVE and metric.name == original_label(source.measurement)
    return is_measurement or metric.label == (BOUND_LABEL, INFINITE_BOUND)


def _runs(chunk: ScanChunk, by_row: Mapping[int, Labels], values: Floats, valid: Bools | None) -> list[Runs]:
    """Return the valid samples of a chunk's selected series, if there are any."""
    run_series, starts, time_ns = chunk.run_series, chunk.run_starts, chunk.time_ns
    if valid is not None:
        kept, starts = runs_of(valid, starts)
        run_series, time_ns, values = run_series[kept], time_ns[valid], values[valid]
    ends = np.array([*starts[1:].tolist(), len(values)])
    labels = [by_row[row] for row in run_series.tolist()]
    if not all(labels):
        kept = np.flatnonzero([bool(one) for one in labels])
        labels, starts, ends = [one for one in labels if one], starts[kept], ends[kept]
    return [Runs(labels, starts, ends, np.ascontiguousarray(time_ns), np.ascontiguousarray(values))] if labels else []


def source_predicate(source: Source, *, with_infinite_bound: bool) -> TagPredicate:
    """Return the predicate for the series of a measurement that the selected metrics may have."""
    predicate = tag_predicate(source.matchers, with_infinite_bound=with_infinite_bound)
    has_name_tag = source.metrics[0].has_name_tag
    if has_name_tag is None or any(metric.has_name_tag is not has_name_tag for metric in source.metrics):
        return predicate
    return flattened(AllOf((predicate, TagEquals(NAME_LABEL, "", negated=has_name_tag))))


def stored_fields(source: Source, metrics: Sequence[Metric], *markers: str) -> list[str]:
    """Return the stored fields that hold the values of some metrics, and those of ``markers`` that exist."""
    fields = [field for metric in metrics for field in (metric.field, nonfinite_field(metric.field))]
    return [field for field in dict.fromkeys([*fields, *markers]) if field in source.summary.fields] or fields

"""Reads the samples of a selection from the shards of one node."""

from __future__ import annotations

from collections.abc import Callable, Sequence

import numpy as np

from dsdbd.errors import RequestError
from dsdbd.model.columns import Bools
from dsdbd.model.field_type import FieldType
from dsdbd.model.metric_storage import (
    ESCAPE,
    HISTOGRAM,
    NAME_LABEL,
    STALE,
    nonfinite_field,
    original_label,
    stored_name,
)
from dsdbd.model.predicate import AllOf, TagEquals, TagPredicate, flattened
from dsdbd.model.scan import ScanChunk, ScanRequest, SeriesSet, runs_of
from dsdbd.model.series import parse_key
from dsdbd.promql.labels import BOUND_LABEL, Labels, Matcher, label_value
from dsdbd.promql.reading.metric_names import Metric, Source, sources
from dsdbd.promql.reading.runs import SAMPLE_BYTES, SERIES_COST, Floats, FoundSamples, Runs, labels_of, sample_values
from dsdbd.promql.reading.selection import INFINITE_BOUND, Selection, inexact, tag_predicate
from dsdbd.query.cancel import QueryCancelled
from dsdbd.query.shard_reader import ShardReader
from dsdbd.storage.nonblocking import check_may_scan
from dsdbd.system import query_memory

_ESCAPE_BYTES = ESCAPE.encode()


class TooManySamples(Exception):
    """A selection has more samples than the coordinator allows."""


class SampleScan:
    """Collects the samples of one selection in ``found``.

    ``max_samples`` limits ``FoundSamples.cost``. ``max_series`` limits the series of each measurement, unless it is 0.
    """

    def __init__(self, selection: Selection, max_samples: int, max_series: int, cancelled: Callable[[], bool]) -> None:
        self.found = FoundSamples()
        self._selection = selection
        self._max_samples, self._max_series = max_samples, max_series
        self._cancelled = cancelled
        self._cost = 0

    def read(self, reader: ShardReader) -> None:
        """Add the samples in a set of shards. Raises TooManySamples, RequestError and QueryCancelled."""
        is_empty = True
        for source in sources(reader, self._selection, with_infinite_bound=True):
            is_empty = False
            self._read_source(reader, source)
        for name in (self._selection.exact_names() or ())[:1] if is_empty else ():
            if any(HISTOGRAM in reader.summary(stored_name(name + suffix)).fields for suffix in ("", "_bucket")):
                self.found.native_histograms.append(name)

    def _read_source(self, reader: ShardReader, source: Source) -> None:
        self._charge(0)
        min_ns, max_ns = self._selection.times_ns()
        request = ScanRequest(
            measurement=source.measurement,
            predicate=source_predicate(source, with_infinite_bound=True),
            min_ns=min_ns,
            max_ns=max_ns,
            fields=stored_fields(source, source.metrics, STALE, HISTOGRAM),
        )
        known: dict[Metric, SeriesLabels] = {}
        for chunk in reader.scan(request):
            for metric in source.metrics:
                series = known.get(metric)
                if series is None or series.series is not chunk.series:
                    series = known[metric] = SeriesLabels(chunk.series, metric, source.matchers)
                self._add(self.found.runs, chunk, series, *sample_values(chunk.fields, metric.field, len(chunk)))
                marker = chunk.fields.get(HISTOGRAM)
                if (
                    marker is not None
                    and marker.type is FieldType.FLOAT
                    and (
                        metric.label == (BOUND_LABEL, INFINITE_BOUND)
                        or metric.name == original_label(source.measurement)
                    )
                ):
                    self._add(self.found.histograms, chunk, series, marker.values, marker.valid)
                if 0 < self._max_series < series.count:
                    raise RequestError(f"max-select-series limit exceeded: ({self._max_series + 1}/{self._max_series})")

    def _add(
        self, found: list[Runs], chunk: ScanChunk, series: SeriesLabels, values: Floats, valid: Bools | None
    ) -> None:
        """Append the valid samples of a chunk to ``found``."""
        run_series, starts, time_ns = chunk.run_series, chunk.run_starts, chunk.time_ns
        if valid is not None:
            kept, starts = runs_of(valid, starts)
            run_series, time_ns, values = run_series[kept], time_ns[valid], values[valid]
        self._charge(len(values) + SERIES_COST * len(starts))
        ends = np.empty_like(starts)
        ends[:-1], ends[-1:] = starts[1:], len(values)
        labels = series.of(run_series.tolist())
        if not all(labels):
            kept = np.flatnonzero([bool(one) for one in labels])
            labels, starts, ends = [one for one in labels if one], starts[kept], ends[kept]
        if labels:
            found.append(Runs(labels, starts, ends, np.ascontiguousarray(time_ns), np.ascontiguousarray(values)))

    def _charge(self, cost: int) -> None:
        if self._cancelled():
            raise QueryCancelled("query interrupted")
        self._cost += cost
        if self._cost > self._max_samples:
            raise TooManySamples
        check_may_scan(cost // 2 + SERIES_COST)
        query_memory.reserve(self._cost * SAMPLE_BYTES // 2)


class SeriesLabels:
    """Converts the series of a ``SeriesSet`` to the label sets of one metric, each series at most once."""

    def __init__(self, series: SeriesSet, metric: Metric, matchers: Sequence[Matcher]) -> None:
        self.series = series
        self._metric = metric
        self._matchers = matchers
        self._name_pair = NAME_LABEL, metric.name
        self._labels: dict[int, Labels] = {}

    @property
    def count(self) -> int:
        """The number of series that have been converted."""
        return len(self._labels)

    def of(self, wanted: Sequence[int]) -> list[Labels]:
        """Return the labels of the series at the given indices, or an empty tuple for a series that is not selected."""
        known = self._labels
        new = [row for row in dict.fromkeys(wanted) if row not in known]
        if new:
            series = self.series
            keys = SeriesSet("", series.all_keys, series.numbers[new], {}).series_keys()
            known.update(zip(new, map(self._convert, keys), strict=True))
        return [known[row] for row in wanted]

    def _convert(self, key: bytes) -> Labels:
        tags, metric = parse_key(key).tags, self._metric
        is_escaped = _ESCAPE_BYTES in key
        if tags and tags[0] == self._name_pair and not is_escaped and metric.label is None:
            return () if metric.has_name_tag is False else tags
        if metric.has_name_tag not in (None, bool(label_value(tags, NAME_LABEL))):
            return ()
        labels = labels_of(tags, metric.name, metric.label)
        if is_escaped and not all(one.matches(label_value(labels, one.name)) for one in inexact(self._matchers)):
            return ()
        return labels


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

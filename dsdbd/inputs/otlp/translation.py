"""Converts an OTLP request to the series that Prometheus would create, stored like those of remote write."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

import numpy as np

from dsdbd.inputs.otlp.exponential import packed_histogram
from dsdbd.inputs.otlp.metrics import (
    NO_RECORDED_VALUE,
    NO_TIMESTAMP,
    Budget,
    Metric,
    attribute_texts,
    explicit_buckets,
    metrics_of,
    number_fields,
    stored_fields,
)
from dsdbd.inputs.otlp.prometheus_names import labels_of, metric_name, unit_name
from dsdbd.inputs.rows import RowCollector
from dsdbd.inputs.series_names import rejection_reason, series_of_labels
from dsdbd.model.columns import Points
from dsdbd.model.line_protocol.grammar import Value
from dsdbd.model.line_protocol.parsed import KeepWhole, Parsed
from dsdbd.model.metric_description import MetricDescription
from dsdbd.model.metric_storage import HISTOGRAM, NAME_LABEL, NATIVE, SPARSE_BOUNDS, STALE, VALUE
from dsdbd.model.series import Series

_TARGET_INFO = MetricDescription("target_info", "gauge", "Target metadata", "")
_TARGET_INFO_INTERVAL_NS = 150 * 10**9
"""Half of the default lookback, so that every sample of a resource can be joined with ``target_info``."""
_MAX_SCOPES = 100
_NS_PER_MS = 10**6
_INFINITE = {"le": "+Inf"}


class DataPoint(NamedTuple):
    """The timestamp and the series keys of the rows that a data point has become."""

    time_ns: int
    keys: list[bytes]


class Translated(Parsed, frozen=True):
    """The rows of a request, and the data points that they come from. ``error_count`` counts data points."""

    data_points: list[DataPoint]

    @property
    def keep_whole(self) -> KeepWhole:
        """The function that stores either all or none of a data point's rows. Its first count is the data points."""
        return self._whole_points

    def _whole_points(self, admitted: Sequence[Points]) -> tuple[Sequence[Points], tuple[int, int]]:
        rows = [
            [
                (table.series[index], time_ns)
                for index, time_ns in zip(table.series_index.tolist(), table.time_ns.tolist(), strict=True)
            ]
            for table in admitted
        ]
        left = {row for own in rows for row in own}
        whole = [one for one in self.data_points if left.issuperset(_rows_of([one]))]
        unwanted = _rows_of(self.data_points) - _rows_of(whole)
        kept = [np.flatnonzero([row not in unwanted for row in own]) for own in rows]
        return [table.select(at) for table, at in zip(admitted, kept, strict=True) if len(at)], (len(whole), 0)


def _rows_of(points: Sequence[DataPoint]) -> set[tuple[bytes, int]]:
    return {(key, one.time_ns) for one in points for key in one.keys}


class _Sample(NamedTuple):
    suffix: str
    labels: dict[str, str]
    value: float
    markers: tuple[tuple[str, Value], ...] = ()


def translated(request: Any) -> Translated:
    """Convert an ``ExportMetricsServiceRequest``, like ``points.points_of``. Raises BodyTooLarge."""
    translator = _Translator()
    for resource in request.resource_metrics:
        translator.add_resource(resource)
    rows = translator.rows.parsed()
    return Translated(
        rows.points,
        rows.errors,
        (),
        rows.rows,
        translator.rejected,
        0,
        translator.stored,
        descriptions=translator.descriptions,
    )


class _Translator:
    def __init__(self) -> None:
        self.rows, self._budget = RowCollector(), Budget()
        self.descriptions: set[MetricDescription] = set()
        self.stored: list[DataPoint] = []
        self.rejected = 0
        self._scope = ("", "")
        self._scopes: dict[tuple[bytes, int], tuple[str, str]] = {}

    def add_resource(self, resource: Any) -> None:
        attributes, first = attribute_texts(resource.resource.attributes), len(self.stored)
        namespace, job = attributes.pop("service.namespace", None), attributes.pop("service.name", "")
        job = f"{namespace}/{job}" if job and namespace is not None else job
        pairs = ("job", job), ("instance", attributes.pop("service.instance.id", ""))
        target = {name: value for name, value in pairs if value}
        for group in resource.scope_metrics:
            self._scope = group.scope.name, group.scope.version
            for metric in metrics_of(group):
                self._add_metric(metric, target)
        if attributes and (target or attributes.get("job") or attributes.get("instance")):
            self._add_target_info(
                attributes, target, sorted({one.time_ns // _NS_PER_MS * _NS_PER_MS for one in self.stored[first:]})
            )

    def _add_metric(self, metric: Metric, target: dict[str, str]) -> None:
        name = metric_name(
            metric.name, metric.unit, is_counter=metric.type == "counter", is_gauge=metric.kind == "gauge"
        )
        target, first = target | {"temporality": "delta"} if metric.is_delta else target, len(self.stored)
        for point in metric.data.data_points:
            attributes = attribute_texts(point.attributes)
            try:
                self._add_point(metric, point, name, labels_of(attributes) | target)
            except ValueError as problem:
                key = series_of_labels(metric.name, attributes | target).key()
                self._budget.take(len(key))
                self.rows.refused.add(1, key, str(problem))
                self.rejected += 1
        if len(self.stored) > first:
            self.descriptions.add(MetricDescription(name, metric.type, metric.description, unit_name(metric.unit)))

    def _add_point(self, metric: Metric, point: Any, name: str, labels: dict[str, str]) -> None:
        """Add the rows of a data point. Raises ValueError."""
        if not name:
            raise ValueError("the metric name has no ASCII letter or digit; rename the metric")
        if not (time_ns := point.time_unix_nano):
            raise ValueError(NO_TIMESTAMP)
        if not metric.is_delta:  # Two deltas in one millisecond must not overwrite each other.
            time_ns -= time_ns % _NS_PER_MS
        is_stale = bool(point.flags & NO_RECORDED_VALUE)
        samples = list(_samples(metric, point, is_stale=is_stale))
        named = [self._series(name + one.suffix, labels | one.labels) for one in samples]
        time_ns = self._free_time(named[0][1], time_ns, is_delta=metric.is_delta) if named else time_ns
        errors = self.rows.refused.count
        for (series, _), one in zip(named, samples, strict=True):
            self.rows.add(
                series, time_ns, [(STALE, 1.0)] if is_stale else [*stored_fields([(VALUE, one.value)]), *one.markers]
            )
            if self.rows.refused.count > errors:
                self.rejected += 1
                return
        if named:
            self.stored.append(DataPoint(time_ns, [key for _, key in named]))

    def _free_time(self, key: bytes, time_ns: int, *, is_delta: bool) -> int:
        """Return a time at which a point does not overwrite the point of another scope. Raises ValueError."""
        for moved_ns in range(time_ns, time_ns + (_MAX_SCOPES if is_delta else 1)):
            if (other := self._scopes.setdefault((key, moved_ns), self._scope)) == self._scope:
                return moved_ns
        raise ValueError(
            f'the scopes "{other[0]}" and "{self._scope[0]}" send the same series, and the translation does not store '
            "scopes; rename one of the metrics, or add an attribute"
        )

    def _series(self, name: str, labels: dict[str, str]) -> tuple[Series, bytes]:
        """Return a series and its key. Raises ValueError."""
        series = series_of_labels(name, {**labels, NAME_LABEL: name})
        self._budget.take(len(key := series.key()))
        if reason := rejection_reason(series, key):
            raise ValueError(reason)
        return series, key

    def _add_target_info(self, attributes: dict[str, str], target: dict[str, str], times_ns: list[int]) -> None:
        """Add the other attributes of a resource. A failure is reported, but rejects no data point."""
        due_ns = 0
        try:
            for time_ns in times_ns:
                if time_ns >= due_ns or time_ns == times_ns[-1]:
                    series, _ = self._series(_TARGET_INFO.name, labels_of(attributes) | target)
                    self.rows.add(series, time_ns, [(VALUE, 1.0)])
                    self.descriptions.add(_TARGET_INFO)
                    due_ns = time_ns + _TARGET_INFO_INTERVAL_NS
        except ValueError as problem:
            self.rows.refused.add(1, series_of_labels(_TARGET_INFO.name, target).key(), str(problem))


def _samples(metric: Metric, point: Any, *, is_stale: bool) -> Iterator[_Sample]:
    """Yield the samples of a data point. Their values are meaningless if it is stale. Raises ValueError."""
    if metric.kind in ("gauge", "sum"):
        for _, value in [(VALUE, 0.0)] if is_stale else number_fields(VALUE, point):
            yield _Sample("", {}, value)
        return
    count = float(point.count)
    yield _Sample("_count", {}, count)
    if is_stale or metric.kind != "histogram" or point.HasField("sum"):
        yield _Sample("_sum", {}, point.sum or 0.0)
    if metric.kind == "summary":
        for one in point.quantile_values:
            yield _Sample("", {"quantile": _label_text(one.quantile)}, one.value)
    elif metric.kind == "histogram":
        for bound, below in [(bound, 0.0) for bound in point.explicit_bounds] if is_stale else explicit_buckets(point):
            if bound != np.inf:
                yield _Sample("_bucket", {"le": _label_text(bound)}, below)
        yield _Sample("_bucket", _INFINITE, count)
    else:
        packed = "" if is_stale else packed_histogram(point, is_delta=metric.is_delta)
        yield _Sample("_bucket", _INFINITE, count, ((HISTOGRAM, SPARSE_BOUNDS), (NATIVE, packed)))


def _label_text(number: float) -> str:
    text = np.format_float_positional(number, trim="-")
    return {"inf": "+Inf", "-inf": "-Inf", "nan": "NaN"}.get(text, text)

"""Converts the metrics in an OTLP request to points. The package docstring explains the schema."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any

import numpy as np
from msgspec.structs import replace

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
    number_text,
    stored_fields,
)
from dsdbd.inputs.otlp.prometheus_names import unit_name
from dsdbd.inputs.rows import RowCollector
from dsdbd.inputs.series_names import series_of_labels
from dsdbd.model.histograms.packing import MIN_SCHEMA
from dsdbd.model.histograms.sparse_buckets import Bucket, cumulative_counts
from dsdbd.model.metric_description import MetricDescription
from dsdbd.model.metric_storage import (
    FIXED_BOUNDS,
    HISTOGRAM,
    NATIVE,
    SPARSE_BOUNDS,
    STALE,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from dsdbd.model.line_protocol.parsed import Parsed

    _FieldsOf = Callable[[Any, Any], Iterator[tuple[str, float]]]

_LARGEST_EXPONENT = 1023
_SMALLEST_EXPONENT = -1074


def points_of(request: Any, *, stores_native: bool = False) -> Parsed:
    """Convert an ``ExportMetricsServiceRequest``, from the protobuf library or ``json_body``, to points.

    Each rejected data point is counted as an error. ``stores_native`` needs feature level 10. Raises BodyTooLarge.
    """
    rows = RowCollector()
    budget = Budget()
    descriptions = set()
    for resource in request.resource_metrics:
        of_resource = attribute_texts(resource.resource.attributes)
        resource_bytes = _size_bytes(of_resource)
        for group in resource.scope_metrics:
            budget.take(resource_bytes)
            scope = group.scope
            tags = {**of_resource, "otel.library.name": scope.name, "otel.library.version": scope.version}
            tags |= attribute_texts(scope.attributes)
            tag_bytes = _size_bytes(tags)
            for metric in metrics_of(group):
                budget.take((len(metric.name) + tag_bytes) * max(1, len(metric.data.data_points)))
                _add_points(rows, metric, {"temporality": "delta", **tags} if metric.is_delta else tags, stores_native)
                name = f"{metric.name}_{metric.type}" if metric.kind in ("gauge", "sum") else metric.name
                descriptions.add(MetricDescription(name, metric.type, metric.description, unit_name(metric.unit)))
    return replace(rows.parsed(), descriptions=descriptions)


def _size_bytes(tags: dict[str, str]) -> int:
    return sum(len(name) + len(value) for name, value in tags.items())


def _add_points(rows: RowCollector, metric: Metric, tags: dict[str, str], stores_native: bool) -> None:
    name, data, fields_of = metric.name, metric.data, _FIELDS[metric.kind]
    stores_native &= metric.kind == "exponential_histogram"
    for point in data.data_points:
        if not point.time_unix_nano:
            rows.refused.add(1, name.encode(), NO_TIMESTAMP)
            continue
        series = series_of_labels(name, {**tags, **attribute_texts(point.attributes)})
        try:
            is_stale = point.flags & NO_RECORDED_VALUE
            fields = stored_fields([(STALE, 1.0)] if is_stale else fields_of(data, point))
            if stores_native and not is_stale and point.scale >= MIN_SCHEMA:  # The fields hold lower scales exactly.
                fields.append((NATIVE, packed_histogram(point, is_delta=metric.is_delta)))
        except ValueError as problem:
            rows.refused.add(1, series.key(), str(problem))
            continue
        if fields:
            rows.add(series, point.time_unix_nano, fields)


def _of_gauge(_: Any, point: Any) -> Iterator[tuple[str, float]]:
    return number_fields("gauge", point)


def _of_sum(data: Any, point: Any) -> Iterator[tuple[str, float]]:
    return number_fields("counter" if data.is_monotonic else "gauge", point)


def _of_histogram(_: Any, point: Any) -> Iterator[tuple[str, float]]:
    yield HISTOGRAM, FIXED_BOUNDS
    yield from _totals(point)
    for bound, count in explicit_buckets(point):
        yield number_text(bound), count


def _of_exponential_histogram(_: Any, point: Any) -> Iterator[tuple[str, float]]:
    yield HISTOGRAM, SPARSE_BOUNDS
    yield from _totals(point)
    negative, positive = _by_power(point.negative, point.scale), _by_power(point.positive, point.scale)
    for bound, count in cumulative_counts(negative, positive, point.zero_threshold, float(point.zero_count)):
        yield number_text(bound), count


def _by_power(buckets: Any, scale: int) -> list[Bucket]:
    """Merge exponential buckets so that all bounds are powers of two.

    The bucket with index i counts values from 2 ** (i / 2 ** scale) to 2 ** ((i + 1) / 2 ** scale). Empty buckets
    between non-empty ones are kept, so that every bound within the range of the values becomes a field.
    """
    counts = np.array(buckets.bucket_counts, np.float64)
    if not len(counts):
        return []
    index = np.arange(len(counts)) + buckets.offset
    width = 1 << min(max(-scale, 0), 11)
    starts = (index >> min(max(scale, 0), 62)) * width
    ends = np.clip(starts + width, _SMALLEST_EXPONENT, _LARGEST_EXPONENT + 1)
    ends, first, place = np.unique(ends, return_index=True, return_inverse=True)
    return [
        Bucket(_power(min(start, _LARGEST_EXPONENT)), _power(end), count)
        for start, end, count in zip(
            starts[first].tolist(), ends.tolist(), np.bincount(place, counts).tolist(), strict=True
        )
    ]


def _power(exponent: int) -> float:
    return math.ldexp(1.0, exponent) if exponent <= _LARGEST_EXPONENT else math.inf


def _of_summary(_: Any, point: Any) -> Iterator[tuple[str, float]]:
    yield "count", float(point.count)
    yield "sum", point.sum
    for one in point.quantile_values:
        yield number_text(one.quantile), one.value


def _totals(point: Any) -> Iterator[tuple[str, float]]:
    yield "count", float(point.count)
    for name in ("sum", "min", "max"):
        if point.HasField(name):
            yield name, getattr(point, name)


_FIELDS: dict[str, _FieldsOf] = {
    "gauge": _of_gauge,
    "sum": _of_sum,
    "histogram": _of_histogram,
    "exponential_histogram": _of_exponential_histogram,
    "summary": _of_summary,
}
"""Maps each metric type to the function that yields the fields of its data points."""

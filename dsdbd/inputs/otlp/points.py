"""Converts the metrics in an OTLP request to points. The package docstring explains the schema."""

from __future__ import annotations

import base64
import functools
import itertools
import math
from typing import TYPE_CHECKING, Any

import msgspec
import numpy as np

from dsdbd.errors import BodyTooLarge
from dsdbd.inputs.rows import RowCollector
from dsdbd.inputs.series_names import series_of_labels
from dsdbd.limits import MAX_NEW_KEY_BYTES
from dsdbd.model.histograms.sparse_buckets import Bucket, cumulative_counts
from dsdbd.model.metric_storage import FIXED_BOUNDS, HISTOGRAM, SPARSE_BOUNDS, STALE, nonfinite_code, nonfinite_field

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from dsdbd.model.line_protocol.parsed import Parsed

    _FieldsOf = Callable[[Any, Any], Iterator[tuple[str, float]]]

_NO_RECORDED_VALUE = 1
"""The data point flag that marks a series as stale."""
_DELTA = 1
_LARGEST_EXPONENT = 1023
_SMALLEST_EXPONENT = -1074


class _Budget:
    """Limits the total size of OTLP scope and resource attributes, which are repeated in every series key."""

    def __init__(self) -> None:
        self._left_bytes = MAX_NEW_KEY_BYTES

    def take(self, size_bytes: int) -> None:
        self._left_bytes -= size_bytes
        if self._left_bytes < 0:
            raise BodyTooLarge(
                f"nothing was stored: the attributes of all data points exceed {MAX_NEW_KEY_BYTES >> 20} MiB; "
                "send smaller batches, or omit long resource attributes"
            )


def points_of(request: Any) -> Parsed:
    """Convert an ``ExportMetricsServiceRequest``, from the protobuf library or ``json_body``, to points.

    Each rejected data point is counted as an error. Raises BodyTooLarge.
    """
    rows = RowCollector()
    budget = _Budget()
    for resource in request.resource_metrics:
        of_resource = _texts(resource.resource.attributes)
        resource_bytes = _size_bytes(of_resource)
        for group in resource.scope_metrics:
            budget.take(resource_bytes)
            scope = group.scope
            tags = {**of_resource, "otel.library.name": scope.name, "otel.library.version": scope.version}
            tags |= _texts(scope.attributes)
            _add_metrics(rows, budget, group.metrics, tags)
    return rows.parsed()


def _add_metrics(rows: RowCollector, budget: _Budget, metrics: Iterable[Any], tags: dict[str, str]) -> None:
    tag_bytes = _size_bytes(tags)
    for metric in metrics:
        kind = next((kind for kind in _FIELDS if metric.HasField(kind)), None)
        if kind is None:
            continue
        data = getattr(metric, kind)
        budget.take((len(metric.name) + tag_bytes) * max(1, len(data.data_points)))
        is_delta = getattr(data, "aggregation_temporality", None) == _DELTA
        _add_points(rows, metric.name, {"temporality": "delta", **tags} if is_delta else tags, data, _FIELDS[kind])


def _size_bytes(tags: dict[str, str]) -> int:
    return sum(len(name) + len(value) for name, value in tags.items())


def _add_points(rows: RowCollector, name: str, tags: dict[str, str], data: Any, fields_of: _FieldsOf) -> None:
    for point in data.data_points:
        if not point.time_unix_nano:
            rows.refused.add(1, name.encode(), "a data point has no timestamp")
            continue
        series = series_of_labels(name, {**tags, **_texts(point.attributes)})
        try:
            fields = [(STALE, 1.0)] if point.flags & _NO_RECORDED_VALUE else _stored(fields_of(data, point))
        except ValueError as problem:
            rows.refused.add(1, series.key(), str(problem))
            continue
        if fields:
            rows.add(series, point.time_unix_nano, fields)


def _stored(fields: Iterable[tuple[str, float]]) -> list[tuple[str, float]]:
    """Return the fields of a data point, with marker fields in place of NaN and infinite values."""
    return [
        (field, value) if math.isfinite(value) else (nonfinite_field(field), nonfinite_code(value))
        for field, value in fields
    ]


def _of_gauge(_: Any, point: Any) -> Iterator[tuple[str, float]]:
    return _number("gauge", point)


def _of_sum(data: Any, point: Any) -> Iterator[tuple[str, float]]:
    return _number("counter" if data.is_monotonic else "gauge", point)


def _number(field: str, point: Any) -> Iterator[tuple[str, float]]:
    """Yield the value of a data point as ``field``, if it has a value."""
    for name in ("as_double", "as_int"):
        if point.HasField(name):
            yield field, float(getattr(point, name))
            return


def _of_histogram(_: Any, point: Any) -> Iterator[tuple[str, float]]:
    yield HISTOGRAM, FIXED_BOUNDS
    yield from _totals(point)
    bounds, counts = point.explicit_bounds, point.bucket_counts
    if counts and not 0 <= len(counts) - len(bounds) <= 1:
        raise ValueError(f"the histogram has {len(counts)} counts for {len(bounds)} bounds")
    for bound, count in zip(bounds, itertools.accumulate(counts), strict=False):
        yield _number_text(bound), float(count)


def _of_exponential_histogram(_: Any, point: Any) -> Iterator[tuple[str, float]]:
    yield HISTOGRAM, SPARSE_BOUNDS
    yield from _totals(point)
    negative, positive = _by_power(point.negative, point.scale), _by_power(point.positive, point.scale)
    for bound, count in cumulative_counts(negative, positive, point.zero_threshold, float(point.zero_count)):
        yield _number_text(bound), count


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
        yield _number_text(one.quantile), one.value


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


@functools.lru_cache(maxsize=4096)
def _number_text(value: float) -> str:
    """Format a number as Telegraf does (``0.005``, ``10``), with an exponent only for extreme magnitudes."""
    if value == 0:
        return "0"
    return np.format_float_positional(value, trim="-") if 1e-9 < abs(value) < 1e21 else repr(value)


def _texts(attributes: Iterable[Any]) -> dict[str, str]:
    return {one.key: one.value.string_value or _text(_plain(one.value)) for one in attributes}


def _text(value: Any) -> str:
    """Format an attribute value as a string. Lists and maps are encoded as JSON."""
    if isinstance(value, str):
        return value
    return _number_text(value) if isinstance(value, float) else msgspec.json.encode(value).decode()


def _plain(value: Any) -> Any:
    """Convert an attribute value to a Python object. Bytes become a Base64 string, as in OTLP's JSON encoding."""
    for name in ("string_value", "bool_value", "int_value", "double_value"):
        if value.HasField(name):
            return getattr(value, name)
    if value.HasField("array_value"):
        return [_plain(one) for one in value.array_value.values]
    if value.HasField("kvlist_value"):
        return {one.key: _plain(one.value) for one in value.kvlist_value.values}
    if value.HasField("bytes_value"):
        return value.bytes_value if isinstance(value.bytes_value, str) else base64.b64encode(value.bytes_value).decode()
    return ""

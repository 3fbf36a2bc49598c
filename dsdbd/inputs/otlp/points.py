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
from dsdbd.inputs.series_names import series_of
from dsdbd.limits import MAX_NEW_KEY_BYTES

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
        if point.flags & _NO_RECORDED_VALUE:
            continue
        if not point.time_unix_nano:
            rows.refused.add(1, name.encode(), "a data point has no timestamp")
            continue
        series = series_of(name, {**tags, **_texts(point.attributes)})
        try:
            fields = [(field, value) for field, value in fields_of(data, point) if math.isfinite(value)]
        except ValueError as problem:
            rows.refused.add(1, series.key(), str(problem))
            continue
        if fields:
            rows.add(series, point.time_unix_nano, fields)


def _of_gauge(_: Any, point: Any) -> Iterator[tuple[str, float]]:
    yield "gauge", _number(point)


def _of_sum(data: Any, point: Any) -> Iterator[tuple[str, float]]:
    yield "counter" if data.is_monotonic else "gauge", _number(point)


def _number(point: Any) -> float:
    """Return the value of a data point, or NaN if it has none. Raises ValueError if the value is infinite."""
    for name in ("as_double", "as_int"):
        if point.HasField(name):
            value = float(getattr(point, name))
            if math.isinf(value):
                raise ValueError("the value is infinite and cannot be stored")
            return value
    return math.nan


def _of_histogram(_: Any, point: Any) -> Iterator[tuple[str, float]]:
    yield from _totals(point)
    bounds, counts = point.explicit_bounds, point.bucket_counts
    if counts and not 0 <= len(counts) - len(bounds) <= 1:
        raise ValueError(f"the histogram has {len(counts)} counts for {len(bounds)} bounds")
    for bound, count in zip(bounds, itertools.accumulate(counts), strict=False):
        yield _number_text(bound), float(count)


def _of_exponential_histogram(_: Any, point: Any) -> Iterator[tuple[str, float]]:
    yield from _totals(point)
    below = 0.0
    for exponent, count in reversed(_by_power(point.negative, point.scale)):
        below += count
        yield _number_text(-math.ldexp(1.0, exponent - 1)), below
    below += point.zero_count
    if point.zero_count:
        yield _number_text(point.zero_threshold), below
    for exponent, count in _by_power(point.positive, point.scale):
        below += count
        if exponent <= _LARGEST_EXPONENT:  # larger buckets are still included in ``count``
            yield _number_text(math.ldexp(1.0, exponent)), below


def _by_power(buckets: Any, scale: int) -> list[tuple[int, float]]:
    """Merge exponential buckets up to the next power of two, and return ascending (exponent, count) pairs.

    The bucket with index i counts values up to 2 ** ((i + 1) / 2 ** scale). Empty buckets between non-empty ones are
    kept, so that every bound within the range of the values becomes a field.
    """
    counts = np.array(buckets.bucket_counts, np.float64)
    index = np.arange(len(counts)) + buckets.offset
    powers = (index >> min(scale, 62)) + 1 if scale >= 0 else (index + 1) << min(-scale, 11)
    powers = np.clip(powers, _SMALLEST_EXPONENT, _LARGEST_EXPONENT + 1)
    found, place = np.unique(powers, return_inverse=True)
    return list(zip(found.tolist(), np.bincount(place, counts).tolist(), strict=True))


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

"""Reads the parts of an OTLP request that both schemas use, from the protobuf library or ``json_body``."""

from __future__ import annotations

import base64
import functools
import itertools
import math
from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

import msgspec
import numpy as np

from dsdbd.errors import BodyTooLarge
from dsdbd.limits import MAX_NEW_KEY_BYTES
from dsdbd.model.line_protocol.grammar import Value
from dsdbd.model.metric_storage import nonfinite_code, nonfinite_field

NO_TIMESTAMP = "a data point has no timestamp"
NO_RECORDED_VALUE = 1
"""The data point flag that marks a series as stale."""
_DELTA = 1
_TYPES = {
    "gauge": "gauge",
    "sum": "gauge",
    "histogram": "histogram",
    "exponential_histogram": "histogram",
    "summary": "summary",
}


class Metric(NamedTuple):
    """A metric. ``kind`` is the name of the OTLP field that holds ``data``, and ``type`` is Prometheus' type."""

    name: str
    description: str
    unit: str
    kind: str
    type: str
    is_delta: bool
    data: Any


def metrics_of(group: Any) -> Iterator[Metric]:
    """Yield the metrics of a ``ScopeMetrics`` message that have a known kind."""
    for metric in group.metrics:
        if kind := next(filter(metric.HasField, _TYPES), None):
            data = getattr(metric, kind)
            shown = "counter" if kind == "sum" and data.is_monotonic else _TYPES[kind]
            is_delta = getattr(data, "aggregation_temporality", None) == _DELTA
            yield Metric(metric.name, metric.description, metric.unit, kind, shown, is_delta, data)


class Budget:
    """Limits the total size of OTLP scope and resource attributes, which are repeated in every series key."""

    def __init__(self) -> None:
        self._left_bytes = MAX_NEW_KEY_BYTES

    def take(self, size_bytes: int) -> None:
        """Account for some bytes. Raises BodyTooLarge."""
        self._left_bytes -= size_bytes
        if self._left_bytes < 0:
            raise BodyTooLarge(
                f"nothing was stored: the attributes of all data points exceed {MAX_NEW_KEY_BYTES >> 20} MiB; "
                "send smaller batches, or omit long resource attributes"
            )


def stored_fields(fields: Iterable[tuple[str, float]]) -> list[tuple[str, Value]]:
    """Return the fields of a data point, with marker fields in place of NaN and infinite values."""
    return [
        (field, value) if math.isfinite(value) else (nonfinite_field(field), nonfinite_code(value))
        for field, value in fields
    ]


def number_fields(field: str, point: Any) -> Iterator[tuple[str, float]]:
    """Yield the value of a data point as ``field``, if it has a value."""
    for name in ("as_double", "as_int"):
        if point.HasField(name):
            yield field, float(getattr(point, name))
            return


def explicit_buckets(point: Any) -> Iterator[tuple[float, float]]:
    """Yield the bounds of a histogram with their cumulative counts. Raises ValueError."""
    bounds, counts = point.explicit_bounds, point.bucket_counts
    if counts and not 0 <= len(counts) - len(bounds) <= 1:
        raise ValueError(f"the histogram has {len(counts)} counts for {len(bounds)} bounds")
    if not all(lower < upper for lower, upper in itertools.pairwise(bounds)):
        raise ValueError("the bounds of the histogram are not in ascending order")
    if (total := sum(counts)) > point.count:
        raise ValueError(
            f"the buckets of the histogram hold {total:.0f} observations, but its count is {point.count:.0f}"
        )
    for bound, count in zip(bounds, itertools.accumulate(counts), strict=False):
        yield bound, float(count)


@functools.lru_cache(maxsize=4096)
def number_text(value: float) -> str:
    """Format a number as Telegraf does (``0.005``, ``10``), with an exponent only for extreme magnitudes."""
    if value == 0:
        return "0"
    return np.format_float_positional(value, trim="-") if 1e-9 < abs(value) < 1e21 else repr(value)


def attribute_texts(attributes: Iterable[Any]) -> dict[str, str]:
    """Return the attributes with their values as strings."""
    return {one.key: one.value.string_value or _text(_plain(one.value)) for one in attributes}


def _text(value: Any) -> str:
    """Format an attribute value as a string. Lists and maps are encoded as JSON."""
    if isinstance(value, str):
        return value
    return number_text(value) if isinstance(value, float) else msgspec.json.encode(value).decode()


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

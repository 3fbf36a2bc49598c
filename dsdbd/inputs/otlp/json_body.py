"""Parses an OTLP request in JSON encoding.

The classes have the same attributes as the ``opentelemetry-proto`` classes that ``points`` uses, so that module can
process both encodings. The protobuf library's JSON parser would be forty times slower.

OTLP defines its own JSON mapping: names are in camel case, 64-bit integers are strings or numbers, enumerations are
numbers, and unknown names are ignored. Hexadecimal IDs occur only in exemplars, which are not parsed.
"""

from __future__ import annotations

from typing import Annotated, Any

import msgspec

from dsdbd.decoding import decode_json, json_decoder
from dsdbd.inputs.json_entries import check_entries

Integer = Annotated[int, msgspec.Meta(ge=-(2**63), le=2**63 - 1)]

_MIN_BYTES_PER_OBJECT = 8
"""A lower bound on the average size of the objects in an OTLP JSON request, to reject implausibly dense input.

Real data points and attributes are about three times as large.
"""


class _Message(msgspec.Struct, rename="camel", gc=False):
    def HasField(self, name: str) -> bool:  # noqa: N802 - the name in the protobuf library
        """Return True if the optional field ``name`` is present."""
        return getattr(self, name) is not None


class _ArrayValue(_Message):
    values: tuple[_AnyValue, ...] = ()


class _KeyValueList(_Message):
    values: tuple[_KeyValue, ...] = ()


class _AnyValue(_Message):
    string_value: str | None = None
    bool_value: bool | None = None
    int_value: Integer | None = None
    double_value: float | None = None
    array_value: _ArrayValue | None = None
    kvlist_value: _KeyValueList | None = None
    bytes_value: str | None = None


class _KeyValue(_Message):
    key: str = ""
    value: _AnyValue = msgspec.field(default_factory=_AnyValue)


class _DataPoint(_Message):
    attributes: tuple[_KeyValue, ...] = ()
    time_unix_nano: int = 0
    flags: int = 0


class _NumberDataPoint(_DataPoint):
    as_double: float | None = None
    as_int: float | None = None


class _HistogramDataPoint(_DataPoint):
    count: float = 0.0
    sum: float | None = None
    min: float | None = None
    max: float | None = None
    bucket_counts: tuple[float, ...] = ()
    explicit_bounds: tuple[float, ...] = ()


class _Buckets(_Message):
    offset: Integer = 0
    bucket_counts: tuple[float, ...] = ()


class _ExponentialHistogramDataPoint(_DataPoint):
    count: float = 0.0
    sum: float | None = None
    min: float | None = None
    max: float | None = None
    scale: Integer = 0
    zero_count: float = 0.0
    zero_threshold: float = 0.0
    positive: _Buckets = msgspec.field(default_factory=_Buckets)
    negative: _Buckets = msgspec.field(default_factory=_Buckets)


class _ValueAtQuantile(_Message):
    quantile: float = 0.0
    value: float = 0.0


class _SummaryDataPoint(_DataPoint):
    count: float = 0.0
    sum: float = 0.0
    quantile_values: tuple[_ValueAtQuantile, ...] = ()


class _Gauge(_Message):
    data_points: tuple[_NumberDataPoint, ...] = ()


class _Sum(_Message):
    data_points: tuple[_NumberDataPoint, ...] = ()
    aggregation_temporality: int = 0
    is_monotonic: bool = False


class _Histogram(_Message):
    data_points: tuple[_HistogramDataPoint, ...] = ()
    aggregation_temporality: int = 0


class _ExponentialHistogram(_Message):
    data_points: tuple[_ExponentialHistogramDataPoint, ...] = ()
    aggregation_temporality: int = 0


class _Summary(_Message):
    data_points: tuple[_SummaryDataPoint, ...] = ()


class _Metric(_Message):
    name: str = ""
    description: str = ""
    unit: str = ""
    gauge: _Gauge | None = None
    sum: _Sum | None = None
    histogram: _Histogram | None = None
    exponential_histogram: _ExponentialHistogram | None = None
    summary: _Summary | None = None


class _Scope(_Message):
    name: str = ""
    version: str = ""
    attributes: tuple[_KeyValue, ...] = ()


class _ScopeMetrics(_Message):
    scope: _Scope = msgspec.field(default_factory=_Scope)
    metrics: tuple[_Metric, ...] = ()


class _Resource(_Message):
    attributes: tuple[_KeyValue, ...] = ()


class _ResourceMetrics(_Message):
    resource: _Resource = msgspec.field(default_factory=_Resource)
    scope_metrics: tuple[_ScopeMetrics, ...] = ()


class _Request(_Message):
    resource_metrics: tuple[_ResourceMetrics, ...] = ()


def read_json(body: bytes) -> _Request:
    """Parse a JSON request. Raises ValueError if it is invalid, or RequestError if it has too many objects."""
    check_entries(body.count(b"{"), _MIN_BYTES_PER_OBJECT, body)
    decoder = json_decoder(_Request, strict=False)
    try:
        try:
            return decoder.decode(body)
        except msgspec.ValidationError:
            # Some senders use null for omitted fields, so remove the nulls and retry.
            return decoder.decode(msgspec.json.encode(_without_null(decode_json(body, object))))
    except RecursionError:
        raise ValueError("the JSON is nested too deeply") from None


def _without_null(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: _without_null(part) for name, part in value.items() if part is not None}
    return [_without_null(part) for part in value] if isinstance(value, list) else value

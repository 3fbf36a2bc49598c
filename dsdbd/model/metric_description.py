"""The type, help text and unit of a metric family, which Prometheus calls its metadata."""

from __future__ import annotations

from typing import NamedTuple

METRIC_TYPES = ("unknown", "counter", "gauge", "histogram", "gaugehistogram", "summary", "info", "stateset")
"""The metric types, indexed by their numbers in both versions of remote write."""


class MetricDescription(NamedTuple):
    """What a sender says about the metric family ``name``. ``type`` is one of ``METRIC_TYPES``."""

    name: str
    type: str
    help: str
    unit: str


def metric_type(number: int) -> str:
    """Return the metric type that a remote write request refers to by number."""
    return METRIC_TYPES[number] if 0 <= number < len(METRIC_TYPES) else "unknown"


def family_of(series_name: str, kind: str) -> str:
    """Return the name of the metric family of the type ``kind`` to which a series belongs."""
    family, _, suffix = series_name.rpartition("_")
    has_parts = kind in ("histogram", "gaugehistogram", "summary")
    return family if family and has_parts and suffix in ("bucket", "count", "sum", "gcount", "gsum") else series_name

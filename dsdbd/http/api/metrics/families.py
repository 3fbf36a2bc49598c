"""Helpers that build Prometheus metric families. Counter names end in ``_total``; units are seconds and bytes."""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeVar

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily

if TYPE_CHECKING:
    from collections.abc import Mapping

    FiguresByTag = Mapping[str, Mapping[str, float]]

_Key = TypeVar("_Key", bound=str | tuple[str, ...])
_Family = TypeVar("_Family", CounterMetricFamily, GaugeMetricFamily)


def counter(name: str, text: str, value: float) -> CounterMetricFamily:
    """Return a counter without labels."""
    return CounterMetricFamily(name, text, value=value)


def gauge(name: str, text: str, value: float | None) -> GaugeMetricFamily:
    """Return a gauge without labels. The gauge has no sample if ``value`` is None."""
    return GaugeMetricFamily(name, text, value=value)


def counters(name: str, text: str, labels: str, values: Mapping[_Key, float]) -> CounterMetricFamily:
    """Return a counter with one sample per key of ``values``. ``labels`` lists the label names, separated by spaces."""
    return _filled(CounterMetricFamily(name, text, labels=labels.split()), values)


def gauges(name: str, text: str, labels: str, values: Mapping[_Key, float]) -> GaugeMetricFamily:
    """Return a gauge with one sample per key of ``values``. ``labels`` lists the label names, separated by spaces."""
    return _filled(GaugeMetricFamily(name, text, labels=labels.split()), values)


def each(statistics: FiguresByTag, name: str) -> dict[str, float]:
    """Extract the statistic ``name`` from statistics that are grouped by a tag, and return it by tag value."""
    return {tag: values[name] for tag, values in statistics.items()}


def _filled(family: _Family, values: Mapping[_Key, float]) -> _Family:
    for key, value in values.items():
        family.add_metric([key] if isinstance(key, str) else key, value)
    return family

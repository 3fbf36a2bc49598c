"""Builds and validates series from the names and tags of protocols other than line protocol."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.limits import MAX_KEY_BYTES
from dsdbd.model.line_protocol.parsed import reserved_name
from dsdbd.model.metric_storage import stored_label, stored_name
from dsdbd.model.series import Series

if TYPE_CHECKING:
    from collections.abc import Mapping


def series_of(measurement: str, tags: Mapping[str, str]) -> Series:
    """Return a series whose names are sanitized for line protocol, which exports and subscriptions use.

    Line breaks become spaces, and trailing backslashes are removed because they would escape the next character. Tags
    with an empty key or value are omitted.
    """
    pairs = {_expressible(name): _expressible(value) for name, value in tags.items()}
    kept = sorted((name, value) for name, value in pairs.items() if name and value)
    return Series(_expressible(measurement), tuple(kept))


def series_of_labels(metric: str, labels: Mapping[str, str]) -> Series:
    """Return the series of a Prometheus or OpenTelemetry metric, with names and values that are escaped reversibly.

    Labels with an empty name or value are omitted.
    """
    tags = [(stored_name(name), stored_label(value)) for name, value in labels.items() if name and value]
    return Series(stored_name(metric), tuple(sorted(tags)))


def _expressible(text: str) -> str:
    return text.replace("\n", " ").replace("\r", " ").rstrip("\\")


def rejection_reason(series: Series, key: bytes) -> str | None:
    """Return the reason why the series with key ``key`` is invalid, or None if it is valid."""
    if not series.measurement:
        return "missing measurement"
    if len(key) > MAX_KEY_BYTES:
        return f"max key length exceeded: {len(key)} > {MAX_KEY_BYTES}"
    if any(name == "time" for name, _ in series.tags):
        return reserved_name("tag", series.measurement)
    return None

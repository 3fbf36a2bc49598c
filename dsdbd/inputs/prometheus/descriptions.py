"""Decodes the metric metadata in remote write requests. Invalid metadata is ignored, and never fails a write."""

from __future__ import annotations

from dsdbd.model.histograms import messages
from dsdbd.model.metric_description import MetricDescription, family_of, metric_type


def description_of(encoded: bytes, is_of_floats: bool = False) -> MetricDescription | None:
    """Decode a ``MetricMetadata`` message. Return None if it is invalid or says nothing.

    ``is_of_floats`` means that it has the name of a float series, such as NAME_count, instead of a family name.
    """
    try:
        sent = messages.MetricMetadata.FromString(encoded)
        name, text, unit = sent.metric_family_name.decode(), sent.help.decode(), sent.unit.decode()
    except (messages.DecodeError, UnicodeDecodeError):
        return None
    if not name or not (sent.type or text or unit):
        return None
    kind = metric_type(sent.type)
    return MetricDescription(family_of(name, kind) if is_of_floats else name, kind, text, unit)

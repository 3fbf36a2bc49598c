"""Encodes samples in Prometheus' text exposition format."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cache, partial

from dsdbd.model.metric_storage import NAME_LABEL
from dsdbd.promql.labels import Labels, label_value, without_name

Latest = dict[Labels, tuple[int, float]]
"""The timestamp in milliseconds and the value of each series."""
CONTENT_TYPE = "text/plain; version=0.0.4"
ALLOWS_UTF_8 = "escaping=allow-utf-8"
"""The parameter in the Accept header of a scraper that understands quoted names."""
_NOT_IN_METRIC, _NOT_IN_LABEL = re.compile(r"^[0-9]|[^a-zA-Z0-9_:]"), re.compile(r"^[0-9]|[^a-zA-Z0-9_]")
_NOT_FINITE = {"nan": "NaN", "inf": "+Inf", "-inf": "-Inf"}


def text_lines(latest: Latest, *, quotes_names: bool) -> Iterator[bytes]:
    """Yield the lines for samples. Unless names are quoted, their special characters become underscores."""

    def spelled(special: re.Pattern[str], name: str) -> str:
        plain = special.sub("_", name)
        return _quoted(name) if quotes_names and plain != name else plain

    metric_name, label_name = cache(partial(spelled, _NOT_IN_METRIC)), cache(partial(spelled, _NOT_IN_LABEL))
    families: dict[str, list[Labels]] = {}
    for labels in latest:
        families.setdefault(metric_name(label_value(labels, NAME_LABEL)), []).append(labels)
    for metric in sorted(families):
        yield f"# TYPE {metric} untyped\n".encode()
        opening = f"{{{metric}," if metric[0] == '"' else f"{metric}{{"
        for labels in families[metric]:
            pairs: dict[str, str] = {}
            for name, text in without_name(labels):
                key = label_name(name)  # A repeated label would invalidate the whole scrape.
                pairs[key] = f"{pairs[key]};{text}" if key in pairs else text
            pairs.setdefault("instance", "")  # Otherwise, the scraper would add this node's address.
            time_ms, value = latest[labels]
            listed, number = ",".join([f"{key}={_quoted(pairs[key])}" for key in pairs]), repr(value).removesuffix(".0")
            yield f"{opening}{listed}}} {_NOT_FINITE.get(number, number)} {time_ms}\n".encode()


def _quoted(text: str) -> str:
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n") + '"'

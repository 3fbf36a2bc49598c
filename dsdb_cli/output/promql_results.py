"""Converts a response of the Prometheus query API into a ``Response`` with one row per sample."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from decimal import Decimal
from typing import Any

from dsdb_cli.output.results import Response, Result, Series
from dsdbd.model.timestamps import PRECISION_NS, format_rfc3339nano

_METRIC_NAME = re.compile(r"[A-Za-z_:][A-Za-z0-9_:]*")
_INTERVALS = ("({},{}]", "[{},{})", "({},{})", "[{},{}]")
_LABEL_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")


def response_of(document: Mapping[str, Any], epoch: str | None) -> Response:
    """Return the response for a decoded document. ``epoch`` is the timestamp unit, or None for RFC 3339."""
    if document.get("status") != "success":
        return Response(error=str(document["error"]), document=document)
    kind, result = document["data"]["resultType"], document["data"]["result"]
    if kind in ("scalar", "string"):
        columns, rows = ["time", "value"], [[_time_text(result[0], epoch), result[1]]]
    else:
        columns, rows = ["series", "time", "value"], []
        for one in result:
            name = series_name(one["metric"])
            rows += [[name, _time_text(seconds, epoch), value] for seconds, value in _samples(one)]
    messages = [(level, str(text)) for level in ("warning", "info") for text in document.get(f"{level}s") or ()]
    return Response([Result([Series("", {}, columns, rows)] if rows else [], messages)], document=document)


def _samples(series: Mapping[str, Any]) -> list[tuple[Any, str]]:
    """Return the timestamps and values of a series in a vector or a matrix."""
    floats, histograms = (
        [series[key]] if key in series else series.get(f"{key}s", []) for key in ("value", "histogram")
    )
    texts = [(seconds, _histogram_text(one)) for seconds, one in histograms]
    return sorted([*floats, *texts], key=lambda sample: float(sample[0]))


def _histogram_text(histogram: Mapping[str, Any]) -> str:
    """Format a native histogram, such as ``{count:3, sum:4.5, (1,2]:3}``."""
    buckets = [
        f"{_INTERVALS[int(rule)].format(lower, upper)}:{count}"
        for rule, lower, upper, count in histogram.get("buckets", ())
    ]
    return "{" + ", ".join([f"count:{histogram['count']}", f"sum:{histogram['sum']}", *buckets]) + "}"


def series_name(labels: Mapping[str, str]) -> str:
    """Format a label set as the selector that matches it, such as ``up{job="node"}``."""
    name = labels.get("__name__", "")
    matchers = [
        f"{key if _LABEL_NAME.fullmatch(key) else _quoted(key)}={_quoted(value)}"
        for key, value in sorted(labels.items())
        if key != "__name__"
    ]
    if name and not _METRIC_NAME.fullmatch(name):
        name, matchers = "", [_quoted(name), *matchers]
    return name if name and not matchers else f"{name}{{{', '.join(matchers)}}}"


def _quoted(text: str) -> str:
    return json.dumps(text, ensure_ascii=False)


def _time_text(seconds: str, epoch: str | None) -> str:
    time_ns = round(Decimal(seconds) * 1000) * 1_000_000
    return format_rfc3339nano(time_ns) if epoch is None else str(time_ns // PRECISION_NS[epoch])

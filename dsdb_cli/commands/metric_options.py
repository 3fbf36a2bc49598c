"""Parses the flags of `dsdb import` that apply to Prometheus metrics."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

from dsdb_cli.errors import UsageError
from dsdb_cli.importing.options import MetricOptions
from dsdbd.text.flags import Kind, Parsed, flag_name

METRIC_FLAGS: Mapping[str, Kind] = dict.fromkeys(("match", "labels", "drop-labels", "source-header"), Kind.TEXT)
_LABEL = re.compile(r'\s*+(?!__name__)([\w.]++)\s*+=\s*+(?:"([^"]++)"\s*+|([^,"]++))(?:,|\Z)')
_HEADER = re.compile(r"([A-Za-z0-9_-]++): *+([ -~]++)")


def metric_options(parsed: Parsed, args: Sequence[str], environ: Mapping[str, str]) -> MetricOptions:
    """Return the options for metrics. Raises UsageError."""
    for flag in METRIC_FLAGS:
        if sum(flag_name(word) == flag for word in args) > 1:  # other tools accumulate such flags
            raise UsageError(f"-{flag} can be given only once")
    dropped = tuple(name.strip() for name in parsed.text("drop-labels").split(",") if name.strip())
    if "__name__" in dropped:
        raise UsageError("-drop-labels cannot remove the metric name")
    headers = []
    for line in (parsed.text("source-header") or environ.get("DSDB_SOURCE_HEADER", "")).splitlines():
        if (header := _HEADER.fullmatch(line)) is None:
            raise UsageError("invalid value for flag -source-header: expected 'Name: value'")
        headers.append((header[1].title(), header[2]))
    return MetricOptions(parsed.text("match"), _labels(parsed.text("labels")), dropped, tuple(headers))


def _labels(text: str) -> tuple[tuple[str, str], ...]:
    labels, at = {}, 0
    while at < len(text):
        if (found := _LABEL.match(text, at)) is None or found[1] in labels or not text.isprintable():
            raise UsageError(f'invalid value "{text}" for flag -labels: expected a list such as cluster=eu,replica=a')
        labels[found[1]], at = found[2] or found[3].strip(), found.end()
    return tuple(labels.items())

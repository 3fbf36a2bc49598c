"""Parses the lines of OpenMetrics and of Prometheus' text format. Invalid input raises ValueError with the cause."""

from __future__ import annotations

import re
from decimal import Decimal

from dsdb_cli.importing.metrics.series import MAX_MS, MS, NAME, Labels

_METRIC = rb"[a-zA-Z_:][a-zA-Z0-9_:]*+"
_QUOTED = rb'"(?>[^"\\]++|\\.)*+"'
_BRACES = rb'\{(?>[^"}]++|%b)*+\}' % _QUOTED
_NUMBER = rb"[+-]?+(?:\d++\.?+\d*+|\.\d++)(?:[eE][+-]?+\d{1,3}+)?"
SAMPLE = re.compile(
    rb"((?:%b)?\s*+%b|%b(?=\s))\s*+(%b|(?i:[+-]?+inf(?:inity)?|nan))(?:\s++(%b))?(\s++#\s*+\{.*+)?"
    % (_METRIC, _BRACES, _METRIC, _NUMBER, _NUMBER)
)
"""Matches a sample. The groups are the series, the value, the timestamp and the exemplar."""
DESCRIPTION = re.compile(rb"#\s*+(TYPE|HELP|UNIT)\s++(%b|%b)(?:\s(.*+))?" % (_METRIC, _QUOTED))
END = b"# EOF"
_LABEL = re.compile(rb"\s*+(?:([a-zA-Z_]\w*+|%b)\s*+=\s*+)?(%b)\s*+(?:,|\Z)" % (_QUOTED, _QUOTED))
_ESCAPE = re.compile(rb'\\([\\"n])')


def unescaped(text: bytes) -> bytes:
    """Resolve the escape sequences in a help text or a label value."""
    return _ESCAPE.sub(lambda found: found[1].replace(b"n", b"\n"), text) if b"\\" in text else text


def unquoted(text: bytes) -> bytes:
    """Return the content of a name or value that may be in quotes."""
    return unescaped(text[1:-1]) if text.startswith(b'"') else text


def parse_labels(series: bytes) -> Labels:
    """Return the sorted labels of a series that ``SAMPLE`` has matched."""
    try:
        series.decode()
    except UnicodeDecodeError:
        raise ValueError("the labels are not valid UTF-8; convert the file, for example with iconv") from None
    metric, _, rest = series.partition(b"{")
    labels = {NAME: metric.rstrip()} if metric else {}
    rest, at = rest[:-1].rstrip(), 0
    while at < len(rest):
        if (found := _LABEL.match(rest, at)) is None:
            raise ValueError('the labels are invalid; expected {name="value",other="value"}')
        name, at = unquoted(found[1] or NAME), found.end()
        if name in labels or not name:
            raise ValueError(f'the label name "{name.decode()}" is {"repeated" if name else "empty"}')
        labels[name] = unquoted(found[2])
    if not labels.get(NAME):
        raise ValueError("the metric name is missing")
    return tuple(sorted(labels.items()))


def parse_time_ms(text: bytes, unit_ns: int) -> int:
    """Convert a timestamp to milliseconds. Like Prometheus, this discards smaller fractions."""
    time_ms = int(text) * unit_ns // MS if text.isdigit() else int(Decimal(text.decode()) * unit_ns / MS)
    if abs(time_ms) > MAX_MS:
        raise ValueError("the timestamp is out of range; specify its unit with -precision")
    return time_ms

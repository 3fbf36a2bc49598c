"""The samples of one Prometheus series, as every metric source yields them."""

from __future__ import annotations

import json
from typing import NamedTuple

from dsdbd.model.timestamps import MAX_TIME_NS, format_rfc3339nano

Labels = tuple[tuple[bytes, bytes], ...]
NAME = b"__name__"
MS = 1_000_000
MAX_MS = MAX_TIME_NS // MS


class Series(NamedTuple):
    """Samples with the same labels.

    ``histograms`` is either empty or has an encoded ``prometheus.Histogram`` for each timestamp. In that case,
    ``values`` contains their sums.
    """

    labels: Labels
    time_ms: list[int]
    values: list[float]
    histograms: list[bytes]

    def part(self, start: int, stop: int) -> Series:
        """Return the samples in a range of indexes."""
        return Series(self.labels, self.time_ms[start:stop], self.values[start:stop], self.histograms[start:stop])

    def within(self, start_ms: int, end_ms: int) -> Series:
        """Return the samples in a half-open time range."""
        if not self.time_ms or (start_ms <= min(self.time_ms) and max(self.time_ms) < end_ms):
            return self
        kept = [at for at, time_ms in enumerate(self.time_ms) if start_ms <= time_ms < end_ms]
        histograms = [self.histograms[at] for at in kept] if self.histograms else []
        return Series(self.labels, [self.time_ms[at] for at in kept], [self.values[at] for at in kept], histograms)


def labels_text(labels: Labels) -> str:
    """Format a label set for a message, as in ``up{job="node"}``."""
    texts = {name.decode(errors="replace"): value.decode(errors="replace") for name, value in labels}
    metric = texts.pop(NAME.decode(), "")
    pairs = ",".join(f"{name}={json.dumps(value, ensure_ascii=False)}" for name, value in texts.items())
    return f"{metric}{{{pairs}}}"


def time_text(time_ms: int) -> str:
    """Format a timestamp for a message."""
    return format_rfc3339nano(min(MAX_MS, time_ms) * MS)

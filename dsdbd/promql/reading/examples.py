"""Draws random examples from the series of a selection, by which the coordinator divides them into batches."""

from __future__ import annotations

from operator import itemgetter

import numpy as np

from dsdbd.model.scan import SeriesSet
from dsdbd.promql.labels import Labels
from dsdbd.promql.reading.metric_names import Source
from dsdbd.promql.reading.runs import Runs
from dsdbd.promql.reading.series_labels import series_labels

EXAMPLES = "<examples>"
"""The ``Selection.function`` that requests examples. Version 0.3.0 ignores it, and declines to return the samples."""
MAX_EXAMPLES = 2_048


class Examples:
    """A uniform sample of the added series. A series that is added for many shards is more likely to be in it."""

    def __init__(self) -> None:
        self._random = np.random.default_rng(0)
        self._drawn: list[tuple[float, Labels]] = []
        self._max_rank = 1.0

    def add(self, series: SeriesSet, source: Source) -> None:
        """Add some series of a measurement, once for each selected metric."""
        for metric in source.metrics:
            ranks = self._random.random(len(series))
            rows = np.flatnonzero(ranks < self._max_rank)
            rows = np.sort(rows[np.argsort(ranks[rows])[:MAX_EXAMPLES]])
            labels = series_labels(series, rows.tolist(), metric, source.matchers)
            self._drawn += filter(itemgetter(1), zip(ranks[rows].tolist(), labels, strict=True))
            if len(self._drawn) > MAX_EXAMPLES:
                self._drawn = sorted(self._drawn)[:MAX_EXAMPLES]
                self._max_rank = self._drawn[-1][0]

    def runs(self) -> Runs:
        """Return the examples as runs that share one meaningless sample."""
        starts = np.zeros(len(self._drawn), np.int64)
        return Runs([labels for _, labels in self._drawn], starts, starts + 1, np.zeros(1, np.int64), np.zeros(1))

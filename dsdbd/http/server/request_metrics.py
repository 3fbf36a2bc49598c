"""Durations and statuses of HTTP requests by route, for Prometheus."""

from __future__ import annotations

import itertools
from bisect import bisect_left
from collections import defaultdict
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator

    from prometheus_client.core import Metric

_BOUNDS = (0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1.0, 2.5, 5.0, 7.5, 10.0)
_BOUND_TEXTS = (*(str(float(bound)) for bound in _BOUNDS), "+Inf")


class _Route:
    def __init__(self) -> None:
        self.statuses: dict[int, int] = defaultdict(int)
        self.durations = [0] * len(_BOUND_TEXTS)
        self.sum_s = 0.0


class RequestMetrics:
    """Request counters and duration histograms, which need no lock because only the event loop updates them.

    prometheus_client's histogram is not used because it would add a tenth to the cost of a single-point write.
    """

    def __init__(self) -> None:
        self._routes: dict[str, _Route] = defaultdict(_Route)

    def observe(self, route: str, status: int, took_s: float) -> None:
        """Record the status and duration of a completed request."""
        counts = self._routes[route]
        counts.durations[bisect_left(_BOUNDS, took_s)] += 1
        counts.sum_s += took_s
        counts.statuses[status] += 1

    def collect(self) -> Iterator[Metric]:
        """Yield the current request metrics."""
        # Imported on the first scrape to keep startup fast.
        from prometheus_client.core import CounterMetricFamily, HistogramMetricFamily

        durations = HistogramMetricFamily(
            "dsdb_http_request_seconds",
            "Duration of HTTP requests from clients and from other nodes.",
            labels=["route"],
        )
        for route, counts in self._routes.items():
            buckets = list(zip(_BOUND_TEXTS, itertools.accumulate(counts.durations), strict=True))
            durations.add_metric([route], buckets, counts.sum_s)
        yield durations
        requests = CounterMetricFamily(
            "dsdb_http_requests_total", "HTTP requests by route and response status.", labels=["route", "code"]
        )
        for route, counts in self._routes.items():
            for status, count in counts.statuses.items():
                requests.add_metric([route, str(status)], count)
        yield requests


REQUESTS = RequestMetrics()

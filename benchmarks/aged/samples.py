"""Generates remote write bodies. A value is a function of its series and scrape, so every result can be predicted."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

import numpy as np
import pyarrow as pa

from benchmarks.promql import encode_samples
from tests.inputs.prometheus.requests import request_1, series

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    import numpy.typing as npt

HOUR_S, DAY_S, WEEK_S = 3_600, 86_400, 604_800
ACTIVE_S = (int(time.time()) - 5 * DAY_S) // WEEK_S * WEEK_S + 4 * DAY_S
"""The start of the latest weekly shard that is at least a day old. Histories end here, and the active data begins."""
_BULK_SAMPLES = 100_000


def labels(metric: str, **others: str) -> bytes:
    """Encode the labels of a series."""
    return series(dict(sorted({"__name__": metric, **others}.items())))


def pod_series(metrics: int, pods: int) -> list[bytes]:
    """Return the series of the pods ``p0``, ``p1`` and so on, ordered by pod and then by metric."""
    return [
        labels(f"metric_{metric}", job=f"app{pod % 5}", namespace=f"team{pod % 3}", pod=f"p{pod}")
        for pod in range(pods)
        for metric in range(metrics)
    ]


def values(places: Sequence[int], scrapes: Sequence[int]) -> npt.NDArray[np.float64]:
    """Return a matrix of series by scrapes. Each series is a counter that grows irregularly, by 256 on average."""
    place, scrape = np.array(places, np.uint32)[:, None], np.array(scrapes, np.uint32)
    mixed = (place * 7_919 + scrape + 1) * 2_654_435_761
    return np.asarray(scrape * 256.0 + ((mixed ^ mixed >> 15) * 2_246_822_519 >> 24))


class Template:
    """A request with ``depth`` samples for each of the series at ``places``."""

    def __init__(self, all_series: Sequence[bytes], places: range, depth: int = 1) -> None:
        self._places = places
        padding = encode_samples(np.zeros(depth, np.int64), np.zeros(depth)).tobytes()
        self._parts = [b""] * (2 * len(places))
        self._parts[::2] = [request_1(all_series[place] + padding)[: -len(padding)] for place in places]

    def body(self, scrapes: Sequence[int], start_s: int, interval_s: int) -> bytes:
        """Return the body for ``depth`` scrapes, where scrape 0 is at ``start_s``."""
        samples = encode_samples((start_s + np.array(scrapes) * interval_s) * 1000, values(self._places, scrapes))
        self._parts[1::2] = samples.view(f"V{samples[0].nbytes}").ravel().tolist()
        return bytes(pa.compress(b"".join(self._parts), codec="snappy", asbytes=True))


def templates(all_series: Sequence[bytes], width: int, depth: int = 1) -> list[Template]:
    """Divide the series into requests of ``width`` series."""
    places = range(len(all_series))
    return [Template(all_series, places[first : first + width], depth) for first in places[::width]]


def bulk(all_series: Sequence[bytes], scrapes: range, start_s: int, interval_s: int) -> Iterator[bytes]:
    """Yield large bodies in time order. Each covers at most ten hours, because Prometheus rejects older samples."""
    depth = max(1, min(200, len(scrapes), 10 * HOUR_S // interval_s))
    requests: list[Template] = []
    for first in range(0, len(scrapes), depth):
        part = scrapes[first : first + depth]
        if not requests or len(part) < depth:
            requests = templates(all_series, min(5_000, _BULK_SAMPLES // depth), len(part))
        yield from (request.body(part, start_s, interval_s) for request in requests)

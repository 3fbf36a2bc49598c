"""Seeded, irregular series for the differential test: jitter, gaps, resets, stale markers, NaN and infinities.

All finite values are small multiples of 1/64, so their sums are exact in any order. Two properties of the data avoid
changes between Prometheus 2 and 3:

- Prometheus 3 excludes the start of a window. Windows start at whole seconds, and no sample is at a whole second.
- ``rate`` and ``increase`` apply two limits to the extrapolation, and Prometheus 3 swapped their order. The order
  matters only if a window's first value is between 0.5 and 1.1 times the mean increase per sample, which no counter
  value is.
"""

from __future__ import annotations

import math
import random
from collections.abc import Iterator

from tests.reference.promql.api import STALE, Api, Labels, Samples, labels_of

START_S = 1_767_569_400
END_S = START_S + 3600
"""The hour around the start of a week, so that the data is in two shard groups."""
BOUNDS = ("0.25", "1", "2.5", "10", "+Inf")
_WRITE_SPAN_MS = 900_000
_ZONES = {"a": "east", "b": "east", "c": "west", "d": ""}


def _scrapes(choose: random.Random) -> Iterator[tuple[int, bool]]:
    """Yield the timestamps of a target's scrapes, each with True if it stores a stale marker."""
    interval_ms = choose.choice((10_000, 15_000, 30_000, 60_000))
    time_ms = (START_S + choose.choice((0, 0, choose.randrange(1800)))) * 1000
    end_ms = (END_S - choose.choice((0, 0, choose.randrange(1500)))) * 1000
    while time_ms < end_ms:
        time_ms += interval_ms + choose.randint(-interval_ms // 5, interval_ms // 5)
        time_ms += time_ms % 1000 == 0
        is_stale = choose.random() < (0.5 if time_ms >= end_ms else 0.02)
        yield time_ms, is_stale
        if choose.random() < (0.6 if is_stale else 0.02):
            time_ms += choose.randrange(20_000, 450_000)


def counter(choose: random.Random) -> Iterator[float]:
    """Yield a counter that increases by 8 to 12. After a reset it is at most 2, and then jumps to 40."""
    while True:
        yield choose.choice((0, 0.5, 2))
        value = 40.0
        for _ in range(choose.randrange(5, 120)):
            yield value
            value += choose.randint(32, 48) / 4


def _series(scrapes: list[tuple[int, bool]], values: Iterator[float]) -> Samples:
    return [(time_ms, STALE if is_stale else float(next(values))) for time_ms, is_stale in scrapes]


def _histogram(choose: random.Random, host: dict[str, str]) -> Iterator[tuple[dict[str, str], Samples]]:
    """Yield a regular histogram, and a histogram whose buckets come and go and are not monotonic."""
    scrapes = list(_scrapes(choose))
    increases = [0] * len(scrapes)
    for bound in BOUNDS:
        increases = [below + choose.randint(1, 9) for below in increases]
        totals = (1000 + sum(increases[: index + 1]) for index in range(len(increases)))
        yield {"__name__": "latency_bucket", "le": bound, **host}, _series(scrapes, totals)
    for index, bound in enumerate(("-1", "0", "1", "1.0", "4", "+Inf")):
        counts = iter([index + choose.randrange(4) for _ in range(500)])
        yield {"__name__": "ragged_bucket", "le": bound, **host}, _series(list(_scrapes(choose)), counts)


def all_series(seed: int) -> Iterator[tuple[dict[str, str], Samples]]:
    """Yield the labels and samples of every series. No two series of ``level`` ever have equal values."""
    choose = random.Random(seed)
    special = (math.nan, math.inf, -math.inf, 0, 0, 1, 1, -1, 0.5, 2, -3.25)
    for number, (name, zone) in enumerate(_ZONES.items()):
        host = {"host": name} | ({"zone": zone} if zone else {})
        for index, disk in enumerate("xyz"):
            values = {
                "level": iter([choose.randint(-40, 80) / 4 + (number * 3 + index) / 64 for _ in range(500)]),
                "state": iter([value for _ in range(500) for value in [choose.randrange(4)] * choose.randint(1, 6)]),
                "odd": iter([value for _ in range(500) for value in [choose.choice(special)] * choose.randint(1, 9)]),
                "ops_total": counter(choose),
            }
            for metric, source in values.items():
                if choose.random() < 0.85:
                    yield {"__name__": metric, "disk": disk, **host}, _series(list(_scrapes(choose)), source)
        scrapes = list(_scrapes(choose))
        yield {"__name__": "owner", "team": f"t{number % 2}", **host}, _series(scrapes, iter([number + 1] * 500))
        yield from _histogram(choose, host)


def load(api: Api, seed: int) -> None:
    """Write the data set in time order, with several requests."""
    data: list[tuple[Labels, Samples]] = [(labels_of(labels), samples) for labels, samples in all_series(seed)]
    for span in sorted({time_ms // _WRITE_SPAN_MS for _, samples in data for time_ms, _ in samples}):
        api.write((labels, [one for one in samples if one[0] // _WRITE_SPAN_MS == span]) for labels, samples in data)

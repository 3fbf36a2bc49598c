"""Estimates of how many values are written under each tag and tag value, from which a partition tag is chosen."""

from __future__ import annotations

import heapq
from collections import Counter, defaultdict
from typing import TYPE_CHECKING

import msgspec
import numpy as np

from dsdbd.model.samples import Samples
from dsdbd.model.series import parse_key

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    import numpy.typing as npt

    from dsdbd.model.columns import Points

MAX_SAMPLED_SERIES = 20_000
_MAX_TAGS = 32
_MAX_VALUES = 1_024


class TagLoad(msgspec.Struct, array_like=True):
    """The load of one tag key. ``values`` and ``series`` hold the load and series count of its busiest values."""

    total: float = 0.0
    values: dict[str, float] = {}
    series: dict[str, float] = {}


class TagLoads(msgspec.Struct, array_like=True):
    """The number of field values in some data, in total and for its most common tag keys."""

    total: float = 0.0
    tags: dict[str, TagLoad] = {}


class LoadCounter:
    """Adds up the loads of series."""

    def __init__(self) -> None:
        self._total = 0.0
        self._tags: defaultdict[str, TagLoad] = defaultdict(TagLoad)

    def add_series(self, keys: Iterable[bytes], loads: Iterable[float], counts: Iterable[float]) -> None:
        """Add sampled series, each with the load and the number of series that it stands for."""
        for key, load, count in zip(keys, loads, counts, strict=True):
            self._total += load
            for name, value in parse_key(key).tags:
                tag = self._tags[name]
                tag.total += load
                _add(tag, value, load, count)

    def add(self, other: TagLoads) -> None:
        """Add the result of another counter."""
        self._total += other.total
        for name, found in other.tags.items():
            tag = self._tags[name]
            tag.total += found.total
            for value, load in found.values.items():
                _add(tag, value, load, found.series[value])

    def result(self) -> TagLoads:
        """Return the loads, without rare tags and values."""
        tags = {}
        for name, tag in heapq.nlargest(_MAX_TAGS, self._tags.items(), key=lambda item: item[1].total):
            kept = heapq.nlargest(_MAX_VALUES, tag.values, key=tag.values.__getitem__)
            tags[name] = TagLoad(
                tag.total, {one: tag.values[one] for one in kept}, {one: tag.series[one] for one in kept}
            )
        return TagLoads(self._total, tags)


def _add(tag: TagLoad, value: str, load: float, count: float) -> None:
    tag.values[value] = tag.values.get(value, 0.0) + load
    tag.series[value] = tag.series.get(value, 0.0) + count


def sample_by_load(loads: npt.NDArray[np.float64], size: int) -> tuple[list[int], list[float], list[float]]:
    """Choose about ``size`` series, preferring busy ones. Return their indices, and the arguments of ``add_series``."""
    chances = np.sign(loads) if np.count_nonzero(loads) <= size else np.minimum(loads * size / loads.sum(), 1.0)
    # Systematic sampling keeps the total load, and the random order avoids patterns in the series.
    order = np.random.default_rng(0).permutation(len(loads))
    chosen = order[np.diff(np.floor(np.cumsum(chances[order]) + 0.5), prepend=0.0) > 0]
    return chosen.tolist(), (loads[chosen] / chances[chosen]).tolist(), (1.0 / chances[chosen]).tolist()


def loads_of_points(points: Sequence[Points]) -> TagLoads:
    """Return the loads of a write."""
    if type(points) is Samples:
        tables = [(points.keys, points.key_of, 1)]
    else:
        tables = [(part.series, part.series_index, len(part.fields)) for part in points]
    by_key: Counter[bytes] = Counter()
    for keys, index, width in tables:
        for key, rows in zip(keys, np.bincount(index, minlength=len(keys)).tolist(), strict=True):
            by_key[key] += rows * width
    counter, distinct = LoadCounter(), list(by_key)
    chosen, loads, counts = sample_by_load(np.fromiter(by_key.values(), np.float64), MAX_SAMPLED_SERIES // 4)
    counter.add_series([distinct[at] for at in chosen], loads, counts)
    return counter.result()

"""Generates home automation data. Each item has its own measurement, a tag with its name, and one field.

Of every ten items, eight are numeric, one has strings and one has booleans. The data is determined entirely by the
``Workload``, whose ``hosts`` attribute is the number of items.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from benchmarks.tsbs.bodies import Body, cut

if TYPE_CHECKING:
    from collections.abc import Iterator

    from benchmarks.tsbs.generator import Workload

MONDAY_NS = 1_609_718_400_000_000_000
"""2021-01-04T00:00:00Z, the start of a weekly shard, so that N weeks of data fill exactly N shards."""
WEEK_S = 7 * 24 * 3600
_STATES = ('"ON"', '"OFF"', '"OPEN"', '"CLOSED"')


def item_name(number: int) -> str:
    """Return the name of an item, which is also the name of its measurement."""
    return f"item_{number}"


def _values(workload: Workload) -> pa.Array:
    """Return the field values in line protocol syntax, ordered by item and then by time."""
    rng = np.random.default_rng([workload.seed, 4])
    shape = (workload.hosts, workload.ticks)
    numbers = np.round(20 + np.cumsum(rng.normal(0, 0.2, shape), axis=1), 1)
    states = pa.array(_STATES).take(pa.array(rng.integers(len(_STATES), size=workload.rows)))
    flags = pa.array(["false", "true"]).take(pa.array(rng.integers(2, size=workload.rows)))
    kind = np.repeat(np.arange(workload.hosts) % 10, workload.ticks)
    texts = pc.if_else(pa.array(kind == 8), states, pa.array(numbers.ravel()).cast(pa.string()))
    return pc.if_else(pa.array(kind == 9), flags, texts)


def _lines(workload: Workload) -> tuple[pa.Array, np.ndarray]:
    """Return all lines, ordered by item and then by time, and their timestamps.

    The text must be smaller than 2 GB, which is about 30 million lines.
    """
    rng = np.random.default_rng([workload.seed, 5])
    begin_ns = workload.start_ns + rng.integers(workload.interval_s, size=workload.hosts) * 10**9
    times_ns = (begin_ns[:, None] + np.arange(workload.ticks) * workload.interval_s * 10**9).ravel()
    names = pa.array([item_name(number) for number in range(workload.hosts)])
    items = names.take(pa.array(np.repeat(np.arange(workload.hosts), workload.ticks)))
    times = pa.array(times_ns).cast(pa.string())
    lines = pc.binary_join_element_wise(items, ",item=", items, " value=", _values(workload), " ", times, "\n", "")
    return lines, times_ns


def bodies_by_series(workload: Workload, rows: int) -> Iterator[Body]:
    """Yield request bodies with the points ordered by item, as in an export."""
    lines, _ = _lines(workload)
    yield from cut(lines, np.ones(len(lines), np.int64), rows)


def bodies_by_time(workload: Workload, rows: int) -> Iterator[Body]:
    """Yield request bodies with the points of all items in time order, as in live ingestion."""
    lines, times_ns = _lines(workload)
    ordered = lines.take(pa.array(np.argsort(times_ns, kind="stable")))
    yield from cut(ordered, np.ones(len(lines), np.int64), rows)


def sparse_bodies(workload: Workload, rows: int) -> Iterator[Body]:
    """Yield request bodies with ``workload.rows`` lines in total, each with a different field and the same time."""
    texts = [f"sparse f{number}={number % 100} {workload.start_ns}\n" for number in range(workload.rows)]
    yield from cut(pa.array(texts), np.ones(len(texts), np.int64), rows)

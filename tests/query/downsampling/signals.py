"""Seeded signals of the kinds that sensors and agents produce, and their summaries in a real store."""

import itertools

import numpy as np
import pyarrow as pa

from dsdbd.model.columns import Batch, Column, Points
from dsdbd.query.downsampling.summarize import Summarizer
from dsdbd.storage import ShardKey
from dsdbd.storage.reading.shard_set import ShardSet
from dsdbd.storage.reading.value_cache import ShardSpan

SECOND = 10**9
HOUR = 3600 * SECOND
_SHARD_IDS = itertools.count(1)


def measurements(rng, size):
    """Return values that change with almost every point."""
    noise, day = rng.normal(size=size), np.sin(np.arange(size) * 2 * np.pi / 8640)
    counter = rng.integers(0, 10**6, size).cumsum()
    return {
        "noise": 50 + 10 * noise,
        "uniform": rng.integers(1, 1000, size),
        "skewed": rng.lognormal(size=size),
        "walk": 1000 + noise.cumsum(),
        "solar": np.maximum(day, 0) * (4000 + 200 * noise),
        "grid": 300 * day + 200 * noise + 100,
        "signed": rng.integers(-500, 1000, size) * (rng.random(size) < 0.8),
        "fridge": 5 + 90 * (np.arange(size) % 84 < 30) + rng.random(size),
        "glitch": np.where(rng.random(size) < 0.0005, 65535, 20 + noise),
        "counter": counter + 2**62,
        "slow": (rng.random(size) < 0.4).cumsum(),
        "restarted": counter % (3 * 10**9),
        "meter": (rng.random(size) * (1.1 + day)).cumsum(),
        "tank": 1e6 - rng.random(size).cumsum(),
    }


def states(rng, size):
    """Return values whose transitions must be kept."""
    phase = (rng.random(size) < 0.002).cumsum()
    return {
        "text": np.array(["", "on", "é"])[phase % 3],
        "flag": phase % 4 == 1,
        "setpoint": rng.random(size)[(rng.random(size) < 0.03).cumsum() % size],
        "code": rng.choice([0, 1, 2, 404], size),
    }


def table(times, fields, series="m,s=a"):
    columns = {name: Column.from_arrow(pa.array(values)) for name, values in fields.items()}
    return Points(series.split(",")[0], [series.encode()], np.zeros(len(times), np.int32), times, columns)


def stored(store, tables):
    key = ShardKey("d", "p", next(_SHARD_IDS))
    shard = store.make_replica(key, -(2**62), 2**62).shard
    for points in tables:
        store.submit(key, Batch(1, [points])).result()
    store.flush()
    shard.merge(full=True)
    return ShardSet([ShardSpan(shard, -(2**62), 2**62)])


def summarized(reader, interval=HOUR):
    return [rows for name in reader.measurements() for rows in Summarizer(reader, name, {}, interval, bool).rows()]

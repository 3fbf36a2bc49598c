"""Summaries of real shards, compared with plain Python, and the verification that guards the raw points."""

import itertools
import random
import statistics

import numpy as np
import pytest
from msgspec.structs import replace

from dsdbd.model.columns import Batch, Column, Points
from dsdbd.model.field_type import FieldType
from dsdbd.model.summaries import STATES, read_state
from dsdbd.model.summary_fields import state_field
from dsdbd.query.downsampling import summarize
from dsdbd.query.downsampling.verify import find_difference
from dsdbd.storage import ShardKey, ShardSet, ShardSpan
from tests.storage.storage_model import open_store

INTERVAL = 10**9


@pytest.fixture
def store(tmp_path):
    opened = open_store(tmp_path)
    yield opened
    opened.close()


def stored(store, shard_id, tables):
    for version, table in enumerate(tables, 1):
        store.submit(ShardKey("d", "p", shard_id), Batch(version, [table])).result()
        if version < 3:
            store.flush()
    return ShardSet([ShardSpan(store.shard(shard_id), -(2**62), 2**62)])


def table_of(rows):
    series, times, values = zip(*rows, strict=True)
    keys = [f"m,s={number}".encode() for number in range(max(series) + 1)]
    column = Column(FieldType.FLOAT, np.array(values))
    return Points("m", keys, np.array(series, np.int32), np.array(times), {"v": column})


def random_rows(seed):
    rng = random.Random(seed)
    return [(rng.randrange(9), rng.randrange(-300, 300) * 10**7, rng.randrange(40) / 4) for _ in range(3000)]


def summarized(reader):
    return list(summarize.Summarizer(reader, "m", {}, INTERVAL, lambda: None).rows())


def expected_states(times, values):
    falls = [(before, after) for before, after in itertools.pairwise(values) if after < before]
    picked = {"first": values[0], "min": min(values), "max": max(values)}
    return {
        **picked,
        **{f"{name}age": times[-1] - times[values.index(value)] for name, value in picked.items()},
        "last": values[-1],
        "count": len(values),
        "sum": sum(values),
        "m2": statistics.pvariance(values) * len(values),
        "fall": sum(before - after for before, after in falls),
        "reset": sum(before for before, _ in falls),
    }


@pytest.mark.parametrize("limit", [1, 20, 1 << 16])
def test_states_do_not_depend_on_the_memory_limits(store, monkeypatch, limit):
    monkeypatch.setattr(summarize, "_MAX_SUMMARIES", limit)
    monkeypatch.setattr(summarize, "_MAX_MERGED_POINTS", limit + 6)
    rows = random_rows(limit)
    tables = summarized(stored(store, 1, [table_of(rows[at : at + 1000]) for at in range(0, 3000, 1000)]))
    found = {
        (table.series[table.series_index[row]], table.time_ns[row]): {
            state: read_state(table.fields, "v", state).values[row] for state in ("last", *STATES[FieldType.FLOAT])
        }
        for table in tables
        for row in range(len(table))
    }
    points = sorted((*key, value) for key, value in {row[:2]: row[2] for row in rows}.items())
    for (series, _), interval in itertools.groupby(points, lambda row: (row[0], row[1] // INTERVAL)):
        _, times, values = zip(*interval, strict=True)
        assert found.pop((f"m,s={series}".encode(), times[-1])) == pytest.approx(
            expected_states(times, values), rel=1e-12
        )
    assert not found


@pytest.mark.parametrize("damage", ["row", "count", "sum", "m2", "min", "max", "first", "firstage"])
def test_verification_finds_a_wrong_state(store, damage):
    raw = stored(store, 1, [table_of(random_rows(1))])
    (table,) = summarized(raw)
    assert find_difference(raw, stored(store, 2, [table]), INTERVAL, bool) is None
    if damage == "row":
        table = table.slice(1, len(table))
    else:
        column = read_state(table.fields, "v", damage)
        wrong = Column(column.type, column.values - (np.arange(len(table)) == 7))
        table = replace(table, fields={**table.fields, state_field(damage, "v", FieldType.FLOAT): wrong})
    assert find_difference(raw, stored(store, 3, [table]), INTERVAL, bool) == 'field "v" of measurement "m"'


@pytest.mark.parametrize("rows", [[(0, 1, 1e308), (0, 2, 1e308), (0, 3, -1e200)], [(0, 1, 1.0), (0, INTERVAL, 2.0)]])
def test_overflowing_and_single_points_are_kept_unchanged(store, rows):
    raw = stored(store, 1, [table_of(rows)])
    (table,) = summarized(raw)
    assert {name: column.values.tolist() for name, column in table.fields.items()} == {"v": [row[2] for row in rows]}
    assert find_difference(raw, stored(store, 2, [table]), INTERVAL, bool) is None

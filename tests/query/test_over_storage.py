"""Queries over a stored shard's head and segments return the same results as queries over in-memory rows."""

from __future__ import annotations

import itertools
from pathlib import Path

import pytest

from dsdbd.model.columns import Batch
from dsdbd.model.line_protocol.parser import parse_lines
from dsdbd.storage import ShardKey, Store
from dsdbd.storage.reading.shard_set import ShardSet
from dsdbd.storage.reading.value_cache import ShardSpan
from tests.query.influx_reference import line_of
from tests.query.query_engine import MemoryShard, Row, json_answer
from tests.query.sample_data import ROWS, S, random_rows

STATEMENTS = [
    line
    for line in (Path(__file__).parent / "statements.txt").read_text().splitlines()
    if line and not line.startswith("#")
]


@pytest.mark.slow
def test_stored_shard_results_match_in_memory_rows(tmp_path: Path) -> None:
    rows = ROWS + random_rows(1)
    memory = [[MemoryShard(rows)]]
    statements = [
        *STATEMENTS,
        "select * from sys",
        "select mean(load), max(jobs), last(state) from sys where time >= 0 and time < 1h group by time(5m), *",
    ]
    expected = {statement: json_answer(statement, memory, 100 * S) for statement in statements}
    store = Store(data_dir=tmp_path / "data", wal_dir=tmp_path / "wal")
    store.open(lambda _: None)
    try:
        points = parse_lines("\n".join(map(line_of, rows)).encode(), precision="ns", default_time_ns=0).points
        store.submit(ShardKey("d", "autogen", 1), Batch(1, points)).result(20)
        for _ in ("head", "files"):
            shard = store.shard(1)
            assert shard is not None
            stored = [[ShardSet([ShardSpan(shard)])]]
            for statement in statements:
                assert json_answer(statement, stored, 100 * S) == expected[statement], statement
            store.flush()
    finally:
        store.close()


MANY = [
    "select last(value) from /.*/",
    "select value, other from /item-1/",
    "select count(value), mean(other) from /.*/",
    "select max(other) from /.*/ where time >= 3d group by time(1d)",
    "select other from /.*/ order by time desc limit 2",
    "select mean(value) from /.*/ group by room",
    "select value from /.*/ where room = 'r1'",
    "select first(text) from /.*/",
    "select * from /.*/ where time < 2d limit 3",
    "select value * 2 from /.*/ where value > 10",
    "select last(value), room from /.*/ group by *",
    "select value from /.*/ where room = 'r1' or room = 'x' limit 1",
    "show measurements",
    "show measurements with measurement =~ /item-1/ limit 4 offset 2",
    "show series",
    "show series limit 7 offset 3",
    "show field keys",
    "show tag keys",
    "show tag values with key = room",
    "show tag values with key =~ /o/ limit 1",
    "show tag values from /item-.5/ with key = room where room = 'x'",
]


@pytest.mark.parametrize("shards", [1, 6])
@pytest.mark.slow
def test_many_small_measurements_match_in_memory_rows(tmp_path: Path, shards: int) -> None:
    day = 86_400 * S
    rows = []
    for shard, number in itertools.product(range(shards), range(40)):
        tags, at = (("room", f"r{number % 3}"),), shard * day + number * S
        # One measurement has a string value and one has an integer value; the rest have floats.
        value = "on" if number == 7 else number if number == 9 else number * 1.5
        rows.append(Row(f"item-{number}", tags, at, (("value", value),)))
        if number % 5 == 0:
            rows.append(Row(f"item-{number}", (("room", "x"),), at + 7, (("other", shard + 0.5), ("text", "x"))))
    store = Store(data_dir=tmp_path / "data", wal_dir=tmp_path / "wal")
    store.open(lambda _: None)
    try:
        for shard in range(shards):
            mine = [row for row in rows if row.time_ns // day == shard]
            points = parse_lines("\n".join(map(line_of, mine)).encode(), precision="ns", default_time_ns=0).points
            store.submit(ShardKey("d", "autogen", shard + 1), Batch(1, points)).result(20)
        memory = [[MemoryShard(rows)]]
        expected = {statement: json_answer(statement, memory, shards * day) for statement in MANY}
        for _ in ("head", "files"):
            spans = [ShardSpan(one, (one.shard_id - 1) * day, one.shard_id * day) for one in store.shards()]
            for statement in MANY * 2:
                stored = [ShardSet.group(spans, store.measurement_cache)]
                assert json_answer(statement, stored, shards * day) == expected[statement], statement
            store.flush()
    finally:
        store.close()

"""A rewritten statement returns the same result from the owners' partial aggregates as from raw points."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import duckdb
import pytest

from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.query import PartialResult, SelectPlan, run_aggregates, scan_batches, shard_schema
from dsdbd.sql.pushdown.aggregate_pushdown import find_aggregates
from dsdbd.sql.pushdown.aggregate_table import AggregateTable, view_columns
from dsdbd.sql.statements.statement import edited, read_statement
from dsdbd.sql.tables.dataset import Measurement
from dsdbd.sql.tables.table import columns_of
from dsdbd.storage.reading.shard_set import ShardSet
from dsdbd.storage.reading.value_cache import ShardSpan
from tests.sql.pushdown.trees import parsed
from tests.storage.storage_model import open_store, put

PLACE = ("db", "autogen")
NOW_NS = 1_800_000_000 * 10**9
ROWS = [
    ("a", NOW_NS, {"i": 1, "f": 0.5}),
    ("a", NOW_NS + 1, {"i": 2}),
    ("b", NOW_NS, {"f": 1.5}),
    *(("big", NOW_NS + number, {"i": 2**62}) for number in range(4)),
    ("first", MIN_TIME_NS, {"i": 1}),
]


@pytest.fixture(scope="module")
def shards(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[ShardSet]]:
    store = open_store(tmp_path_factory.mktemp("aggregates"))
    put(store, 1, ROWS)
    yield [ShardSet([ShardSpan(shard, MIN_TIME_NS, MAX_TIME_NS) for shard in store.shards()])]
    store.close()


def run(shards: list[ShardSet], text: str, *, owners_can: bool) -> tuple[list[Any], bool]:
    """Return the rows of a rewritten statement, and whether it read raw points."""
    scans: list[SelectPlan] = []

    def read_aggregates(plan: SelectPlan, *_: object) -> PartialResult | None:
        return run_aggregates(plan, PLACE, shards, bool) if owners_can else None

    def read_rows(plan: SelectPlan) -> Iterator[Any]:
        scans.append(plan)
        return scan_batches(plan, PLACE, shards, bool)

    tree = parsed(text)
    (name,) = read_statement(tree).tables
    (found,) = find_aggregates(tree, {name.start: columns_of(shard_schema(shards)["m"])}, "UTC")
    table = AggregateTable(read_aggregates, read_rows, print, Measurement(*PLACE, "m"), found.parts)
    with duckdb.connect(config={"integer_division": "true", "threads": "1"}) as connection:
        connection.execute("SET TimeZone = 'UTC'")
        connection.register("parts", table)
        columns = ", ".join(f'{key} AS "{column}"' for key, column in view_columns(found.parts).items())
        connection.execute(f"CREATE VIEW m AS SELECT {columns} FROM parts")
        return connection.execute(edited(text, found.edits)).fetchall(), bool(scans)


@pytest.mark.slow_except(expected=[[(3, 1.5)]])
@pytest.mark.parametrize(
    ("text", "expected", "needs_points"),
    [
        (
            "SELECT host, count(*), count(i), avg(i), sum(i), min(f) FROM m WHERE host IN ('a', 'b') GROUP BY 1",
            [("a", 2, 2, 1.5, 3, 0.5), ("b", 1, 0, None, None, 1.5)],
            False,
        ),
        ("SELECT count(*), avg(i), max(f) FROM m WHERE host = 'none'", [(0, None, None)], False),
        ("SELECT count(*), max(f) FROM m WHERE length(host) = 1", [(3, 1.5)], False),
        ("SELECT count(*), avg(i) FROM m WHERE i % 3 = 2", [(1, 2.0)], True),
        ("SELECT sum(i), avg(i) FROM m WHERE host = 'big'", [(2**64, 2.0**62)], True),
        ("SELECT year(time), count(*) FROM m GROUP BY 1", [(1677, 1), (2027, 7)], True),
    ],
)
def test_result_does_not_depend_on_the_owners(
    shards: list[ShardSet], text: str, expected: list[Any], needs_points: bool
) -> None:
    assert run(shards, text + " ORDER BY ALL", owners_can=True) == (expected, needs_points)
    assert run(shards, text + " ORDER BY ALL", owners_can=False) == (expected, True)

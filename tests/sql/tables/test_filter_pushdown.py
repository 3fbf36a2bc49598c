"""Conversion of the filters that DuckDB pushes down to a table into scan filters."""

from __future__ import annotations

from typing import Any

import duckdb
import pyarrow as pa
import pyarrow.dataset
import pytest

from dsdbd.model.predicate import EVERY_SERIES, AllOf, AnyOf, TagEquals
from dsdbd.query.functions.expressions import evaluate
from dsdbd.query.logical_plan import FieldLeaf, Lit, Op
from dsdbd.sql.tables.filter_pushdown import ScanFilter, TableColumn, scan_filter

COLUMNS = {
    "c0": TableColumn("time"),
    "c1": TableColumn("tag", "host"),
    "c2": TableColumn("field", "v", pa.float64()),
    "c3": TableColumn("time_ns"),
}
SCHEMA = pa.schema([("c0", pa.timestamp("us", "UTC")), ("c1", pa.string()), ("c2", pa.float64()), ("c3", pa.int64())])
SECOND = 10**9


class Recorder(pyarrow.dataset.Dataset):
    """An empty table that records the filters pushed down to it."""

    def __init__(self) -> None:
        self.filters: list[Any] = []

    @property
    def schema(self) -> Any:
        return SCHEMA

    def scanner(self, columns: Any = None, filter: Any = None, **_: Any) -> Any:  # noqa: A002
        self.filters.append(filter)
        return pyarrow.dataset.Scanner.from_batches([], schema=SCHEMA, columns=columns, filter=filter)


@pytest.fixture(scope="module")
def pushed() -> Any:
    with duckdb.connect() as connection:
        recorder = Recorder()
        connection.register("t", recorder)
        connection.execute('CREATE VIEW cpu AS SELECT c0 AS "time", c1 AS host, c2 AS v, c3 AS time_ns FROM t')

        def push(condition: str) -> ScanFilter:
            recorder.filters.clear()
            connection.execute("SELECT v FROM cpu WHERE " + condition).fetchall()
            return scan_filter(recorder.filters[-1], COLUMNS)

        yield push


@pytest.mark.parametrize(
    ("condition", "expected"),
    [
        ("true", ScanFilter()),
        ("time >= '1970-01-01 00:00:01Z'", ScanFilter(min_ns=SECOND)),
        ("time > '1970-01-01 00:00:01Z'", ScanFilter(min_ns=SECOND + 1000)),
        ("time <= '1970-01-01 00:00:01Z'", ScanFilter(max_ns=SECOND + 999)),
        ("time < '1970-01-01 00:00:01Z'", ScanFilter(max_ns=SECOND - 1)),
        ("time = '1970-01-01 00:00:01Z'", ScanFilter(min_ns=SECOND, max_ns=SECOND + 999)),
        ("time_ns > 5 AND time_ns <= 7", ScanFilter(min_ns=6, max_ns=7)),
        ("host = 'a'", ScanFilter(predicate=TagEquals("host", "a"))),
        ("host = ''", ScanFilter(predicate=AnyOf(()))),
        (
            "host <> 'a'",
            ScanFilter(predicate=AllOf((TagEquals("host", "a", negated=True), TagEquals("host", "", negated=True)))),
        ),
        ("host = 'a''\nend: ''x'", ScanFilter(predicate=TagEquals("host", "a'\nend: 'x"))),
        ("host IS NULL", ScanFilter(predicate=TagEquals("host", ""))),
        ("host IN ('a', 'b', 'c')", ScanFilter(predicate=AnyOf(tuple(TagEquals("host", one) for one in "abc")))),
        (
            "v < 5 AND host = 'a'",
            ScanFilter(
                predicate=TagEquals("host", "a"),
                rows=Op("<", FieldLeaf("v"), Lit(5.0)),
                fields=frozenset("v"),
            ),
        ),
        (
            "host NOT IN ('a', 'c')",
            ScanFilter(predicate=AllOf(tuple(TagEquals("host", one, negated=True) for one in ("", "a", "c")))),
        ),
        ("host > 'b'", ScanFilter(predicate=EVERY_SERIES, is_exact=False)),
    ],
)
def test_conditions_become_scan_filters(pushed: Any, condition: str, expected: ScanFilter) -> None:
    assert pushed(condition) == expected


@pytest.mark.slow
def test_long_and_deep_conditions_do_not_exceed_the_recursion_limit(pushed: Any) -> None:
    found = pushed(" OR ".join(f"host = 'h{number}'" for number in range(600)))
    assert found.is_exact and len(found.predicate.parts) == 600
    found = pushed(" OR ".join(f"v = {number}" for number in range(600)))
    assert found.is_exact and not evaluate(found.rows, lambda _: None).values
    deep = "host = 'a'"
    for number in range(12):
        deep = f"(({deep} OR host = 'a{number}') AND host <> 'b{number}')"
    assert not pushed(f"{deep} OR host = 'c'").is_exact

"""Translated dashboard statements can be pushed down, and the cost of a translation is bounded."""

from __future__ import annotations

from collections.abc import Iterator

import duckdb
import pytest

from dsdbd.model.field_type import FieldType
from dsdbd.pgsql.sqlstate import pgsql_error
from dsdbd.query import MeasurementSchema
from dsdbd.sql.interface import SqlError
from dsdbd.sql.literals.timestamps import Context
from dsdbd.sql.postgresql.environment import Table
from dsdbd.sql.postgresql.translation import translate
from dsdbd.sql.pushdown.aggregate_pushdown import find_aggregates
from dsdbd.sql.pushdown.limit_pushdown import find_limit
from dsdbd.sql.tables.table import columns_of
from dsdbd.sql.worker.parsing import parse

COLUMNS = columns_of(MeasurementSchema(tags={"host"}, fields={"v": FieldType.FLOAT, "n": FieldType.INTEGER}))
FILTER = "FROM cpu WHERE time BETWEEN '2026-01-01T00:00:00Z' AND now() - interval '1 hour' AND host = 'a'"


def translated(text: str, zone: str = "UTC", start_us: int = 0) -> str:
    table = Table({column.name: column.type for column in COLUMNS})
    translation = translate(text, lambda _: table, {}, Context(zone, transaction_start_us=start_us))
    assert translation is not None
    return translation.text


@pytest.fixture(scope="module")
def parser() -> Iterator[duckdb.DuckDBPyConnection]:
    with duckdb.connect() as connection:
        yield connection


@pytest.mark.parametrize("zone", ["UTC", "Europe/Berlin"])
@pytest.mark.parametrize(
    "bucket",
    [
        "floor(extract(epoch from time)/300)*300",
        "date_trunc('minute', time)",
        "date_trunc('hour', time)",
        "date_trunc('week', time + interval '1 day') + interval '-1 day'",
        "date_trunc('hour', time) + interval '5 minutes' * floor(extract(minute from time) / 5)",
        "date_bin('15 minutes', time, '2026-01-01T00:00:00Z')",
        "time_bucket('5m', time)",
        "CAST(time AS date)",
        "CAST(extract(hour from time) AS integer)",
    ],
)
def test_aggregates_are_pushed_down(parser: duckdb.DuckDBPyConnection, bucket: str, zone: str) -> None:
    values = "avg(v), count(*), max(n), sum(n), avg(n), round(avg(v)::numeric, 2), 100 - avg(v) * 8"
    statement = parse(
        parser, translated(f"SELECT {bucket} AS time, host, {values} {FILTER} GROUP BY 1, 2 ORDER BY 1", zone)
    )
    assert len(find_aggregates(statement.tree, {statement.tables[0].start: COLUMNS}, zone)) == 1


@pytest.mark.parametrize("start_us", [0, 1_800_000_000_000_000])
@pytest.mark.parametrize("bound", ["now() - interval '7 days'", "current_date - 1", "now() - $1::interval"])
def test_relative_times_are_pushed_down(parser: duckdb.DuckDBPyConnection, bound: str, start_us: int) -> None:
    text = f"SELECT host, avg(v) FROM cpu WHERE time > {bound} GROUP BY 1"
    statement = parse(parser, translated(text, "Europe/Berlin", start_us))
    assert len(find_aggregates(statement.tree, {statement.tables[0].start: COLUMNS}, "Europe/Berlin")) == 1


@pytest.mark.parametrize(
    "text",
    [
        f"SELECT * {FILTER} ORDER BY time DESC LIMIT 5",
        f"SELECT time AS time, v * 2 {FILTER} ORDER BY 1 LIMIT 5",
        "SELECT DISTINCT ON (host) host, v FROM cpu ORDER BY host, time DESC",
    ],
)
def test_limits_are_pushed_down(parser: duckdb.DuckDBPyConnection, text: str) -> None:
    statement = parse(parser, translated(text))
    assert find_limit(statement.tree, {statement.tables[0].start: COLUMNS}) is not None


@pytest.mark.parametrize("form", ["round({})", "nullif({}, 1)", "1 / {}", "width_bucket({}, 0, 1, 2)"])
def test_nested_functions_do_not_grow_exponentially(form: str) -> None:
    text = "v"
    for _ in range(40):
        text = form.format(f"({text})")
    assert len(translated(f"SELECT {text} FROM cpu")) < 100 * len(text)


@pytest.mark.parametrize(
    "text",
    [
        "SELECT 1" + "+1" * 100_000,
        "SELECT 1" + "::int" * 30_000,
        "SELECT 1" + " UNION SELECT 1, 2" * 10_000,
        "SELECT 1" + " BETWEEN 1 AND 2 IS TRUE" * 10_000,
        "SELECT 1" + "+1" * 900,
        "SELECT " + "(" * 40 + "true" + " BETWEEN true AND true)" * 40,
    ],
    ids=range(6),
)
@pytest.mark.slow
def test_excessive_nesting_is_an_error(text: str) -> None:
    with pytest.raises(SqlError, match="nesting limit"):
        translated(text)


@pytest.mark.slow
def test_long_lists_are_not_nesting() -> None:
    conditions = " OR ".join(f"n = -{number}" for number in range(3000))
    assert translated(f"SELECT 1 FROM cpu WHERE {conditions}").count(" OR ") == 2999


@pytest.mark.parametrize(
    ("text", "state"),
    [
        ("SELECT missing FROM cpu", "42703"),
        ("SELECT 1 FROM cpu a JOIN cpu b USING (missing)", "42703"),
        ("SELECT v FROM cpu a, cpu b", "42702"),
        ("SELECT other.* FROM cpu", "42P01"),
    ],
)
def test_invalid_name_has_the_sqlstate_of_postgresql(text: str, state: str) -> None:
    with pytest.raises(SqlError) as caught:
        translated(text)
    assert pgsql_error(caught.value).state == state

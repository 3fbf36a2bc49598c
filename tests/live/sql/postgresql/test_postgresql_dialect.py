"""The postgresql dialect returns the results of a real PostgreSQL 15, or an error."""

from __future__ import annotations

import datetime
from collections import Counter
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path

import psycopg
import pytest

from tests.helpers.examples import by_profile
from tests.helpers.tools import needs
from tests.live.sql.postgresql import generated, listed
from tests.live.sql.postgresql.servers import Servers, difference, result_of, started
from tests.sql.catalog.asking import DATABASE

pytestmark = [
    pytest.mark.slow,
    pytest.mark.debian,
    needs("/usr/lib/postgresql/15/bin/initdb"),
]


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Servers]:
    with started(tmp_path_factory.mktemp("dialect")) as servers:
        yield servers


@pytest.fixture
def servers(running: Servers) -> Servers:
    running.set_time_zone("UTC")
    return running


@pytest.mark.parametrize("path", listed.FILES, ids=lambda path: path.stem)
def test_listed_statements(servers: Servers, path: Path) -> None:
    assert list(listed.problems(servers, path)) == []


def test_random_statements(servers: Servers) -> None:
    outcomes: Counter[str] = Counter()
    count = by_profile(quick=60, full=200)
    assert list(generated.problems(servers, 1, count, outcomes)) == []
    assert outcomes["result in both"] >= 0.8 * count, outcomes


def test_declared_and_inferred_parameter_types(servers: Servers) -> None:
    """psycopg declares the types of numbers and timestamps, and lets the server infer strings and NULL."""
    for statement, *values in (
        ("SELECT n / $1, n / $2, n / $3, n / $4 FROM cpu", 2, 2.0, Decimal("2.0"), "2"),
        ("SELECT $1, $2, $3::int / 2, $4 || 'x', $5::numeric", Decimal("0.50"), "a", "7", None, 0.9),
        ("SELECT host FROM cpu WHERE v > $1 AND n > $2 AND host LIKE $3", "0.4", 0.9, r"web\_%"),
        ("SELECT host FROM cpu WHERE host = ANY ($1) AND n <> ALL ($2) AND host ~ $3", ["db", "Web2"], [0], "b$"),
        (
            "SELECT time FROM cpu WHERE time > $1::timestamptz - $2 ORDER BY 1 LIMIT $3",
            "2026-03-01",
            datetime.timedelta(30),
            2,
        ),
        ("SELECT date_trunc($1, time), round(avg(v)::numeric, $2) FROM cpu GROUP BY 1", "month", 2),
        ("SELECT date_part($1, time), regexp_replace(host, $2, $3, $4) FROM cpu", "hour", "[be]", "-", "g"),
        ("SELECT date_part($1, time), count(*) FROM cpu GROUP BY 1", "dow"),
        ("SELECT percentile_cont($1::float8[]) WITHIN GROUP (ORDER BY v) FROM cpu", [0.5, 0.9]),
        ("SELECT * FROM unnest($1::text[], $2::int[]) t(host, n)", ["a", "b"], [1]),
        ("SELECT relname::text FROM pg_class WHERE relname = $1", "cpu"),
    ):
        expected, actual = (result_of(one, statement, values) for one in (servers.postgresql, servers.dsdb))
        assert (expected.message, actual.message, difference(expected, actual)) == ("", "", ""), statement


def test_described_statement(servers: Servers) -> None:
    statement = b"SELECT avg(n) * $1, max(host)::varchar, $4 FROM cpu WHERE time > $2 AND v > $3 LIMIT $5"

    def described(connection: psycopg.Connection) -> tuple[list[int], list[tuple[bytes | None, int]]]:
        assert not connection.pgconn.prepare(b"", statement).error_message
        found = connection.pgconn.describe_prepared(b"")
        columns = [(found.fname(place), found.ftype(place)) for place in range(found.nfields)]
        return [found.param_type(place) for place in range(found.nparams)], columns

    assert described(servers.dsdb) == described(servers.postgresql)


def test_binary_results(servers: Servers) -> None:
    statement = "SELECT v::numeric, n / 3.0, n * 1e8 / 1, 1e-9 / 7, host::varchar, ARRAY[1.5, n] FROM cpu ORDER BY time"
    expected, actual = (one.execute(statement, binary=True).fetchall() for one in (servers.postgresql, servers.dsdb))
    assert repr(actual) == repr(expected)


def test_time_series_functions_remain_available(servers: Servers) -> None:
    newest = "(array_agg(v ORDER BY time DESC) FILTER (WHERE v IS NOT NULL))[1]"
    gaps = "(VALUES (1, 2), (2, NULL), (3, 4)) x(t, v)"
    oldest = newest.replace(" DESC", "")
    for ours, theirs in (
        ("time_bucket('1 hour', time) AS x FROM cpu", "date_trunc('hour', time) AS x FROM cpu"),
        (
            "last(v, time) AS x, arg_max(v, time) AS y, last(v) AS z FROM cpu",
            f"{newest} x, {newest} y, {newest} z FROM cpu",
        ),
        (
            "first(v, time) AS x, arg_min(v, time) AS y FROM cpu GROUP BY host",
            f"{oldest} x, {oldest} y FROM cpu GROUP BY host",
        ),
        ("time_ns / 1000 AS x FROM mem", "(extract(epoch FROM time) * 1e6)::int8 AS x FROM mem"),
        ("count(*) FROM system.nodes", "1::int8 AS count"),
        (
            f"last(v, t) OVER w AS previous, fill(v) OVER w AS linear FROM {gaps} WINDOW w AS (ORDER BY t)",
            "* FROM (VALUES (2, 2::float8), (2, 3), (4, 4)) x(previous, linear)",
        ),
    ):
        actual = result_of(servers.dsdb, f"SELECT {ours}")
        assert (actual.message, difference(result_of(servers.postgresql, f"SELECT {theirs}"), actual)) == ("", ""), ours


def test_names_longer_than_postgresql_allows(servers: Servers) -> None:
    name = "a" * 70
    assert servers.daemon.write(f"{name}1 b{name}=1i 1\n{name}2 b{name}=2i 1", db=DATABASE).status == 204
    assert result_of(servers.dsdb, f'SELECT {name}2.b{name} FROM "{name}2"').rows == [("2",)]
    assert result_of(servers.dsdb, f"SELECT 1 FROM {name}1 x, {name}2 y").sqlstate == "0A000"


def test_errors_mention_construct_and_duckdb_dialect(servers: Servers) -> None:
    rejected = result_of(servers.dsdb, "SELECT quantile_disc(v, 0.5) FROM cpu")
    assert rejected.sqlstate == "0A000"
    assert "quantile_disc(float8, numeric)" in rejected.message
    assert "SET dsdb.dialect = 'duckdb'" in rejected.message
    for statement in (
        "SELECT n / 0 FROM cpu",
        "SELECT n / 0.0 FROM cpu",
        "SELECT v * 1e308 FROM cpu",
        "SELECT note::int FROM cpu",
    ):
        assert result_of(servers.dsdb, statement).sqlstate == result_of(servers.postgresql, statement).sqlstate
    assert result_of(servers.dsdb, "SELECT array_agg(n) FROM (SELECT n FROM cpu ORDER BY n) t").sqlstate == "0A000"
    assert result_of(servers.dsdb, "SELECT 1" + "+1" * 100_000).sqlstate == "54001"


def test_now_is_the_start_of_the_transaction(servers: Servers) -> None:
    statement = "SELECT now(), current_timestamp, 'now'::timestamptz, localtimestamp, localtime, current_date"
    with servers.dsdb.transaction():
        first = servers.dsdb.execute(statement).fetchall()
        assert servers.dsdb.execute(statement).fetchall() == first
        assert servers.dsdb.execute("SELECT statement_timestamp() > now()").fetchall() == [(True,)]
    with servers.dsdb.transaction():
        assert servers.dsdb.execute(statement).fetchall() > first


def test_connection_can_switch_to_duckdb(servers: Servers) -> None:
    statement = "SELECT 7 / 2, (SELECT max(n) FROM (SELECT n FROM cpu ORDER BY n DESC LIMIT 1) t)"
    with servers.dsdb.transaction():
        servers.dsdb.execute("SET LOCAL dsdb.dialect = 'duckdb'")
        assert servers.dsdb.execute(statement).fetchall() == [(3.5, 30001)]
    assert servers.dsdb.execute(statement).fetchall() == [(3, None)]

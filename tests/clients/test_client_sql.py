"""Tests with PostgreSQL clients: each connects, lists the tables and runs a chart query."""

from __future__ import annotations

import asyncio
import os
import subprocess
import warnings
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any

import asyncpg
import psycopg
import pytest
import sqlalchemy

from tests.helpers.tools import require

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.live.daemons import Daemon

pytestmark = pytest.mark.slow
_JDBC = Path("/usr/share/java/postgresql.jar")
START = datetime(2026, 1, 1, tzinfo=UTC)
COLUMNS = {"time": "timestamptz", "host": "text", "up": "bool", "v": "float8"}
CHART = "SELECT date_trunc('minute', time), host, avg(v) FROM cpu WHERE time >= {} GROUP BY 1, 2 ORDER BY 1, 2"
ROWS = [(START.replace(minute=minute), f"h{host}", 60 * minute + 30 + host) for minute in (1, 2) for host in (0, 1)]
"""The expected chart rows, starting at minute 1; each host has a value every two seconds."""


@pytest.fixture(scope="module")
def address(server: Daemon) -> Iterator[str]:
    server.query("CREATE DATABASE sql")
    start_s = int(START.timestamp())
    lines = [f"cpu,host=h{n % 2} v={n + 1},up=true {start_s + n}" for n in range(180)]
    assert server.write("\n".join(lines), db="sql", precision="s").status == 204
    yield f"{server.host}:{server.pgsql_port}/sql"
    server.query("DROP DATABASE sql")


def test_psql(address: str) -> None:
    require("psql")

    def psql(*commands: str) -> str:
        options = [part for command in commands for part in ("-c", command)]
        command = ["psql", "--no-psqlrc", "--no-align", "--tuples-only", f"postgresql://ann@{address}", *options]
        return subprocess.run(command, capture_output=True, text=True, timeout=60, check=True).stdout

    assert psql("\\dt") == "public|cpu|table|dsdb\n"
    assert "host|text" in psql("\\d cpu")
    assert "sql|" in psql("\\l")
    # The catalog queries behind these commands are internal to psql, which exits with an error if one fails.
    rest = psql(*(f"\\{word}" for word in ("d+", "dn", "du", "df", "dT", "di", "dv", "dx", "dp", "db", "dC int4")))
    assert "public|dsdb" in rest
    assert psql("SET TimeZone = 'Asia/Tokyo'", CHART.format("'2026-01-01 00:01:00Z'") + " LIMIT 1") == (
        "SET\n2026-01-01 09:01:00+09|h0|90\n"
    )


def test_psycopg(address: str) -> None:
    with psycopg.connect(f"postgresql://ann@{address}") as connection:
        for binary in (False, True):
            found = connection.execute(CHART.format("%s"), [ROWS[0][0]], binary=binary)
            assert found.fetchall() == ROWS
        with connection.cursor("parts") as cursor:
            cursor.itersize = 50
            cursor.execute("SELECT v FROM cpu WHERE host = %s", ["h1"])
            assert len(list(cursor)) == 90
        with connection.cursor().copy("COPY (SELECT host, v FROM cpu ORDER BY time LIMIT 2) TO STDOUT") as copy:
            assert list(copy.rows()) == [("h0", "1"), ("h1", "2")]
        with pytest.raises(psycopg.errors.ReadOnlySqlTransaction, match="POST /write"):
            connection.execute("INSERT INTO cpu VALUES (1)")


def test_asyncpg(address: str, server: Daemon) -> None:
    async def ask() -> tuple[list[Any], list[Any], int]:
        async with asyncpg.create_pool(f"postgresql://ann@{address}", min_size=1) as pool:
            tables = await pool.fetch("SELECT tablename FROM pg_catalog.pg_tables WHERE schemaname = 'public'")
            rows = await pool.fetch(CHART.format("$1"), ROWS[0][0])
            async with pool.acquire() as connection, connection.transaction():
                count = len([row async for row in connection.cursor("SELECT v FROM cpu", prefetch=50)])
            # asyncpg caches prepared statements; a SELECT * statement is prepared again when a field is added.
            for field, value in (("first", 1), ("second", 2)):
                server.write(f"later {field}={value} 1", db="sql")
                assert (await pool.fetchrow("SELECT * FROM later"))[field] == value
            return tables, rows, count

    tables, rows, count = asyncio.run(ask())
    server.query("DROP MEASUREMENT later", db="sql")
    assert [tuple(row) for row in tables] == [("cpu",)]
    assert [tuple(row) for row in rows] == ROWS
    assert count == 180


def test_sqlalchemy(address: str) -> None:
    engine = sqlalchemy.create_engine(f"postgresql+psycopg://ann@{address}")
    try:
        assert sqlalchemy.inspect(engine).get_table_names() == ["cpu"]
        cpu = sqlalchemy.Table("cpu", sqlalchemy.MetaData(), autoload_with=engine)
        assert set(cpu.columns.keys()) == set(COLUMNS)
        minute = sqlalchemy.func.date_trunc("minute", cpu.c.time)
        chart = sqlalchemy.select(minute, cpu.c.host, sqlalchemy.func.avg(cpu.c.v)).where(cpu.c.time >= ROWS[0][0])
        as_superset = CHART.format("TO_TIMESTAMP('2026-01-01 00:01:00.000000', 'YYYY-MM-DD HH24:MI:SS.US')")
        with engine.connect() as connection:
            for query in (
                chart.group_by(minute, cpu.c.host).order_by(minute, cpu.c.host),
                sqlalchemy.text(as_superset),
            ):
                assert [tuple(row) for row in connection.execute(query)] == ROWS
    finally:
        engine.dispose()


def test_adbc(address: str) -> None:
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        from adbc_driver_postgresql import dbapi
    with dbapi.connect(f"postgresql://ann@{address}") as connection, connection.cursor() as cursor:
        objects = connection.adbc_get_objects(depth="tables", db_schema_filter="public").read_all().to_pylist()
        schemas = [schema for one in objects for schema in one["catalog_db_schemas"]]
        assert [table["table_name"] for one in schemas for table in one["db_schema_tables"]] == ["cpu"]
        cursor.execute(CHART.format("'2026-01-01 00:01:00Z'"))
        assert [tuple(row.values()) for row in cursor.fetch_arrow_table().to_pylist()] == ROWS


@pytest.mark.debian
def test_jdbc(address: str) -> None:
    require("javac")
    require(str(_JDBC))
    program = str(Path(__file__).with_name("JdbcClient.java"))
    # Use only the first JIT compiler tier, because the program is short-lived.
    command = ["java", "-XX:TieredStopAtLevel=1", "-cp", str(_JDBC), program, f"jdbc:postgresql://{address}"]
    environ = {**os.environ, "TZ": "Europe/Berlin"}
    done = subprocess.run(
        [*command, CHART.format("?")], capture_output=True, text=True, timeout=120, env=environ, check=False
    )
    assert done.returncode == 0, done.stderr
    chart = [f"{time:%Y-%m-%dT%H:%M:%SZ} {host} {value:.1f}" for time, host, value in ROWS]
    columns = [f"{name} {kind}" for name, kind in COLUMNS.items()]
    assert done.stdout.splitlines() == ["table cpu", *columns, *chart, *chart, "180 rows in parts"]

"""Parameters and literals, from the client through the worker to the scan."""

from __future__ import annotations

import asyncio
import json
import math
import uuid
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from typing import TYPE_CHECKING, Any

import asyncpg
import psycopg
import pytest

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.live.daemons import Daemon

pytestmark = pytest.mark.slow
START = datetime(2026, 3, 1, tzinfo=UTC)
DAYS = 40
"""The measurement has one point at the start of each day, with n = 0, 1, 2 … and v = n / 10,000."""


@pytest.fixture(scope="module")
def url(server: Daemon) -> Iterator[str]:
    server.query("CREATE DATABASE parameters")
    lines = [f"m,host=h{n % 2} v={n / 10_000},n={n}i {int(START.timestamp()) + n * 86_400}" for n in range(DAYS)]
    assert server.write("\n".join(lines), db="parameters", precision="s").status == 204
    yield f"postgresql://ann@{server.host}:{server.pgsql_port}/parameters"
    server.query("DROP DATABASE parameters")


@pytest.fixture
def link(url: str) -> Iterator[psycopg.Connection[Any]]:
    with psycopg.connect(url, autocommit=True, options="-c TimeZone=Europe/Berlin") as connection:
        yield connection


def count(condition: str) -> str:
    return f"SELECT count(*) FROM m WHERE {condition}"


def test_asyncpg_encodes_values_by_the_described_types(url: str) -> None:
    cases: list[tuple[str, list[object], object]] = [
        (count("n * 1.0 / 40 > $1"), [0.9], 3),
        (count("n * 0.1 >= $1"), [3.85], 1),
        (count("extract(day FROM time) >= $1"), [30.5], 1),
        (count("v < $1::numeric"), [Decimal("0.00025")], 3),
        (count("v::numeric = $1::numeric AND v::float = $2::float"), [Decimal("0.0003"), 0.0003], 1),
        ("SELECT $1::float", [1772323261.5], 1772323261.5),
        (count("n = ANY($1) AND host = ANY($2)"), [[1, 2, 3], ["h1"]], 2),
        (count("time > $1 AND time < $2"), [datetime.min, datetime.max], DAYS),  # sent as -infinity and infinity
        ("SELECT $1::numeric", [Decimal("0.1234567")], Decimal("0.1234567")),
        ("SELECT max(n) * 1.0 * $1 FROM m", [Decimal("0.00001")], Decimal("0.00039")),
        ("SELECT $1::numeric", [0.9], Decimal("0.9")),
        ("SELECT $1 + 1", [2**40], 2**40 + 1),
        ("SELECT $1::uuid::text", [uuid.UUID(int=7)], str(uuid.UUID(int=7))),
        ("SELECT $1::date", [date.max], date.max),
        ("SELECT timestamptz 'now' > $1", [START - timedelta(days=9999)], True),
        ("SELECT count(*) FROM pg_class WHERE relname = $1 AND oid > $2 AND relnatts >= $3", ["m", 1, 4], 1),
    ]

    async def fetch() -> list[object]:
        connection = await asyncpg.connect(url)
        try:
            with pytest.raises(asyncpg.UndefinedColumnError):
                await connection.prepare(count("time > now() - $1 AND missing = $2"))
            return [await connection.fetchval(text, *values) for text, values, _ in cases]
        finally:
            await connection.close()

    assert asyncio.run(fetch()) == [expected for _, _, expected in cases]


@pytest.mark.parametrize(
    ("condition", "value", "expected"),
    [
        ("time >= timestamptz '2026-04-09 02:00' - {}", "1 month", 31),
        ("time >= timestamptz '2026-04-09 02:00' - {}", "P1W", 8),
        # The clocks go forward on March 29, so that day has 23 hours.
        ("time <= timestamptz '2026-03-29 01:00' + {}", "24 hours", 30),
        ("time <= timestamptz '2026-03-29 01:00' + {}", "+1 day", 29),
        ("time < {}", "2026-03-03 00:30 +0100", 2),
        ("time <= {}", "March 3, 2026 2:00 AM CEST", 3),
        ("time <= {}", "2026-03-03 01:00", 3),
        ("time > {}", "-infinity", DAYS),
        ("time > {}", "infinity", 0),
        ("time > {}", "0044-03-15 BC", DAYS),
        ("time::date <= {}", "20260302", 2),
    ],
)
def test_postgresql_syntax(
    server: Daemon, link: psycopg.Connection[Any], condition: str, value: str, expected: int
) -> None:
    type_name = "interval" if "timestamptz" in condition else "date" if "date" in condition else "timestamptz"
    literals = [f"{type_name} '{value}'", f"'{value}'::{type_name}", *([f"'{value}'"] * (type_name != "interval"))]
    for literal in literals:
        assert link.execute(count(condition.format(literal))).fetchone() == (expected,), literal
    for parameter in ("%s", f"%s::{type_name}"):
        assert link.execute(count(condition.format(parameter)), [value]).fetchone() == (expected,), parameter
    query = count(condition.format(f"$value::{type_name}"))
    response = server.get("/sql", db="parameters", tz="Europe/Berlin", q=query, params=json.dumps({"value": value}))
    assert response.json["rows"] == [[expected]]


def test_strings_remain_strings(link: psycopg.Connection[Any]) -> None:
    query = (
        "SELECT 'today', %s FROM m WHERE host <> 'today' AND time < 'March 2, 2026' UNION ALL SELECT time, '' FROM m"
    )
    assert ("today", "1.50") in link.execute(query, ["1.50"]).fetchall()


def test_json_strings_are_not_rounded(server: Daemon, url: str) -> None:
    for condition, value in (("n > $1", "37.6"), ("v > $1::numeric", 0.00375), ("n * 1.0 >= $1", "37.04")):
        response = server.get("/sql", db="parameters", q=count(condition), params=json.dumps([value]))
        assert response.json["rows"] == [[2]], condition


def test_column_names_do_not_show_rewrites(link: psycopg.Connection[Any]) -> None:
    cursor = link.execute("SELECT %s::numeric, %s::float, 1::double, INTERVAL 'P1D'", [0.12345, 0.1])
    assert [column.name for column in cursor.description] == [
        "CAST($1 AS DECIMAL)",
        "CAST($2 AS FLOAT)",
        "CAST(1 AS double)",
        "CAST('P1D' AS INTERVAL)",
    ]
    assert cursor.fetchone() == (Decimal("0.12345"), 0.1, 1, timedelta(days=1))


def test_long_numerics(link: psycopg.Connection[Any]) -> None:
    assert link.execute("SELECT %s", [[Decimal("1e30"), Decimal("1e-30")]]).fetchone() == ([1e30, 1e-30],)
    with pytest.raises(psycopg.errors.NumericValueOutOfRange):
        link.execute("SELECT %s", [Decimal("1e-400")])
    link.execute("SET dsdb.dialect = postgresql")
    exact = Decimal.from_float(0.9)
    assert link.execute("SELECT %t, %b", [exact, exact]).fetchone() == (exact, exact)


def test_special_values_round_trip(link: psycopg.Connection[Any]) -> None:
    for placeholder in ("%t", "%b"):
        query = f"SELECT {placeholder}, {placeholder}, {placeholder}"
        nan, infinity, span = link.execute(query, [Decimal("NaN"), -math.inf, timedelta(hours=-1)]).fetchall()[0]
        assert (math.isnan(nan), infinity, span) == (True, -math.inf, timedelta(hours=-1))
    result = link.execute("SELECT %s::timestamptz, %s::interval[]", ["-infinity", '{"1 mon",NULL,P1D}']).pgresult
    assert [result.get_value(0, column) for column in (0, 1)] == [b"-infinity", b'{"1 mon",NULL,"1 day"}']


def test_scale_is_not_described_before_the_values_are_known(link: psycopg.Connection[Any]) -> None:
    """JDBC rounds the values of a numeric column to the described scale."""
    link.pgconn.prepare(b"", b"SELECT n * $1 FROM m", [1700])
    described = link.pgconn.describe_prepared(b"")
    assert (described.ftype(0), described.fmod(0)) == (1700, -1)


def test_infinite_results_over_http(server: Daemon) -> None:
    query = "SELECT 'infinity'::timestamptz, '-infinity'::timestamp, '-infinity'::date, NULL::date, DATE '2026-03-01'"
    assert server.get("/sql", q=query).json["rows"] == [["infinity", "-infinity", "-infinity", None, "2026-03-01"]]

"""``to_char``, ``to_timestamp``, ``to_date`` and ``make_interval``. The expected values agree with PostgreSQL 15."""

from __future__ import annotations

from typing import TYPE_CHECKING

import duckdb
import pytest

from dsdbd.sql.catalog.formatting.macros import add_formatting_functions
from dsdbd.sql.catalog.functions import DEFINITIONS

if TYPE_CHECKING:
    from collections.abc import Iterator

MOMENT = "timestamptz '2027-01-02 23:04:05.678901+00'"
RESULTS = [
    (f"to_char({MOMENT}, 'yyyy-mm-dd\"T\"hh24:mi:ss.ms OF TZ')", "2027-01-03T00:04:05.678 +01 CET"),
    (f"to_char({MOMENT}, 'IYYY-IW-ID \"Q\"Q WW D DDD J CC')", "2026-53-7 Q1 01 1 003 2461409 21"),
    (f"to_char({MOMENT}, 'Month|FMDay|FMDDth|MON|rm|HH12 a.m.|%')", "January  |Sunday|3rd|JAN|i   |12 a.m.|%"),
    ("to_char(timestamptz '2026-03-29 00:59:59+00', 'HH24 TZ')", "01 CET"),
    ("to_char(timestamptz '2026-03-29 01:00:00+00', 'HH24 TZ')", "03 CEST"),
    ("to_char(timestamp '2026-03-29 02:30:00', 'HH24:MI')", "02:30"),
    ("to_char(date '2026-03-07', 'Dy DD Mon YY')", "Sat 07 Mar 26"),
    ("to_char(timestamptz 'infinity', 'YYYY')", None),
    ("to_char(interval '14 months 3 days 27 hours 5 seconds', 'YYYY MM DD HH24:MI:SS')", "0001 02 03 27:00:05"),
    ("to_char(-1234.565, '99,999.99')", " -1,234.57"),
    ("to_char(0.5::float8, 'FM990.099') || to_char(0.5, '9.9') || to_char(7, 'FM009th')", "0.5  .5007th"),
    ("to_char(-5, '99PR') || to_char(5, 'S99') || to_char(-5, '9MI') || to_char(100, '99')", " <5> +55- ##"),
    ("to_char(NULL::int, '9')", None),
    ("to_timestamp('2026-03-07 15:04:05.5', 'YYYY-MM-DD HH24:MI:SS.US')", "2026-03-07 15:04:05.5+01"),
    ("to_timestamp('2026-03-07 15:04:05', 'YYYY-MM-DD')", "2026-03-07 00:00:00+01"),
    ("to_timestamp('2026-03-07 15:04', 'YYYY-MM-DD MI:SS')", "2026-03-07 00:15:04+01"),
    ("to_timestamp('7 mar 2026 3:04 PM -05', 'DD Mon YYYY HH12:MI AM TZH')", "2026-03-07 21:04:00+01"),
    ("to_date('20260307', 'YYYYMMDD')", "2026-03-07"),
    ("make_interval(1, 2, 3, 4, 5, 6, 7.25)", "1 year 2 months 25 days 05:06:07.25"),
    ("make_interval(mins => 90, days => 2)", "2 days 01:30:00"),
]


@pytest.fixture(scope="module")
def connection() -> Iterator[duckdb.DuckDBPyConnection]:
    with duckdb.connect() as opened:
        opened.execute("SET TimeZone = 'Europe/Berlin'")
        for definition in DEFINITIONS:
            opened.execute(f"CREATE TEMP {definition}")
        add_formatting_functions(opened)
        yield opened


@pytest.mark.parametrize(("expression", "expected"), RESULTS)
def test_result(connection: duckdb.DuckDBPyConnection, expression: str, expected: str | None) -> None:
    assert connection.execute(f"SELECT CAST({expression} AS text)").fetchall() == [(expected,)]


def test_each_row_can_have_its_own_format(connection: duckdb.DuckDBPyConnection) -> None:
    text = "SELECT to_char(a, b) FROM (VALUES (1, '99'), (NULL, '9'), (2, '00'), (3, NULL), (4, '99')) t(a, b)"
    assert connection.execute(text).fetchall() == [("  1",), (None,), (" 02",), (None,), ("  4",)]


def test_iso_timestamps_are_still_read_with_a_java_format(connection: duckdb.DuckDBPyConnection) -> None:
    text = "SELECT CAST(to_timestamp('2026-03-07T15:04:05Z', 'YYYY-MM-DD hh:mm:ss') AS text)"
    assert connection.execute(text).fetchall() == [("2026-03-07 16:04:05+01",)]


@pytest.mark.parametrize(
    ("expression", "message"),
    [
        ("to_char(4, 'RN')", 'pattern "RN" is not supported'),
        ("to_char(4, '9S9')", "is not supported"),
        ("to_char(interval '1 day', 'Day')", "not supported for intervals"),
        ("to_char('text', '9')", "add a cast"),
        ("to_date('2026-02-30', 'YYYY-MM-DD')", "day .* range"),
        ("to_date('2026-07', 'IYYY-IW')", 'pattern "IYYY" is not supported'),
        ("to_timestamp('2026-03-07 15', 'YYYY-MM-DD HH12')", "12-hour clock"),
    ],
)
def test_error(connection: duckdb.DuckDBPyConnection, expression: str, message: str) -> None:
    with pytest.raises(duckdb.Error, match=message):
        connection.execute(f"SELECT {expression}").fetchall()

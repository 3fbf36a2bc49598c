"""Errors caused by InfluxQL syntax or missing quotes suggest the SQL equivalent."""

from __future__ import annotations

import duckdb
import pytest

from dsdbd.sql.interface import SqlError
from dsdbd.sql.worker.advice import table_advice
from dsdbd.sql.worker.duckdb_errors import sql_error


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "advised"),
    [
        ("SELECT v FROM cpu WHERE host = web01", "'web01'"),
        ('SELECT v FROM cpu WHERE host = "web01"', "'web01'"),
        ("SELECT v FROM cpu WHERE host IN ('a', web01)", "'web01'"),
        ("SELECT v FROM cpu WHERE time > 2026-12-01", "'2026-12-01'"),
        ("SELECT v FROM cpu WHERE time > now() - 1h", "INTERVAL '1 hour'"),
        ("SELECT avg(v) FROM cpu WHERE time > now() - 1h GROUP BY time(5m)", "time_bucket('5 minutes', time)"),
        ("SELECT v FROM cpu WHERE host =~ /web/", "host ~ 'web.*'"),
        ("SHOW TAG KEYS FROM cpu", "DESCRIBE cpu"),
        ("SELECT hots FROM cpu", 'Candidate bindings: "host"'),
    ],
)
def test_second_line_of_error_suggests_a_fix(text: str, advised: str) -> None:
    with duckdb.connect() as connection:
        connection.execute("CREATE TABLE cpu (time TIMESTAMPTZ, host VARCHAR, v DOUBLE)")
        with pytest.raises(SqlError) as caught, sql_error(text):
            connection.execute(text)
    assert advised in caught.value.message.split("\n")[1]


def test_similar_table_names_are_suggested() -> None:
    assert table_advice("CPUU", ["cpu", "mem"]) == 'Did you mean "cpu"?'
    assert "SHOW TABLES" in table_advice("other", ["cpu", "mem"])

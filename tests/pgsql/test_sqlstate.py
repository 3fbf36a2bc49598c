"""Mapping of errors to the SQLSTATE codes that PostgreSQL clients expect."""

from __future__ import annotations

import duckdb
import pytest

from dsdbd.errors import DSDBError, Forbidden, Overloaded, ReadOnly
from dsdbd.pgsql.sqlstate import pgsql_error
from dsdbd.query import QueryCancelled
from dsdbd.sql.worker.duckdb_errors import to_sql_error


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "state"),
    [
        ("SELEC 1", "42601"),
        ("SELECT a FROM (SELECT 1 AS b)", "42703"),
        ("SELECT a FROM (SELECT 1 AS a) x, (SELECT 2 AS a) y", "42702"),
        ("SELECT * FROM missing", "42P01"),
        ("SELECT x.a FROM (SELECT 1 AS a)", "42P01"),
        ("SELECT missing(1)", "42883"),
        ("SELECT sin('a', 2)", "42883"),
        ("SELECT a, sum(b) FROM (SELECT 1 AS a, 2 AS b)", "42803"),
        ("SELECT 'a'::INTEGER", "22P02"),
        ("SELECT 300::TINYINT", "22003"),
        ("SELECT 1::missing", "42704"),
        ("SELECT now() > 1", "42804"),
    ],
)
def test_duckdb_errors_map_to_sqlstate(text: str, state: str) -> None:
    with duckdb.connect() as connection, pytest.raises(duckdb.Error) as caught:
        connection.sql(text).fetchall()
    assert pgsql_error(to_sql_error(str(caught.value), text)).state == state


@pytest.mark.parametrize(
    ("error", "state"),
    [
        (Forbidden("x"), "42501"),
        (ReadOnly("x"), "25006"),
        (QueryCancelled("x"), "57014"),
        (Overloaded("x"), "53000"),
        (DSDBError("x"), "XX000"),
    ],
)
def test_cluster_errors_map_to_sqlstate(error: DSDBError, state: str) -> None:
    assert pgsql_error(error).state == state


def test_duckdb_suggestion_becomes_hint() -> None:
    with duckdb.connect() as connection, pytest.raises(duckdb.Error) as caught:
        connection.sql("SELECT hots FROM (SELECT 1 AS host)")
    error = pgsql_error(to_sql_error(str(caught.value), ""))
    assert (error.message, error.hint) == (
        'Referenced column "hots" not found in FROM clause!',
        'Candidate bindings: "host"',
    )


def test_error_position_is_relative_to_whole_query_string() -> None:
    error = to_sql_error("Parser Error: no\n\nLINE 1: SELEC\n        ^", "SELEC")
    assert pgsql_error(error, 10).position == 11

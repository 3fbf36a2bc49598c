"""Whether typed SQL continues on the next line."""

import pytest

from dsdb_cli.shell.sql_lines import is_incomplete


@pytest.mark.parametrize(
    "text",
    [
        *("", "SELECT", "SELECT *", "SELECT count(*)", 'SELECT "a b"', "SELECT host, max(v) AS top", "SELECT 1,"),
        *("SELECT * FROM", "SELECT * FROM m WHERE v >", "SELECT * FROM (SELECT 1", "SELECT 'a;", "SELECT v -- from;"),
        *("WITH t AS (SELECT * FROM m)", "SELECT host, extract(hour FROM time)", "SELECT 1 UNION ALL"),
    ],
)
def test_incomplete_statements(text: str) -> None:
    assert is_incomplete(text)


@pytest.mark.parametrize(
    "text",
    [
        *("SELECT 1", "SELECT 2 * 3 AS six", "SELECT now() - INTERVAL '1 hour'", "SELECT '1'::int", "SELECT v;"),
        *("SHOW TABLES", "SELECT * FROM m GROUP BY ALL", r"SELECT * FROM m WHERE p = 'C:\'", "SELECT $$it's$$"),
        *("SELECT * FROM m -- it's (", "WITH t AS (SELECT 1) SELECT * FROM t", "SELECT TIMESTAMP '2026-01-01'"),
        "SELECT (SELECT max(v) FROM m)",
    ],
)
def test_complete_statements(text: str) -> None:
    assert not is_incomplete(text)

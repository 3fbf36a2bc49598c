"""Corrections for common mistakes."""

import pytest

from dsdb_cli.shell.suggestions import for_error


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("SELECT AVG(v) FROM m WHERE t == 'avg(x) == 1'", "SELECT mean(v) FROM m WHERE t = 'avg(x) == 1'"),
        ("show tables ON d", "SHOW MEASUREMENTS ON d"),
        ("\\l", "SHOW DATABASES"),
        ('DESCRIBE "a {b}"', 'SHOW FIELD KEYS FROM "a {b}"; SHOW TAG KEYS FROM "a {b}"'),
        ("SELEC * FROM m", "SELECT * FROM m"),
        ("SHOW MESUREMENTS", "SHOW MEASUREMENTS"),
        ("SELECT * FROM 'my data'", 'SELECT * FROM "my data"'),
        ("CREATE DATABASE my-db", 'CREATE DATABASE "my-db"'),
        ("SELECT v FROM m WHERE time > now - 5 minutes && v > 1", "SELECT v FROM m WHERE time > now() - 5m AND v > 1"),
        ('DELETE FROM m WHERE t = "it\'s" AND u = web-1', "DELETE FROM m WHERE t = 'it\\'s' AND u = 'web-1'"),
        ("SELECT avg(v) FROM m ORDER BY 1", "sql SELECT avg(v) FROM m ORDER BY 1"),
        ("rate(up[5m])", "promql rate(up[5m])"),
        ("cpu,host=a v=1", "insert cpu,host=a v=1"),
    ],
)
def test_mistakes_are_corrected(typed: str, meant: str) -> None:
    assert for_error(typed).endswith(f": {meant}")


@pytest.mark.parametrize(
    "text",
    [
        'SELECT "avg(" FROM m WHERE t =~ /a==b/ AND ok = true AND time = now() ORDER BY time DESC',
        'SHOW TAG VALUES WITH KEY = "host"',
        "SHOW REPAIRS",
        "SELECT (a + b) FROM m WHERE a = b::field",
        "delet FROM m",
    ],
)
def test_no_suggestion(text: str) -> None:
    assert for_error(text) is None

"""Literals are removed from statements in both languages, wherever a statement is truncated."""

from __future__ import annotations

import random

import pytest

from dsdb_tools.diagnosis.report.literals import without_literals
from dsdbd.text.redaction import redact


@pytest.mark.parametrize(
    ("statement", "kept"),
    [
        (
            "SELECT mean(\"a b\") / 2 FROM /^c/ WHERE t1 =~ /x$/ AND time >= '2026-01-01' GROUP BY time(1h30m)",
            "SELECT mean(\"a b\") / ? FROM /…/ WHERE t1 =~ /…/ AND time >= '2026-01-01' GROUP BY time(1h30m)",
        ),
        ("FROM m WHERE born = '1985-03-02' AND id IN (4.7e1, $1)", "FROM m WHERE born = '…' AND id IN (?, $1)"),
        ("/* a */ SELECT $q$ $$ $q$, E'\\n' -- b\nFROM m", "/* … */ SELECT '…', E'…' /* … */\nFROM m"),
        ("SELECT v FROM m WHERE city = 'it\\'s Rome' AND n = 1", "SELECT v FROM m WHERE city = …"),
        ("SELECT v FROM m WHERE city = ‘Rome’", "SELECT v FROM m WHERE city = …"),
    ],
)
def test_names_and_time_ranges_are_kept(statement: str, kept: str) -> None:
    assert without_literals(statement) == kept


COMMON = ["'Z'", "''", '"it\'s"', "777", "7.7e7", "-- Z ' \"\n", "/* Z ' */", "a / 7", "'--'", "'/*'", "'/Z'", "'$$Z'"]
COMMON += ["'password\"Z'", "'password'", "'Z\nZ'", "'http://Z:Z@Z/?p=Z'"]
SQL = [*COMMON, "'Z''Z'", "'Z\\'", "E'Z\\'Z'", "$$Z'Z$$", "$t$Z$$Z$t$", "/* /* Z */ Z */", '"a\\"', "7 // 7", "a$$b"]
SQL += ["count(*) / 7", '"from" / 7', "by / 7", "U&'Z'", "0x77", "7_777", "-- Z\r'\nZ'", "$é$Z$é$", "$€$Z$€$"]
INFLUXQL = [
    *COMMON,
    "'Z\\'Z'",
    "'Z\\\\'",
    "a =~ /Z'Z/",
    "a !~ /Z\\/Z/",
    "a =~ /Z--Z/",
    '"a\\"\'"',
    "FROM /Z/",
    "d../Z/",
]
INFLUXQL += ["max(/Z/)", "GROUP BY /Z/", "/* /* Z */", "SELECT\n/Z/", "a =~ /$$Z/", "a =~ /* Z */ /Z/"]


@pytest.mark.slow
@pytest.mark.parametrize("expressions", [SQL, INFLUXQL], ids=["SQL", "InfluxQL"])
def test_no_literal_remains_in_any_combination(expressions: list[str]) -> None:
    """Every ``Z`` and ``7`` in the expressions is in a literal or a comment."""
    choose = random.Random(30)
    for _ in range(2000):
        statement = "SELECT " + " , ".join(choose.choices(expressions, k=4))
        for text in (statement, statement[: choose.randrange(len(statement))] + "…"):
            for logged in (text, redact(text).replace("\n", "\\x0a").replace("\r", "\\x0d")):
                assert set("Z7").isdisjoint(without_literals(logged)), logged

"""Lines of input grouped into statements."""

from __future__ import annotations

import io

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdb_cli.shell.statements import group_lines, lines_of


@pytest.mark.parametrize(
    ("text", "groups"),
    [
        ("use a\nSELECT v FROM cpu\nSHOW DATABASES", ["use a", "SELECT v FROM cpu", "SHOW DATABASES"]),
        ("SELECT v\nFROM cpu\n\nWHERE x = 1", ["SELECT v\nFROM cpu\nWHERE x = 1"]),
        ("SELECT v FROM (\nSELECT x FROM y\n)", ["SELECT v FROM (\nSELECT x FROM y\n)"]),
        (
            "CREATE CONTINUOUS QUERY q ON d BEGIN\nSELECT 1\nINTO x END",
            ["CREATE CONTINUOUS QUERY q ON d BEGIN\nSELECT 1\nINTO x END"],
        ),
        ("EXPLAIN\nSELECT v FROM cpu", ["EXPLAIN\nSELECT v FROM cpu"]),
        ("SELECT v FROM cpu;\nfoo", ["SELECT v FROM cpu;", "foo"]),
        ("insert cpu v=1\ncpu v=2", ["insert cpu v=1", "cpu v=2"]),
        ("DELETE WHERE x = 'a\nSHOW b'", ["DELETE WHERE x = 'a\nSHOW b'"]),
        ("SELECT '(' FROM a\nSHOW SERIES", ["SELECT '(' FROM a", "SHOW SERIES"]),
        (
            "sql\nSELECT 1\nsql WITH a AS (SELECT (1))\nSELECT 2 FROM (a)\nSHOW A\nsql SELECT 1 UNION ALL\nSELECT 2",
            [
                "sql\nSELECT 1",
                "sql WITH a AS (SELECT (1))\nSELECT 2 FROM (a)",
                "SHOW A",
                "sql SELECT 1 UNION ALL\nSELECT 2",
            ],
        ),
        ("", []),
        ("# it's a comment\nSHOW A", ["SHOW A"]),
        ("promql up # isn't (\nSHOW A", ["promql up # isn't (", "SHOW A"]),
        ("promql a{b=`'(`, c='#\\''} --1\nSHOW A", ["promql a{b=`'(`, c='#\\''} --1", "SHOW A"]),
        ('promql {\nformat ="a"\n}\nformat csv', ['promql {\nformat ="a"\n}', "format csv"]),
        ("promql a / # c\nhistory\nor b\nhistory", ["promql a / # c\nhistory\nor b", "history"]),
        ("promql start=-1h\nsettings\n-- next\npromql\nhelp", ["promql start=-1h\nsettings", "promql\nhelp"]),
        ("promql sum(a; # c\nb", ["promql sum(a; # c", "b"]),
        ("promql `a\n\n  use b`\nuse c", ["promql `a\n\n  use b`", "use c"]),
        ("SELECT v FROM m WHERE\ntime > 0\npromql up", ["SELECT v FROM m WHERE\ntime > 0", "promql up"]),
        ("-- don't\nSHOW A\n-- (\nSHOW B", ["SHOW A\n-- (", "SHOW B"]),
        ("SELECT v -- isn't it\nFROM m\nSHOW B", ["SELECT v -- isn't it\nFROM m", "SHOW B"]),
        ("SELECT v /* SHOW\nSHOW */ FROM m\nSHOW B", ["SELECT v /* SHOW\nSHOW */ FROM m", "SHOW B"]),
        ("SELECT v FROM /don't(/ WHERE a =~ /'/\nSHOW B", ["SELECT v FROM /don't(/ WHERE a =~ /'/", "SHOW B"]),
    ],
)
def test_lines_are_grouped_into_statements(text: str, groups: list[str]) -> None:
    assert list(group_lines(text.splitlines())) == groups


@settings(deadline=None)
@given(st.lists(st.text(alphabet="ab '\"(;", max_size=8)))
def test_no_line_is_lost(lines: list[str]) -> None:
    kept = [line.strip() for line in lines if line.strip()]
    assert "\n".join(group_lines(lines)).split("\n") == (kept or [""])


@pytest.mark.parametrize("saved", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be"])
def test_standard_input_in_windows_encodings(saved: str) -> None:
    for line_end in ("\r\n", "\r", "\n"):
        content = line_end.join(("use home", "SELECT 'ü'", "FROM m")).encode(saved)
        buffer = io.BufferedReader(io.BytesIO(content))  # type: ignore[arg-type]
        stream = io.TextIOWrapper(buffer, "utf-8", errors="surrogateescape", newline="\n")
        assert list(group_lines(lines_of(stream))) == ["use home", "SELECT 'ü'\nFROM m"]

"""PostgreSQL array literals. The expected values are results of PostgreSQL 15."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from dsdbd.sql.catalog.arrays import parse_array, rewrite_arrays
from dsdbd.sql.interface import SqlError

if TYPE_CHECKING:
    from tests.sql.catalog.asking import Asker

RESULTS = [
    (r"""'{ a b , "c,\"d" ,NULL,"NULL",\NULL,it''s,[x],""}'::text[]""",
     ["a b", 'c,"d', None, "NULL", "NULL", "it's", "[x]", ""]),
    ("CAST('{{1,2},{3,4}}' AS integer[][])", [[1, 2], [3, 4]]),
    ("'{1.5}'::double precision[]", [1.5]),
    ("'{}'::int[]", []),
    ("'b' = ANY('{a,b}')", True),
    ("'01' = ANY('{1,2}'::text[])", False),
    ("1 + 1 = SOME ('{{1},{2}}')", True),
    ("date '2026-01-01' = ANY($${2026-01-01}$$)", True),
    ("3 = ANY('{1,NULL}')", None),
    ("NULL = ANY('{}')", False),
    ("3<>ALL('{1,2}')", True),
    ("3 != ALL('{3}')", False),
    ("3 <> ALL('{}')", True),
    ("10 >= ALL('{9,10}')", True),
    ("10 <= ANY('{9}')", False),
    ("'a' <> ANY('{a,b}')", True),
]  # fmt: skip


@pytest.mark.parametrize(("expression", "expected"), RESULTS)
def test_result(server: Asker, expression: str, expected: object) -> None:
    assert server.ask(f"SELECT {expression}", ())[1] == [(expected,)]


@pytest.mark.parametrize(
    "text", ["{a", "{a,}", "{,}", "{a}b", '{"a"b}', "{{1},2}", "{{1},{2,3}}", "{" * 7 + "1" + "}" * 7]
)
def test_malformed_literal(text: str) -> None:
    with pytest.raises(SqlError, match="malformed array literal"):
        parse_array(text)


def test_other_strings_are_unchanged() -> None:
    text = """SELECT '{"a": 1}'::json, '{a}'::text, format('{}', 1), '{a}' AS "b", '{''a'': 1}'::struct(a int)"""
    assert rewrite_arrays(text) == text

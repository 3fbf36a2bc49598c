"""Splitting and classification of the statements that PostgreSQL clients send."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdbd.pgsql.sqlstate import PgsqlError
from dsdbd.pgsql.statements import parse
from dsdbd.pgsql.statements.commands import (
    Assignment,
    Begin,
    CloseCursor,
    Command,
    CopyOut,
    Deallocate,
    DeclareCursor,
    End,
    FetchRows,
    Ignored,
    Query,
    ResetAll,
    Savepoint,
    SetConfig,
    Show,
    Unsupported,
)
from dsdbd.pgsql.values.copy import CopyFormat
from tests.helpers.examples import examples

CSV = CopyFormat("csv", ",", "")


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", []),
        (" ;; -- nothing", []),
        ("select 1", [Query("select 1")]),
        ("(select 1) union select 2", [Query("(select 1) union select 2")]),
        ("select ';' ;SELECT 2", [Query("select ';' "), Query("SELECT 2", 12)]),
        ("/* a /* ; */ */ select $$;$$", [Query("select $$;$$", 16)]),
        ('select ";" -- ;\n, a$b$, 1', [Query('select ";" -- ;\n, a$b$, 1')]),
        (r"select e'\';', fe';'", [Query(r"select e'\';', fe';'")]),
        ("BEGIN", [Begin()]),
        ("start transaction isolation level serializable, read only, not deferrable", [Begin()]),
        ("/* c */ commit", [End(is_rollback=False)]),
        ("abort and chain", [End(is_rollback=True, begins=True)]),
        ("rollback work", [End(is_rollback=True)]),
        ('savepoint "a b"', [Savepoint("SAVEPOINT", "a b")]),
        ("release a", [Savepoint("RELEASE", "a")]),
        ("rollback to savepoint a", [Savepoint("ROLLBACK", "a")]),
        ("set session timezone to 'UTC'", [Assignment("timezone", "UTC")]),
        ("set time zone interval '+02:00' hour to minute", [Assignment("timezone", "+02")]),
        ("set time zone -5", [Assignment("timezone", "-5")]),
        ('set Search_Path = "$user", public', [Assignment("search_path", '"$user", public')]),
        ("set search_path to 'a, b', C, ''", [Assignment("search_path", '"a, b", c, ""')]),
        ("set schema 'Daily'", [Assignment("search_path", '"Daily"')]),
        ("set session authorization default", [Assignment("session_authorization")]),
        ("set local session authorization ann", [Assignment("session_authorization", "ann", is_local=True)]),
        ("set role none; reset role", [Assignment("role", "none"), Assignment("role", tag="RESET")]),
        ("set session.id = 1; set time zone local", [Assignment("session.id", "1"), Assignment("timezone")]),
        ("discard temporary", [Ignored("DISCARD TEMP")]),
        (
            "select 1, pg_catalog.set_config(lower('A'), $1, false) as b from t",
            [
                SetConfig(
                    Query("select 1,  CAST(lower('A') AS text), CAST($1 AS text), CAST(false AS boolean) from t"),
                    ("b",),
                )
            ],
        ),
        ("set local statement_timeout to default", [Assignment("statement_timeout", is_local=True)]),
        ("set names 'utf8'", [Assignment("client_encoding", "utf8")]),
        ("set session characteristics as transaction read write", [Ignored("SET")]),
        ("set my.setting = on", [Assignment("my.setting", "on")]),
        ("reset timezone", [Assignment("timezone", tag="RESET")]),
        ("reset all", [ResetAll()]),
        ("discard all", [ResetAll(forgets=True)]),
        ("show time zone", [Show("timezone", Query("show time zone"))]),
        (
            "show transaction isolation level",
            [Show("transaction_isolation", Query("show transaction isolation level"))],
        ),
        ("show tables", [Show("tables", Query("show tables"))]),
        ("show all tables", [Query("show all tables")]),
        ("deallocate prepare a", [Deallocate("a")]),
        ("deallocate all", [Deallocate(None)]),
        (
            "declare c no scroll cursor with hold for select 1",
            [DeclareCursor("c", Query("select 1", 41), is_held=True)],
        ),
        ("fetch forward 10 from c; fetch next in c", [FetchRows("c", 10), FetchRows("c", 1)]),
        ("move all from c", [FetchRows("c", None, is_move=True)]),
        ("close all", [CloseCursor(None)]),
        ("listen x; unlisten *", [Ignored("LISTEN"), Ignored("UNLISTEN")]),
        ("copy (select (1)) to stdout", [CopyOut(Query("select (1)", 6), CopyFormat())]),
        ("copy a.b (c, d) to stdout binary", [CopyOut(Query("SELECT c, d FROM a.b", 5), CopyFormat("binary"))]),
        (
            "copy t to stdout csv header",
            [CopyOut(Query("SELECT * FROM t", 5), CopyFormat("csv", ",", "", has_header=True))],
        ),
        (
            "copy t to stdout with (format 'csv', delimiter ';', force_quote (a, b), header false)",
            [CopyOut(Query("SELECT * FROM t", 5), CopyFormat("csv", ";", "", quoted=frozenset("ab")))],
        ),
        ("copy t from stdin", [Unsupported("COPY FROM")]),
        ("copy t to '/tmp/t'", [Unsupported("COPY TO a file", writes=False)]),
        ("insert into t values (1)", [Unsupported("INSERT")]),
        ("create table t (a int)", [Unsupported("CREATE")]),
        ("notify x", [Unsupported("NOTIFY", writes=False)]),
    ],
)
def test_statements(text: str, expected: list[Command]) -> None:
    assert parse(text) == expected


@pytest.mark.parametrize(
    ("text", "message", "position"),
    [
        ("select 1; select 'a", "unterminated quoted string", 18),
        ("select $a$ b", "unterminated dollar-quoted string", 8),
        ("/* /* */", "unterminated /* comment", 1),
        ("set timezone", "syntax error at end of input", 13),
        ("begin now", 'syntax error at or near "now"', 7),
        ("copy (select 1 to stdout", "syntax error at end of input", 25),
        ("copy t to stdout (format xml)", 'COPY format "xml" not recognized', 0),
        ("copy t to stdout (delimiter 'ab')", "COPY delimiter cannot be 'ab'", 0),
    ],
)
def test_errors_report_their_position(text: str, message: str, position: int) -> None:
    with pytest.raises(PgsqlError) as caught:
        parse(text)
    assert (caught.value.message, caught.value.position) == (message, position)


WORDS = [
    "select",
    "copy",
    "to",
    "stdout",
    "set",
    "declare",
    "c",
    "cursor",
    "for",
    "fetch",
    "(",
    ")",
    ";",
    "'",
    "$$",
    "/*",
    "--",
]


@pytest.mark.slow
@settings(max_examples=examples(200))
@given(st.lists(st.sampled_from(WORDS) | st.text(max_size=3)).map(" ".join))
def test_arbitrary_input_is_split_or_rejected(text: str) -> None:
    try:
        found = parse(text)
    except PgsqlError as error:
        assert error.position <= len(text) + 1
    else:
        questions = [one for one in found if isinstance(one, Query)]
        assert all(text[one.offset :].startswith(one.text) for one in questions)


@pytest.mark.slow
def test_long_input_is_split_in_linear_time() -> None:
    """This would take minutes if the parser examined every token or rescanned the input for each token."""
    assert len(parse("select " + "a, " * 300_000)) == 1
    assert parse("begin " + "not " * 5_000) == [Begin()]
    for text in ("$a$ $b$ " * 100_000 + "$c$", "/* " * 300_000):
        with pytest.raises(PgsqlError):
            parse(text)

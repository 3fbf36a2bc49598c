"""Parsing of input lines into shell commands."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdb_cli.shell.command_parser import (
    Auth,
    Insert,
    PlainCommand,
    Query,
    Sql,
    Use,
    ValueCommand,
    parse_command,
    parse_identifier,
    quote_identifier,
)


@pytest.mark.parametrize(
    ("line", "command"),
    [
        ("exit", PlainCommand("exit")),
        ("QUIT;", PlainCommand("exit")),
        ("pretty", PlainCommand("pretty")),
        ("format csv;", ValueCommand("format", "csv")),
        ("Precision  rfc3339", ValueCommand("precision", "rfc3339")),
        ("consistency", ValueCommand("consistency", "")),
        ("connect h:1", ValueCommand("connect", "h:1")),
        ("chunked", PlainCommand("chunked")),
        ("chunk size 5", ValueCommand("chunk size", "5")),
        ("chunk", ValueCommand("chunk size", "")),
        ("auth", Auth(None, None)),
        ("auth todd", Auth("todd", None)),
        ("auth todd pass word;", Auth("todd", "pass word;")),
        ("use db", Use("use db", "db", None)),
        ("USE db;", Use("USE db;", "db", None)),
        ('use "d b"."r.p"', Use('use "d b"."r.p"', "d b", "r.p")),
        ("use db.rp", Use("use db.rp", "db", "rp")),
        ('use "a\\"b"', Use('use "a\\"b"', 'a"b', None)),
        ("use", Use("use", None, None)),
        ('use ""', Use('use ""', None, None)),
        ("use db rp", Use("use db rp", None, None)),
        ("insert cpu,a=b v=1 2", Insert(None, None, "cpu,a=b v=1 2")),
        ("INSERT INTO rp cpu v=1", Insert(None, "rp", "cpu v=1")),
        ("insert into db.rp cpu v=1", Insert("db", "rp", "cpu v=1")),
        ('insert into "d b"."r p" cpu v=1', Insert("d b", "r p", "cpu v=1")),
        ("insert into,tag=x v=1", Insert(None, None, "into,tag=x v=1")),
        ("insert", Insert(None, None, "")),
        ("insert cpu v=1 2;", Insert(None, None, "cpu v=1 2")),
        ('insert cpu v="a;" ; ', Insert(None, None, 'cpu v="a;"')),
        ("SELECT * FROM cpu", Query("SELECT * FROM cpu")),
        ("sql SELECT 1;", Sql("SELECT 1")),
        ("", Query("")),
        ("formats x", Query("formats x")),
        ("\ufeffprecision\u00a0ms\u200b", ValueCommand("precision", "ms")),
        ("insert\u00a0cpu,at=a\u00a0b v=1\u200b", Insert(None, None, "cpu,at=a\u00a0b v=1")),
    ],
)
def test_commands(line: str, command: object) -> None:
    assert parse_command(line) == command


def test_pasted_insert_and_use_are_normalized() -> None:
    point = Insert(None, None, 'note\u00a0text=“it’s\u00a0so”,more="a\u00a0b" 5')
    assert point.normalized() == Insert(None, None, 'note text="it’s\u00a0so",more="a\u00a0b" 5')
    pasted = parse_command("use “my home”")
    assert isinstance(pasted, Use)
    assert pasted.normalized() == Use('use "my home"', "my home", None)


@pytest.mark.parametrize(
    ("point", "sent"),
    [
        ("cpu v=1 -2", ("cpu v=1 -2", "s")),
        ("cpu v=1", ("cpu v=1", "n")),
        ('cpu v="at 5"', ('cpu v="at 5"', "n")),
        ("m\\ 5 v=1", ("m\\ 5 v=1", "n")),
        ("cpu v=1 2026-01-01T00:00:00.5Z", ("cpu v=1 1767225600500000000", "n")),
        ("cpu v=1 2026-01-01T02:00:00+02:00", ("cpu v=1 1767225600000000000", "n")),
        ("cpu v=1 2026-01-01 00:00:00", ("cpu v=1 1767225600000000000", "n")),
        ("cpu v=1 2026-13-01", ("cpu v=1 2026-13-01", "n")),
    ],
)
def test_insert_timestamp_and_precision(point: str, sent: tuple[str, str]) -> None:
    assert Insert(None, None, point).with_unit("s") == sent


@pytest.mark.parametrize(
    ("line", "is_sql"),
    [
        ("INSERT INTO cpu (v) VALUES (1)", True),
        ("insert into cpu(v, w) values(1, 2);", True),
        ("INSERT INTO rp values v=1", False),
        ('insert note v="values (1)"', False),
    ],
)
def test_sql_insert_is_detected(line: str, is_sql: bool) -> None:
    command = parse_command(line)
    assert isinstance(command, Insert)
    assert command.is_sql is is_sql


@settings(deadline=None)
@given(st.text(min_size=1, alphabet=st.characters(exclude_characters="\n", exclude_categories=["Cs"])))
def test_a_quoted_identifier_reads_back(name: str) -> None:
    assert parse_identifier(quote_identifier(name) + ".x") == (name, ".x")


@settings(deadline=None)
@given(st.text(max_size=60))
def test_every_line_can_be_parsed(line: str) -> None:
    assert isinstance(parse_command(line), PlainCommand | ValueCommand | Auth | Use | Insert | Query)

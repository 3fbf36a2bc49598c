from __future__ import annotations

from typing import TYPE_CHECKING

import duckdb
import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.limits import MAX_CATALOG_EXPRESSION_CHARS
from dsdbd.sql.catalog import is_catalog_statement, translate
from dsdbd.sql.catalog.tokens import tokens_of
from dsdbd.sql.interface import SqlError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tests.sql.catalog.asking import Asker


def rows(server: Asker, text: str, parameters: Sequence[object] = ()) -> list[Sequence[object]]:
    return server.ask(text, parameters)[1]


@pytest.mark.parametrize(
    "text",
    [
        "SELECT host, max(usage_user) FROM cpu WHERE time > now() - interval '1 hour' GROUP BY host",
        "SELECT * FROM one_week.cpu WHERE host LIKE 'pgdata%' ORDER BY time DESC LIMIT 10",
        'SELECT version, "user", setting, format FROM processes',
    ],
)
def test_measurement_query_needs_no_translation(text: str) -> None:
    assert not is_catalog_statement(text)


def test_a_measurement_may_look_like_a_relation() -> None:
    text = "SELECT max(v), host::text FROM pg_stat_disks WHERE host LIKE 'a' AND \"from\" = ANY($1)"
    assert translate(text, "telegraf", "anna").text == text


@given(st.text(alphabet="aE_1$.'\"-/*()[]: \n\\é=,;"))
def test_tokens_cover_the_whole_statement(text: str) -> None:
    assert "".join(token.space + token.text for token in tokens_of(text)) == text


@pytest.mark.parametrize(
    "text",
    [
        "SELECT 'pg_catalog.version()', $$ ::regclass $$, $a$ $$ 'x' $a$, E'\\' ::oid'",
        'SELECT "pg_catalog.pg_class", "a ""::oid"" b" FROM "current_user.x"',
        "SELECT 1 -- pg_catalog.pg_class's\n /* ::regclass ' */ + 2",
        "SELECT 'not closed ::oid",
        "SELECT )(] ::",
    ],
)
def test_strings_identifiers_and_comments_are_unchanged(text: str) -> None:
    translation = translate(text, "telegraf", "anna")
    assert translation.text.startswith(text.removesuffix(" ::"))
    assert not translation.relations


def test_relations_are_found_with_and_without_their_schema() -> None:
    text = "SELECT pg_catalog.pg_class.relname FROM pg_catalog.pg_class, PG_TYPE, information_schema.tables, pg_nothing"
    translation = translate(text, "telegraf", "anna")
    assert translation.text == "SELECT pg_class.relname FROM pg_class, PG_TYPE, tables, pg_nothing"
    assert translation.relations == {"pg_catalog.pg_class", "pg_type", "information_schema.tables"}


@pytest.mark.parametrize(
    ("expression", "value"),
    [
        ("current_user", "dsdb"),
        ("current_database()", "telegraf"),
        ("version() LIKE 'PostgreSQL 15.0 (DSDB %)'", True),
        ("current_setting('server_version_num')::int", 150_000),
        ("current_setting('timezone') || current_setting('TIME' || 'ZONE')", "UTCUTC"),
        ("current_setting('my.missing', true)", None),
        ("current_setting(NULL)", None),
        ("current_schema || pg_catalog.current_schema()", "publicpublic"),
        ("quote_ident('Tag one') || quote_ident('host') || quote_ident('time') || quote_ident('a\"b')",
         '"Tag one"host"time""a""b"'),
        ("quote_literal('it''s')", "'it''s'"),
        ("format('%I.%s %L%%', 'a b', 'c', 'd')", "\"a b\".c 'd'%"),
        ("parse_ident('One_Week.\"a.b \"\"c\"\"\"')", ["one_week", 'a.b "c"']),
        ("format_type(1184, -1)", "timestamp with time zone"),
        ("format_type(1, -1)", "???"),
        ("format_type(NULL, -1)", None),
        ("'pg_catalog.pg_class'::regclass::oid", 1259),
        ("CAST('pg_class' AS pg_catalog.regclass)", 1259),
        ("1259::regclass::text", "pg_class"),
        ("'one_week.cpu'::regclass::text", "one_week.cpu"),
        ("'nothing'::regclass", None),
        ("('one_week' || '.' || 'cpu')::regclass::oid = 'one_week.cpu'::regclass", True),
        ("'timestamp with time zone'::regtype::oid", 1184),
        ("23::regtype = 'int4'::regtype AND 23::regtype != 'trigger'::regtype", True),
        ("ARRAY[25, 23]::regtype[]::text[]", ["text", "integer"]),
        ("11::regnamespace", "pg_catalog"),
        ("10::regrole", "dsdb"),
        ("'{a,b}'::text[]", ["a", "b"]),
        ("'a' OPERATOR(pg_catalog.~) '^(a|b)$' COLLATE pg_catalog.default", True),
        ("'a_b' LIKE 'a\\_b' AND 'axb' NOT LIKE E'a\\\\_' || 'b' AND 'a%' LIKE 'a/%' ESCAPE '/'", True),
        ("array_upper(current_schemas(true), 1)", 2),
        ("array_remove(ARRAY['a', 'b'], 'a')", ["b"]),
        ("pg_catalog.obj_description(1259, 'pg_class')", None),
    ],
)  # fmt: skip
def test_expression_values_match_postgresql(server: Asker, expression: str, value: object) -> None:
    assert rows(server, f"SELECT {expression} AS it, current_user") == [(value, "dsdb")]


def test_column_names_match_postgresql() -> None:
    text = (
        "SELECT DISTINCT version(), current_user, c.relname::text, 'cpu'::regclass, count(*), "
        'pg_get_userbyid(1) "Owner", "from", '
        "c.oid, CAST(c.oid AS regclass), (SELECT quote_ident(relname) LIMIT 1) FROM pg_class c ORDER BY version(), 1"
    )
    with duckdb.connect() as connection:
        tree = connection.execute("SELECT json_serialize_sql(?)", [translate(text, "telegraf", "anna").text]).fetchone()
    columns = msgspec.json.decode(tree[0])["statements"][0]["node"]["select_list"]
    named = ["version", "current_user", "relname", "regclass", "count", "Owner", "", "", "oid", ""]
    assert [column["alias"] for column in columns] == named


def test_function_oids_are_displayed_as_names(server: Asker) -> None:
    text = "SELECT t.typreceive, typreceive::text, proname FROM pg_type t JOIN pg_proc p ON p.oid = typreceive "
    condition = "WHERE typreceive = 'array_recv'::regproc AND typname = '_text' AND typanalyze = 0"
    assert rows(server, text + condition) == [("array_recv", "array_recv", "array_recv")]


def test_show_lists_objects_not_yet_referenced(server: Asker) -> None:
    assert rows(server, "SHOW TABLES") == [('Odd "name".x é',), ("cpu",)]
    assert rows(server, "show databases;") == [("telegraf",)]
    assert ("one_week",) in rows(server, " SHOW SCHEMAS ")


def test_stub_functions_still_accept_parameters(server: Asker) -> None:
    assert rows(server, "SELECT pg_get_viewdef($1, $2), col_description($1, 1)", [1259, True]) == [(None, None)]


def test_oid_and_name_arrays_can_be_parameters(server: Asker) -> None:
    text = "SELECT relname FROM pg_class WHERE oid = ANY($1) AND relname = ANY ($2)"
    assert rows(server, text, [[1259, 1247], ["pg_class", "cpu"]]) == [("pg_class",)]


@pytest.mark.parametrize("part", ["quote_ident(", "(", "CASE WHEN version() = ("])
@pytest.mark.slow
def test_translation_of_deep_expression_is_bounded(part: str) -> None:
    text = f"SELECT pg_catalog.version(), {part * 10_000}'a'{')' * 10_000}"
    try:
        assert len(translate(text, "telegraf", "anna").text) < 2 * MAX_CATALOG_EXPRESSION_CHARS
    except SqlError as error:
        assert "too long" in str(error)


def test_missing_argument_is_reported_by_duckdb(server: Asker) -> None:
    with pytest.raises(Exception, match="format_type"):
        rows(server, "SELECT pg_catalog.format_type()")

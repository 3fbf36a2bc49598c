"""The parser's entry point, which dispatches on the leading keywords of each statement in a query."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Final, TypeAlias, Union

from dsdbd.errors import QueryParseError
from dsdbd.influxql import ast_show as show
from dsdbd.influxql.ast import DropDropped, DropMeasurement, DropToken, DropUser, ServerRole, Statement
from dsdbd.influxql.parser import buckets, ddl, tokens
from dsdbd.influxql.parser import show as parser_show
from dsdbd.influxql.parser.advice import syntax_advice
from dsdbd.influxql.parser.cursor import PREFIX, Cursor
from dsdbd.influxql.parser.lexer import Lexer, regex_chars
from dsdbd.influxql.parser.select import parse_select
from dsdbd.limits import MAX_LITERAL_LIST_CHARS, MAX_QUERY_CHARS

_Parse: TypeAlias = Callable[[Cursor], Statement]
_KeywordTable: TypeAlias = Mapping[str, Union[_Parse, "_KeywordTable"]]


def parse(text: str, params: Mapping[str, object] | None = None) -> tuple[Statement, ...]:
    """Parse the statements of a query in order, skipping empty statements.

    Args:
        text: The statements, separated by semicolons.
        params: The values of the ``$name`` parameters. Each is a str, int, float or bool, or a single-entry mapping
            from a type name (identifier, regex, string, float, integer or duration) to a value.

    Raises:
        QueryParseError: The query is invalid. As in InfluxDB 1.x, the message is ``error parsing query: …``.
    """
    limit = MAX_QUERY_CHARS
    if len(text) > limit:
        limit = min(limit + regex_chars(text[:MAX_LITERAL_LIST_CHARS]), MAX_LITERAL_LIST_CHARS)
    if len(text) > limit:
        raise QueryParseError(
            f"{PREFIX}the query is {len(text)} characters long, but the limit is {limit}; split it into several queries"
        )
    try:
        text.encode()
    except UnicodeEncodeError as error:
        raise QueryParseError(f"{PREFIX}the query contains invalid Unicode at character {error.start + 1}") from None
    try:
        return _statements(Cursor(text, params if params is not None else MappingProxyType({})))
    except QueryParseError as error:
        if advice := syntax_advice(text):
            raise QueryParseError(error.message + advice) from None
        raise


def statement_texts(text: str, params: Mapping[str, object]) -> list[str]:
    """Return the original text of each statement of a valid query, in which the placeholders are not replaced."""
    cursor, source, texts = Cursor(text, params), Lexer(text).text, []
    while cursor.kind != "EOF":
        if not cursor.accept(";"):
            start = cursor.peek().start
            _statement(cursor)
            texts.append(source[start : cursor.peek().start].rstrip())
    return texts


def _statements(cursor: Cursor) -> tuple[Statement, ...]:
    statements: list[Statement] = []
    while True:
        while cursor.accept(";"):
            pass
        if cursor.kind == "EOF":
            return tuple(statements)
        statements.append(_statement(cursor))
        if cursor.kind not in {";", "EOF"}:
            raise cursor.expected(cursor.peek(), ";")


def _statement(cursor: Cursor) -> Statement:
    """Parse one statement, selecting the parse function by the statement's leading keywords."""
    keywords: _KeywordTable = _STATEMENTS
    cursor.is_reading = cursor.kind in ("SELECT", "SHOW", "EXPLAIN")
    while True:
        word = cursor.keyword()
        entry = keywords.get(word)
        if entry is None:
            raise cursor.expected(cursor.peek(), *(known for known in keywords if known not in _NOT_LISTED))
        cursor.advance()
        if not isinstance(entry, Mapping):
            return entry(cursor)
        keywords = entry


def _constant(statement: Statement) -> _Parse:
    return lambda _cursor: statement


def _with_name(kind: Callable[[str], Statement]) -> _Parse:
    return lambda cursor: kind(cursor.identifier())


def _drop_server(role: ServerRole) -> _Parse:
    return lambda cursor: ddl.parse_drop_server(cursor, role)


def _cardinality(kind: type[show.ShowCardinality]) -> _KeywordTable:
    return {
        "EXACT": {"CARDINALITY": lambda cursor: parser_show.parse_cardinality(cursor, kind, exact=True)},
        "CARDINALITY": lambda cursor: parser_show.parse_cardinality(cursor, kind, exact=False),
    }


def _with_module(kind: Callable[[str | None], Statement]) -> _Parse:
    return lambda cursor: kind(cursor.string() if cursor.accept("FOR") else None)


# Syntax errors list the expected keywords in this order, which is InfluxDB 1.x's with DSDB's keywords inserted.
_STATEMENTS: Final[_KeywordTable] = {
    "SELECT": parse_select,
    "DELETE": ddl.parse_delete,
    "SHOW": {
        "BUCKETS": _constant(show.ShowBuckets()),
        "CONTINUOUS": {"QUERIES": _constant(show.ShowContinuousQueries())},
        "DATABASES": _constant(show.ShowDatabases()),
        "DIAGNOSTICS": _with_module(show.ShowDiagnostics),
        "DROPPED": _constant(show.ShowDropped()),
        "FIELD": {"KEY": _cardinality(show.ShowFieldKeyCardinality), "KEYS": parser_show.parse_show_field_keys},
        "GRANTS": {"FOR": _with_name(show.ShowGrants)},
        "MEASUREMENT": _cardinality(show.ShowMeasurementCardinality),
        "MEASUREMENTS": parser_show.parse_show_measurements,
        "OPTIONS": _constant(show.ShowOptions()),
        "QUERIES": _constant(show.ShowQueries()),
        "REPAIRS": _constant(show.ShowRepairs()),
        "RETENTION": {"POLICIES": lambda cursor: show.ShowRetentionPolicies(parser_show.parse_database(cursor))},
        "SERIES": parser_show.parse_show_series,
        "SERVERS": _constant(show.ShowServers()),
        "SHARD": {"GROUPS": _constant(show.ShowShardGroups())},
        "SHARDS": _constant(show.ShowShards()),
        "STATS": _with_module(show.ShowStats),
        "SUBSCRIPTIONS": _constant(show.ShowSubscriptions()),
        "TAG": {
            "KEY": _cardinality(show.ShowTagKeyCardinality),
            "KEYS": parser_show.parse_show_tag_keys,
            "VALUES": parser_show.parse_show_tag_values,
        },
        "TOKENS": _constant(show.ShowTokens()),
        "USERS": _constant(show.ShowUsers()),
    },
    "CREATE": {
        "CONTINUOUS": {"QUERY": ddl.parse_create_continuous_query},
        "DATABASE": ddl.parse_create_database,
        "USER": ddl.parse_create_user,
        "RETENTION": {"POLICY": ddl.parse_create_policy},
        "SUBSCRIPTION": ddl.parse_create_subscription,
        "TOKEN": tokens.parse_create_token,
    },
    "DROP": {
        "CONTINUOUS": {"QUERY": ddl.parse_drop_continuous_query},
        "DATA": {"SERVER": _drop_server(ServerRole.DATA)},
        "DATABASE": ddl.parse_drop_database,
        "DROPPED": lambda cursor: DropDropped(cursor.unsigned()),
        "MEASUREMENT": _with_name(DropMeasurement),
        "META": {"SERVER": _drop_server(ServerRole.META)},
        "RETENTION": {"POLICY": ddl.parse_drop_policy},
        "SERIES": ddl.parse_drop_series,
        "SERVER": _drop_server(ServerRole.ANY),
        "SHARD": ddl.parse_drop_shard,
        "SUBSCRIPTION": ddl.parse_drop_subscription,
        "TOKEN": _with_name(DropToken),
        "USER": _with_name(DropUser),
    },
    "EXPLAIN": ddl.parse_explain,
    "GRANT": ddl.parse_grant,
    "REVOKE": ddl.parse_revoke,
    "ALTER": ddl.parse_alter,
    "SET": {"PASSWORD": {"FOR": ddl.parse_set_password}, "BUCKET": {"FOR": buckets.parse_set_bucket}},
    "KILL": {"QUERY": ddl.parse_kill_query},
    "UNDROP": ddl.parse_undrop,
    "BACKFILL": {"CONTINUOUS": {"QUERY": ddl.parse_backfill}},
}
_NOT_LISTED: Final = frozenset({"BACKFILL", "BUCKET", "BUCKETS", "DROPPED", "OPTIONS", "TOKEN", "TOKENS", "UNDROP"})
"""The statement keywords added after DSDB 0.1.0.

Syntax errors omit them from the list of expected keywords, because clients compare error messages.
"""

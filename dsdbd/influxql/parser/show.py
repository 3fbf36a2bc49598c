"""Parsers for the SHOW statements that have clauses.

Each function is called after the leading keywords of its statement have been consumed.
"""

from __future__ import annotations

from dsdbd.influxql.ast import Expr, ListLiteral, Measurement, RegexLiteral, SortField, Source, Statement, StringLiteral
from dsdbd.influxql.ast_show import (
    ShowCardinality,
    ShowFieldKeys,
    ShowMeasurements,
    ShowSeries,
    ShowSeriesCardinality,
    ShowTagKeys,
    ShowTagValues,
    ShowTagValuesCardinality,
)
from dsdbd.influxql.parser.cursor import Cursor
from dsdbd.influxql.parser.expressions import parse_regex, require_regex
from dsdbd.influxql.parser.select import parse_group_by, parse_measurement, parse_order_by, parse_sources, parse_where


def parse_database(cursor: Cursor) -> str | None:
    """Parse the optional ``ON database`` clause."""
    return cursor.identifier() if cursor.accept("ON") else None


def parse_show_measurements(cursor: Cursor) -> ShowMeasurements:
    """Parse a SHOW MEASUREMENTS statement."""
    return ShowMeasurements(parse_database(cursor), _with_measurement(cursor), *_listing_clauses(cursor))


def parse_show_series(cursor: Cursor) -> Statement:
    """Parse a SHOW SERIES or SHOW SERIES [EXACT] CARDINALITY statement."""
    exact = cursor.accept("EXACT")
    if cursor.accept("CARDINALITY"):
        return parse_cardinality(cursor, ShowSeriesCardinality, exact=exact)
    return ShowSeries(parse_database(cursor), _from(cursor), *_listing_clauses(cursor))


def parse_show_tag_keys(cursor: Cursor) -> ShowTagKeys:
    """Parse a SHOW TAG KEYS statement."""
    return ShowTagKeys(
        parse_database(cursor),
        _from(cursor),
        *_listing_clauses(cursor),
        slimit=cursor.count("SLIMIT"),
        soffset=cursor.count("SOFFSET"),
    )


def parse_show_field_keys(cursor: Cursor) -> ShowFieldKeys:
    """Parse a SHOW FIELD KEYS statement."""
    return ShowFieldKeys(
        database=parse_database(cursor),
        sources=_from(cursor),
        sort=parse_order_by(cursor),
        limit=cursor.count("LIMIT"),
        offset=cursor.count("OFFSET"),
    )


def parse_show_tag_values(cursor: Cursor) -> Statement:
    """Parse a SHOW TAG VALUES or SHOW TAG VALUES [EXACT] CARDINALITY statement."""
    if cursor.peek().kind in {"EXACT", "CARDINALITY"}:
        return _tag_values_cardinality(cursor)
    database, sources = parse_database(cursor), _from(cursor)
    op, key = _with_key(cursor)
    return ShowTagValues(op, key, database, sources, *_listing_clauses(cursor))


def parse_cardinality(cursor: Cursor, kind: type[ShowCardinality], *, exact: bool) -> ShowCardinality:
    """Parse the clauses after CARDINALITY."""
    return kind(exact, parse_database(cursor), _from(cursor), *_cardinality_clauses(cursor))


def _tag_values_cardinality(cursor: Cursor) -> ShowTagValuesCardinality:
    exact = cursor.accept("EXACT")
    cursor.expect("CARDINALITY")
    database, sources = parse_database(cursor), _from(cursor)
    op, key = _with_key(cursor)
    return ShowTagValuesCardinality(op, key, exact, database, sources, *_cardinality_clauses(cursor))


def _listing_clauses(cursor: Cursor) -> tuple[Expr | None, tuple[SortField, ...], int, int]:
    """Parse WHERE, ORDER BY, LIMIT and OFFSET."""
    return parse_where(cursor), parse_order_by(cursor), cursor.count("LIMIT"), cursor.count("OFFSET")


def _cardinality_clauses(cursor: Cursor) -> tuple[Expr | None, tuple[Expr, ...], int, int]:
    """Parse WHERE, GROUP BY, LIMIT and OFFSET."""
    return parse_where(cursor), parse_group_by(cursor), cursor.count("LIMIT"), cursor.count("OFFSET")


def _from(cursor: Cursor) -> tuple[Source, ...]:
    return parse_sources(cursor) if cursor.accept("FROM") else ()


def _with_measurement(cursor: Cursor) -> Measurement | None:
    if not cursor.accept("WITH"):
        return None
    cursor.expect("MEASUREMENT")
    if cursor.peek().kind not in {"=", "=~"}:
        raise cursor.expected(cursor.peek(), "=", "=~")
    cursor.take()
    regex = parse_regex(cursor)
    return Measurement(regex=regex) if regex else parse_measurement(cursor)


def _with_key(cursor: Cursor) -> tuple[str, StringLiteral | RegexLiteral | ListLiteral]:
    cursor.expect("WITH", "KEY")
    operator = cursor.peek()
    if operator.kind not in {"IN", "=", "!=", "=~", "!~"}:
        raise cursor.expected(operator, "IN", "=", "=~")
    cursor.take()
    if operator.kind == "IN":
        cursor.expect("(")
        keys = cursor.identifiers()
        cursor.expect(")")
        return "IN", ListLiteral(keys)
    if operator.kind in {"=~", "!~"}:
        return operator.kind, require_regex(cursor)
    # Also accept a single-quoted key, as in the InfluxQL guide. It is unambiguous here.
    key = cursor.string() if cursor.peek().kind == "STRING" else cursor.identifier()
    return operator.kind, StringLiteral(key)

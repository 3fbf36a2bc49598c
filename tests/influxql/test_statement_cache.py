from __future__ import annotations

import random

import pytest

from dsdbd.errors import QueryParseError
from dsdbd.influxql import parse, statement_cache, to_text
from dsdbd.influxql.parser.statements import parse as parse_anew
from dsdbd.limits import MAX_CACHED_STATEMENT_CHARS, MAX_STATEMENT_CACHE_BYTES
from tests.helpers.examples import by_profile


def test_repeated_query_returns_cached_statements() -> None:
    text = "SELECT max(a) FROM repeated WHERE time > now() - 1h; SHOW TAG KEYS FROM repeated"
    first = parse(text)
    assert parse(text) is first
    assert first == parse_anew(text)


@pytest.mark.parametrize(
    "text",
    [
        "CREATE USER u WITH PASSWORD 'p'",
        "SET PASSWORD FOR u = 'p'; SELECT a FROM m",
        "CREATE SUBSCRIPTION s ON d.r DESTINATIONS ALL 'http://u:p@h'",
        "SELECT a FROM m WHERE b = '" + "x" * MAX_CACHED_STATEMENT_CHARS + "'",
    ],
)
def test_passwords_and_long_queries_are_not_cached(text: str) -> None:
    assert parse(text) == parse(text)
    assert parse(text) is not parse(text)


def test_errors_are_raised_each_time() -> None:
    for _ in range(2):
        with pytest.raises(QueryParseError, match="found EOF, expected FROM at line 1, char 10"):
            parse("SELECT a")


def test_bound_parameters_are_part_of_the_cache_key() -> None:
    text = "SELECT a FROM repeated WHERE b = $x"
    values: list[object] = [1, 1.0, True, "1", -0.0, 0.0, {"string": "1"}, {"integer": 1.0}, {"float": 1}]
    for _ in range(2):
        for value in values:
            bound: dict[str, object] = {"x": value}
            assert parse(text, bound) == parse_anew(text, bound)
            assert to_text(parse(text, bound)[0]) == to_text(parse_anew(text, bound)[0])
            assert parse(text, bound) is parse(text, dict(bound))
    long: dict[str, object] = {"x": "y" * MAX_CACHED_STATEMENT_CHARS}
    assert parse(text, long) is not parse(text, long)
    with pytest.raises(QueryParseError, match="missing parameter: x"):
        parse(text)
    with pytest.raises(QueryParseError, match="it is an array"):
        parse(text, {"x": []})


@pytest.mark.slow
def test_ten_thousand_shapes_evict_the_least_recently_used() -> None:
    often = "SELECT often FROM repeated"
    first = parse(often)
    for number in range(10_000):
        parse(f"SELECT a FROM repeated LIMIT {number}")
        assert parse(often) is first
    assert 0.9 * MAX_STATEMENT_CACHE_BYTES < statement_cache._cache.size_bytes() <= MAX_STATEMENT_CACHE_BYTES


def test_grafana_queries_share_their_select_list() -> None:
    text = (
        'SELECT mean("v") FROM "autogen"."{}" WHERE ("host" =~ /^{}$/ AND "a" = \'{}\') AND time >= {}ms '
        "GROUP BY time(1m) tz('Europe/Berlin')"
    )
    values = [
        ("cpu", "a", "x", 1_700_000_000_000),
        ("°C", r"(b\.c|d\/)", "", 1_800_000_000_123),
        ("m", "é", "y", 10**12),
    ]
    _, second, third = (parse(text.format(*one))[0] for one in values)
    assert second.fields is third.fields
    assert (second, third) == tuple(parse_anew(text.format(*one))[0] for one in values[1:])


SHAPES = (
    "SELECT a FROM {name} WHERE b = {string} AND c =~ {regex} AND time > {number} AND time < {number}",
    "SELECT a / {number}, {string} FROM {name}, {name} WHERE b !~{regex} OR c != {regex} LIMIT {number}",
    'SELECT "x".{name} FROM "d"."p".{name} WHERE time > -{number} GROUP BY time({number}) fill({number})',
    "SELECT a FROM (SELECT a FROM {name} WHERE b = {string}) WHERE time > now() - {number} tz({string})",
    "SELECT a FROM m -- it's {string} FROM {name} \n WHERE b = {string} /* =~ {regex} {number} */",
    "SELECT \"it's {number}\" FROM /a'{number}/ WHERE b = {string}; SELECT a FROM {name} WHERE b = {string}{string}",
    "SHOW TAG VALUES FROM {name} WITH KEY =~ {regex} WHERE b = {string} AND time > {number}",
    "SHOW MEASUREMENTS WITH MEASUREMENT =~ {regex} WHERE b =~ {regex}",
    "SELECT a INTO {name} FROM {name} WHERE b = \u2018x\u2019 AND c =~ {regex} AND d = {string}",
)
PARAMETERS = {
    "name": ['"a"', '"b c"', '"°C"', '"it\'s"', '"1234567890"', '"a\\"b"', '""', "m", '"/"', '"\u201c"'],
    "string": [
        "'a'",
        "''",
        "'UTC'",
        "'2024-01-01'",
        "'\"'",
        "'a\\'b'",
        "'=~ /a/'",
        "'\u2019\u00a0'",
        "'\r'",
        "'\ud800'",
    ],
    "regex": [
        "/a/",
        "/^(a|b)$/",
        "/a\\/b/",
        "/a\\\\/",
        "/(/",
        "//",
        "/*/",
        "/'/",
        '/ FROM "a" /',
        "/1234567890/",
        "/\\d/",
    ],
    "number": [
        *("1700000000000ms", "1700000000s", "1700000000000000u", "9999999999999999999s", "0000000000ns", "5m"),
        *("1700000000000000000", "9223372036854775807", "9223372036854775808", "1234567890.5", "1234567890h"),
    ],
}


def outcome(parser, text: str):
    try:
        return repr(parser(text))
    except QueryParseError as error:
        return error.message


@pytest.mark.slow
@pytest.mark.parametrize("shape", SHAPES)
def test_bound_statements_equal_parsed_statements(shape: str) -> None:
    rng = random.Random(shape)
    for _ in range(by_profile(quick=150, full=500)):
        text = shape
        for kind, values in PARAMETERS.items():
            while f"{{{kind}}}" in text:
                # Most parameters are valid, so that most queries are cached.
                text = text.replace(f"{{{kind}}}", rng.choice(values if rng.random() < 0.3 else values[:2]), 1)
        assert outcome(parse, text) == outcome(parse_anew, text), text

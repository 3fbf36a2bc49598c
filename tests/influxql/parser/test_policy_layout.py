"""PARTITION and SHARDS: options of three statements, without new reserved words."""

from __future__ import annotations

import pytest

from dsdbd.errors import QueryParseError
from dsdbd.influxql import parse
from dsdbd.influxql.format.expressions import to_text

STARTS = (
    "CREATE DATABASE d WITH",
    "CREATE RETENTION POLICY p ON d DURATION 1d REPLICATION 3",
    "ALTER RETENTION POLICY p ON d",
)


@pytest.mark.parametrize(
    ("clauses", "formatted"),
    [
        ('partition by "Host"', "PARTITION BY Host"),
        ("partition by partition", "PARTITION BY partition"),
        ('partition by "off"', 'PARTITION BY "off"'),
        (r'partition by "a \"b"', r'PARTITION BY "a \"b"'),
        ("shards auto partition auto", "PARTITION AUTO SHARDS AUTO"),
        ("partition off shard duration 1h shards 1", "SHARD DURATION 1h PARTITION OFF SHARDS 1"),
        ("shards 1024 consistency all", "CONSISTENCY ALL SHARDS 1024"),
    ],
)
def test_clauses_are_formatted_and_parsed_again(clauses: str, formatted: str) -> None:
    for start in STARTS:
        (statement,) = parse(f"{start} {clauses}")
        assert to_text(statement) == f"{start} {formatted}"
        assert parse(to_text(statement)) == (statement,)


def test_clauses_may_follow_default() -> None:
    assert parse(f"{STARTS[1]} DEFAULT PARTITION OFF SHARDS 2") == parse(f"{STARTS[1]} PARTITION OFF SHARDS 2 DEFAULT")


def test_the_words_remain_valid_names() -> None:
    text = "SELECT auto, off FROM partition GROUP BY partition"
    assert to_text(*parse(text)) == text


@pytest.mark.parametrize(
    ("clauses", "reason"),
    [
        ("PARTITION", "found EOF, expected BY, AUTO, OFF"),
        ("PARTITION host", "found host, expected BY, AUTO, OFF"),
        *((f"PARTITION BY {tag}", "expected a tag key") for tag in ("", "'host'", "/host/", "*", "(host)", "7")),
        ("PARTITION BY host, region", "only one tag key"),
        ("PARTITION BY auto", "write PARTITION AUTO without BY"),
        ("PARTITION BY host PARTITION OFF", "duplicate PARTITION"),
        ("SHARDS 2 PARTITION OFF SHARDS 2", "duplicate SHARDS"),
        *((f"SHARDS {count}", "from 1 to 1024") for count in ("", 0, -1, 1025, 10**30, 1.5, "'2'", "OFF")),
    ],
)
def test_invalid_clause_is_rejected_with_the_reason(clauses: str, reason: str) -> None:
    for start in STARTS:
        with pytest.raises(QueryParseError, match=reason):
            parse(f"{start} {clauses}")

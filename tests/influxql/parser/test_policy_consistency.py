"""CONSISTENCY of a retention policy: an option of three statements, and not a reserved word."""

from __future__ import annotations

import pytest

from dsdbd.errors import QueryParseError
from dsdbd.influxql import parse
from dsdbd.influxql.format.expressions import to_text

CREATE = "CREATE RETENTION POLICY p ON d DURATION 1d REPLICATION 3"


@pytest.mark.parametrize(
    ("text", "formatted"),
    [
        (f"{CREATE} CONSISTENCY quorum", f"{CREATE} CONSISTENCY QUORUM"),
        (f"{CREATE} consistency ALL DEFAULT", f"{CREATE} CONSISTENCY ALL DEFAULT"),
        (f"{CREATE} SHARD DURATION 1h CONSISTENCY one", f"{CREATE} SHARD DURATION 1h CONSISTENCY ONE"),
        (f"{CREATE} DEFAULT CONSISTENCY any", f"{CREATE} CONSISTENCY ANY DEFAULT"),
        ("ALTER RETENTION POLICY p ON d CONSISTENCY quorum", "ALTER RETENTION POLICY p ON d CONSISTENCY QUORUM"),
        (
            "ALTER RETENTION POLICY p ON d DEFAULT CONSISTENCY DEFAULT REPLICATION 2",
            "ALTER RETENTION POLICY p ON d REPLICATION 2 CONSISTENCY DEFAULT DEFAULT",
        ),
        ("CREATE DATABASE d WITH CONSISTENCY all", "CREATE DATABASE d WITH CONSISTENCY ALL"),
        (
            "CREATE DATABASE d WITH REPLICATION 2 CONSISTENCY all NAME p",
            "CREATE DATABASE d WITH REPLICATION 2 CONSISTENCY ALL NAME p",
        ),
        (f"{CREATE} DEFAULT read consistency quorum", f"{CREATE} READ CONSISTENCY QUORUM DEFAULT"),
        ("CREATE DATABASE d WITH READ CONSISTENCY one", "CREATE DATABASE d WITH READ CONSISTENCY ONE"),
        (
            "ALTER RETENTION POLICY p ON d READ CONSISTENCY DEFAULT CONSISTENCY all",
            "ALTER RETENTION POLICY p ON d CONSISTENCY ALL READ CONSISTENCY DEFAULT",
        ),
        ("SELECT consistency FROM consistency", "SELECT consistency FROM consistency"),
    ],
)
def test_consistency_among_the_other_options(text: str, formatted: str) -> None:
    (statement,) = parse(text)
    assert to_text(statement) == formatted
    assert parse(formatted) == (statement,)


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        (f"{CREATE} READ CONSISTENCY all", "expected ONE, QUORUM, DEFAULT"),
        (f"{CREATE} READ quorum", "found quorum, expected CONSISTENCY"),
        (f"{CREATE} CONSISTENCY most", "found most, expected ANY, ONE, QUORUM, ALL, DEFAULT"),
        (f"{CREATE} CONSISTENCY", "found EOF, expected ANY, ONE, QUORUM, ALL, DEFAULT"),
        ("ALTER RETENTION POLICY p ON d CONSISTENCY one CONSISTENCY all", "found duplicate CONSISTENCY option"),
    ],
)
def test_invalid_consistency_option_is_rejected(text: str, reason: str) -> None:
    with pytest.raises(QueryParseError, match=reason):
        parse(text)

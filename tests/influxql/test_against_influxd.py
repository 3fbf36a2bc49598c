"""Compare the parser's error messages and normal forms with Debian's InfluxDB 1.x."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.reference.servers.influxd import Influxd, influxd, needs_influxd
from tests.reference.servers.wording import same_error

DATA = Path(__file__).parent / "data"
BAD = [json.loads(line) for line in (DATA / "bad.jsonl").read_text().splitlines()]
GOOD = [json.loads(line) for line in (DATA / "good.jsonl").read_text().splitlines()]
OWN_WORDS = (
    ("SERIES, SERVERS, ", "SERIES, "),
    ("DATA, DATABASE", "DATABASE"),
    ("META, ", ""),
    ("REPAIRS, ", ""),
    ("SERIES, SERVER, ", "SERIES, "),
)
# Documented syntax that 1.x rejects: DSDB statements, `!= /regex/`, a quoted key, and options in any order.
OWN_STATEMENTS = (
    "ALTER MEASUREMENT",
    "DOWNSAMPLE",
    "MAX SIZE",
    "SHOW OPTIONS",
    "REPLICA LABEL",
    "OTLP TRANSLATION",
    "EXPLAIN DELETE",
    "EXPLAIN DROP",
    "time(1y",
    "BACKFILL",
    "TOKEN",
    "BUCKET",
    "SERVER",
    "SHOW REPAIRS",
    "DROPPED",
    "UNDROP",
    "undrop",
    "NOW",
    "Now",
    "now now",
    "!= /b/",
    "KEY = 'host'",
    "WITH NAME p DURATION",
    "$",
    "PASSWORD",
    "/* x */",
)

pytestmark = [
    pytest.mark.slow,
    pytest.mark.debian,
    needs_influxd,
]


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Influxd]:
    with influxd(tmp_path_factory.mktemp("influxd")) as running:
        running.query("CREATE DATABASE d")
        yield running


def test_error_messages_match_influxdb(server: Influxd) -> None:
    differences = []
    for case in BAD:
        # The server trims the text before it parses, which moves positions.
        if case.get("differs") or case["query"] != case["query"].strip():
            continue
        ours = case["error"]
        for own, theirs in OWN_WORDS:
            ours = ours.replace(own, theirs) if "expected CONTINUOUS" in ours else ours
        answer = server.query(case["query"], db="d").json.get("error")
        if not same_error(ours, answer):
            differences.append((case["query"], answer, ours))
    assert differences == []


def test_influxd_accepts_our_statements_and_their_normal_form(server: Influxd) -> None:
    """InfluxDB parses both the original statement and DSDB's printed form without error."""
    refused = []
    for case in GOOD:
        if any(own in case["text"] + case["query"] for own in OWN_STATEMENTS):
            continue
        for text in (case["query"], case["text"]):
            answer = server.query(text, db="d").json
            if "error" in answer:
                refused.append((text, answer["error"]))
    assert refused == []

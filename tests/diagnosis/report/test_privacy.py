"""Redaction of the contents of a diagnostic report."""

from __future__ import annotations

import json
import subprocess
import sys

import pytest

from dsdb_tools.diagnosis.report.privacy import Pseudonyms, clean_file, without_secrets
from dsdbd.text.redaction import REDACTED


@pytest.mark.parametrize(
    ("text", "left"),
    [
        ("CREATE USER u WITH PASSWORD 'hunter2'", f"CREATE USER u WITH PASSWORD {REDACTED}"),
        ("http://u:hunter2@h:8086/write", f"http://u:{REDACTED}@h:8086/write"),
        ("signed with quite-secret, they say", f"signed with {REDACTED}, they say"),
        ("unable to parse 'air,city=Rome t=4.5': bad timestamp", "unable to parse '…': bad timestamp"),
        ("the name 'db1' does not resolve", "the name 'db1' does not resolve"),
        ("on", "on"),
    ],
)
def test_secrets_and_points_are_removed(text: str, left: str) -> None:
    assert without_secrets(["quite-secret", "on", ""])(text) == left


def test_each_string_in_document_is_redacted_separately() -> None:
    clean = without_secrets([])
    document = {"a": ["Authorization: Basic dTpw", "stays"], "b": {"u:p=x&p=y": 1.5}}
    cleaned = {"a": [f"Authorization: {REDACTED}", "stays"], "b": {f"u:p=x&p={REDACTED}": 1.5}}
    assert json.loads(clean_file("x.json", json.dumps(document), clean)) == cleaned
    lines = f"{json.dumps(document)}\nAuthorization: x\nnext\n{{no json"
    first, *others = clean_file("x.jsonl", lines, clean).splitlines()
    assert json.loads(first) == cleaned
    assert others == [f"Authorization: {REDACTED}", "next", "{no json"]
    assert clean_file("x.json", "<html>?p=secret</html>", clean) == f"<html>?p={REDACTED}\n"


def test_running_statements_lose_their_literals() -> None:
    rows = [[7, "-- Rome\nWITH t AS (SELECT 'Rome') FROM t", "d"]]
    document = json.dumps({"results": [{"series": [{"columns": ["qid", "query", "database"], "values": rows}]}]})
    (result,) = json.loads(clean_file("queries.json", document, str))["results"]
    assert result["series"][0]["values"] == [[7, "/* … */\nWITH t AS (SELECT '…') FROM t", "d"]]
    assert "Rome" not in clean_file("queries.json", document[:-5], str)


@pytest.mark.slow
@pytest.mark.parametrize("form", ["json", "human"])
def test_logs_lose_literals_and_the_messages_that_may_quote_them(form: str) -> None:
    program = """if True:
        import sys, structlog
        from dsdbd.system.log.logs import set_up_logging
        set_up_logging({"DSDB_LOG_FORMAT": sys.argv[1]})
        value, log = sys.argv[2], structlog.get_logger
        log("query").warning("slow query", text=f"FROM\\n/{value}/ WHERE a =\\n$${value}\\u2028$$", qid=1)
        log("query").warning("query failed while its answer was being sent", error=f"no such city: {value}")
        log("continuous-queries").warning("stored continuous query is invalid", query=f"'{value}'", reason=value)
        try:
            try:
                raise KeyError(value)
            except KeyError as error:
                raise ValueError(f"Parser Error\\n\\n  LINE 1: {value}") from error
        except ValueError:
            log("http").exception("internal error in a request", path=f"/sql?q=SELECT+%27{value}%27")
        log("storage").error("flush failed", reason="the disk is full")
    """
    log = subprocess.run([sys.executable, "-c", program, form, "Rome"], capture_output=True, text=True).stderr
    assert log.count("Rome") == 8
    cleaned = clean_file("log-file.jsonl", log + log[: log.index("Rome") + 4], without_secrets([]))
    assert "Rome" not in cleaned
    for kept in ("slow query", "KeyError", "ValueError", "in <module>", "the disk is full"):
        assert kept in cleaned


def test_names_and_addresses_get_the_same_pseudonym_everywhere() -> None:
    names = Pseudonyms({"host": ["db1.example.org", "localhost"], "database": ["telegraf", "my house"], "user": ["bo"]})
    assert names.replace("db1.example.org:8088 telegraf:cpu, my house, bob, bo@10.1.2.3 on localhost") == (
        "host-1:8088 database-2:cpu, database-1, bob, user-1@address-1 on localhost"
    )
    assert names.replace("[2001:db8::7]:80 10.1.2.3 127.0.0.1 2026-01-01T10:11:12Z 1.8.10") == (
        "[address-2]:80 address-1 127.0.0.1 2026-01-01T10:11:12Z 1.8.10"
    )


def test_common_words_are_kept_and_url_hosts_are_replaced() -> None:
    names = Pseudonyms({"measurement": ["disk", "cellar"], "host": ["db1"]}, ["# Reserve of the disk."])
    assert names.replace("disk is full: cellar") == "disk is full: measurement-1"
    assert names.replace("http://u:[REDACTED]@collector.lan:80/x udp://db1:1 http://localhost") == (
        "http://u:[REDACTED]@address-1:80/x udp://host-1:1 http://localhost"
    )

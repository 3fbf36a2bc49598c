"""Authentication and authorisation as in InfluxDB: tokens, passwords and privileges."""

from __future__ import annotations

import base64
import functools
import re
import time
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import jwt
import pytest

from tests.live.daemons import wait_until
from tests.reference.servers.http_pair import (
    SECRET,
    HttpPair,
    Reply,
    Request,
    ask,
    assert_equal_replies,
    query,
    running_http_pair,
)
from tests.reference.servers.influxd import needs_influxd
from tests.rules.services.sinks import HttpSink

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = [pytest.mark.slow, pytest.mark.debian, needs_influxd]


@pytest.fixture(scope="module")
def guarded(tmp_path_factory: pytest.TempPathFactory) -> Iterator[HttpPair]:
    with running_http_pair(tmp_path_factory.mktemp("http"), auth=True) as servers:
        yield servers


def bearer(token: str) -> dict[str, str]:
    return {"Authorization": f"Bearer {token}"}


def signed(claims: dict[str, Any], secret: str = SECRET, method: str = "HS256", **header: Any) -> str:
    return jwt.encode(claims, secret, algorithm=method, headers=header or None)


def tokens() -> dict[str, str]:
    now_s = int(time.time())
    good = {"username": "root", "exp": now_s + 1000}
    token = signed(good)
    return {
        "good": token,
        "HS384": signed(good, method="HS384"),
        "HS512": signed(good, method="HS512"),
        "a fraction": signed({**good, "exp": now_s + 1000.5}),
        "unsigned": jwt.encode(good, None, algorithm="none"),
        "another secret": signed(good, SECRET[::-1]),
        "expired": signed({**good, "exp": now_s - 1000}),
        "expired, another secret": signed({**good, "exp": now_s - 1000}, SECRET[::-1]),
        "no end": signed({"username": "root"}),
        "end at 0": signed({**good, "exp": 0}),
        "end before 0": signed({**good, "exp": -5}),
        "not yet": signed({**good, "nbf": now_s + 500}),
        "issued later": signed({**good, "iat": now_s + 500}),
        "issued later, not yet": signed({**good, "iat": now_s + 500, "nbf": now_s + 500}),
        "nobody": signed({"exp": now_s + 1000}),
        "empty name": signed({**good, "username": ""}),
        "a number for a name": signed({**good, "username": 3}),
        "unknown name": signed({**good, "username": "nosuch"}),
        "two segments": "a.b",
        "four segments": token + ".c",
        "one segment": "abc",
        "no signature": token.rpartition(".")[0] + ".",
    }


@pytest.fixture(scope="module")
def users(guarded: HttpPair) -> HttpPair:
    root = basic("root", "pw")
    assert_equal_replies(guarded, query("SHOW DATABASES"))
    assert_equal_replies(guarded, query("CREATE USER bob WITH PASSWORD 'b'", method="POST"))
    assert_equal_replies(guarded, query("CREATE USER root WITH PASSWORD 'pw' WITH ALL PRIVILEGES", method="POST"))
    for statement in (
        "CREATE DATABASE d",
        "CREATE DATABASE e",
        "CREATE USER bob WITH PASSWORD 'b'",
        "GRANT READ ON d TO bob",
    ):
        assert_equal_replies(guarded, query(statement, method="POST", headers=root))
    return guarded


def basic(name: str, password: str) -> dict[str, str]:
    return {"Authorization": "Basic " + base64.b64encode(f"{name}:{password}".encode()).decode()}


def test_bearer_tokens(users: HttpPair) -> None:
    for what, token in tokens().items():
        theirs, ours = users.answers(query("SHOW DATABASES", headers=bearer(token)))
        assert without_hint(ours) == theirs, what
    theirs, ours = users.answers(query("SHOW DATABASES", headers={"Authorization": "Bearer"}))
    assert without_hint(ours) == theirs


def without_hint(reply: Reply) -> Reply:
    """Remove the hint about valid tokens that DSDB appends when it cannot parse a token."""
    return replace(reply, body=re.sub(rb": send a user's name and password as the token[^\"]*", b"", reply.body))


def test_tokens_with_invalid_json_are_rejected(users: HttpPair) -> None:
    """The error messages differ, because influxd's messages come from Go's JSON parser."""
    for token in ("%%%.%%%.%%%", "bm9qc29u.bm9qc29u.x", "W10.W10.x"):
        theirs, ours = users.answers(query("SHOW DATABASES", headers=bearer(token)))
        assert (ours.status, ours.headers) == (theirs.status, theirs.headers)


CREDENTIALS = (
    {},
    basic("root", "pw"),
    basic("root", "no"),
    basic("root", ""),
    basic("", "pw"),
    basic("nosuch", "pw"),
    basic("bob", "b"),
    {"Authorization": "basic cm9vdDpwdw=="},
    {"Authorization": "BASIC cm9vdDpwdw=="},
    {"Authorization": "Basic cm9vdDpwdw"},
    {"Authorization": "Basic"},
    {"Authorization": ""},
    {"Authorization": "Digest x"},
)


@pytest.mark.parametrize("given", CREDENTIALS, ids=str)
def test_credentials(users: HttpPair, given: dict[str, str]) -> None:
    for parameters in ({}, {"u": "root"}, {"u": "bob", "p": "b"}, {"u": "bob", "p": "no"}, {"p": "pw"}):
        assert_equal_replies(users, query("SHOW DATABASES", headers=given, **parameters))
    for path in ("/write?db=d", "/write?db=nosuch", "/write", "/write?db=d&u=bob&p=b", "/write?db=d&u=root&p=pw"):
        assert_equal_replies(users, Request("POST", path, b"w v=1 1", given))
    assert_equal_replies(users, Request("GET", "/ping", b"", given))


PRIVILEGED = (
    "SELECT v FROM w",
    "SELECT v FROM e..w",
    "SELECT v INTO e..x FROM w",
    "DROP MEASUREMENT w",
    "SHOW MEASUREMENTS",
    "SHOW MEASUREMENTS ON e",
    "SHOW TAG KEYS ON e",
    "SHOW TAG VALUES ON e WITH KEY = h",
    "SHOW SERIES",
    "SHOW FIELD KEYS ON e",
    "SHOW RETENTION POLICIES ON d",
    "SHOW RETENTION POLICIES ON e",
    "SHOW USERS",
    "SHOW STATS",
    "SHOW DIAGNOSTICS",
    "SHOW SHARDS",
    "SHOW SHARD GROUPS",
    "SHOW SUBSCRIPTIONS",
    "SHOW QUERIES",
    "CREATE DATABASE x",
    "DROP DATABASE d",
    "CREATE RETENTION POLICY p ON d DURATION 1d REPLICATION 1",
    "ALTER RETENTION POLICY autogen ON d DURATION 1d",
    "CREATE USER x WITH PASSWORD 'x'",
    "DROP USER root",
    "SET PASSWORD FOR root = 'x'",
    "GRANT ALL ON d TO bob",
    "REVOKE ALL PRIVILEGES FROM root",
    "CREATE CONTINUOUS QUERY c ON e BEGIN SELECT mean(v) INTO x FROM w GROUP BY time(1m) END",
    "DROP SHARD 4711",
    "SELECT v FROM w; SHOW USERS",
)


@pytest.mark.parametrize("statement", PRIVILEGED)
def test_privileges_of_a_reader(users: HttpPair, statement: str) -> None:
    theirs, ours = users.answers(query(statement, method="POST", headers=basic("bob", "b"), db="d"))
    assert (ours.status, ours.headers) == (theirs.status, theirs.headers)
    if ours.status != 200:
        assert ours.body == theirs.body


OTHER_PRIVILEGES = {
    "DELETE FROM w": ("requires WRITE on d", "requires ALL PRIVILEGES on d"),
    "DROP SERIES FROM w": ("requires WRITE on d", "requires ALL PRIVILEGES on d"),
    "DROP CONTINUOUS QUERY c ON e": ("requires WRITE on e", "requires ALL PRIVILEGES on e"),
    "DROP RETENTION POLICY autogen ON d": ("requires WRITE on d", "requires admin privilege"),
    "KILL QUERY 4711": ("requires admin privilege", "no such query id: 4711"),
    "SHOW GRANTS FOR bob": ("requires admin privilege", '"READ"'),
    "SET PASSWORD FOR bob = 'b'": ("requires admin privilege", '"statement_id":0'),
    "SET PASSWORD FOR bob = ''": ("requires admin privilege", "the password is empty"),
}


@pytest.mark.parametrize("statement", OTHER_PRIVILEGES)
def test_intended_privilege_differences(users: HttpPair, statement: str) -> None:
    answers = users.answers(query(statement, method="POST", headers=basic("bob", "b"), db="d"))
    for answer, text in zip(answers, OTHER_PRIVILEGES[statement], strict=True):
        assert text in str(answer.body)


def test_the_last_administrator_cannot_be_removed(users: HttpPair) -> None:
    """Only on DSDB: influxd would have no administrator afterwards."""
    drop = query("DROP USER root", method="POST", headers=basic("root", "pw"))
    assert "the last administrator cannot be removed" in str(ask(users.ours.address, drop).body)


@pytest.fixture
def destination() -> Iterator[HttpSink]:
    """A server for the points of a subscription."""
    with HttpSink() as sink:
        yield sink


def test_lists_are_filtered_by_user(users: HttpPair, destination: HttpSink) -> None:
    root, made = basic("root", "pw"), []
    address = destination.url.removeprefix("http://")
    for name in "de":
        every = f"BEGIN SELECT mean(v) INTO {name}..of_{name} FROM w GROUP BY time(1h) END"
        made += [f"CREATE CONTINUOUS QUERY own ON {name} {every}"]
    made += [
        "CREATE CONTINUOUS QUERY foreign ON d BEGIN SELECT mean(v) INTO d..x FROM e..w GROUP BY time(1h) END",
        f"CREATE SUBSCRIPTION s ON d.autogen DESTINATIONS ALL 'http://copy:hunter2@{address}'",
    ]

    def answer_to(text: str, **options: Any) -> str:
        return str(ask(users.ours.address, query(text, method="POST", db="d", **options)).body)

    for statement in made:
        assert "error" not in answer_to(statement, headers=root)
    seen = answer_to("SHOW CONTINUOUS QUERIES", headers=basic("bob", "b"))
    assert "of_d" in seen
    assert "of_e" not in seen
    assert "foreign" not in seen
    assert "foreign" in answer_to("SHOW CONTINUOUS QUERIES", headers=root)
    assert "SHOW QUERIES" in answer_to("SHOW QUERIES", headers=basic("bob", "b"))
    ask(users.ours.address, Request("POST", "/write?db=d", b"w v=1 1", root))
    for statement in ("SHOW SUBSCRIPTIONS", "SHOW STATS FOR 'subscriber'"):
        shown = functools.partial(answer_to, statement, headers=root)
        wait_until(lambda shown=shown: address in shown(), f"the destination in {statement}")
        text = shown()
        assert "http://copy:" in text
        assert "hunter2" not in text

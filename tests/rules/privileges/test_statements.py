"""Who may run each type of InfluxQL statement. A new type fails these tests until it has a row."""

from __future__ import annotations

import pytest

from dsdbd.auth.authorizer import why_forbidden
from dsdbd.influxql import ast, parse
from tests.rules.privileges.roles import USERS, administer, ask, login

ALLOWED = {
    "nobody reader writer owner admin": ["SHOW DATABASES", "SHOW OPTIONS", "SHOW BUCKETS", "KILL QUERY 7"],
    "reader owner admin": [
        "SELECT v FROM m",
        "EXPLAIN SELECT v FROM m",
        "SHOW CONTINUOUS QUERIES",
        "SHOW FIELD KEYS",
        "SHOW FIELD KEY CARDINALITY",
        "SHOW MEASUREMENTS",
        "SHOW MEASUREMENT CARDINALITY",
        "SHOW QUERIES",
        "SHOW RETENTION POLICIES ON d",
        "SHOW RETENTION POLICIES",
        "SHOW SERIES",
        "SHOW SERIES CARDINALITY",
        "SHOW TAG KEYS",
        "SHOW TAG KEY CARDINALITY",
        "SHOW TAG VALUES WITH KEY = k",
        "SHOW TAG VALUES CARDINALITY WITH KEY = k",
    ],
    "reader admin": ["SHOW GRANTS FOR reader", "SET PASSWORD FOR reader = ''"],
    "nobody admin": ["SHOW GRANTS FOR nobody"],
    "owner admin": [
        "CREATE CONTINUOUS QUERY c ON d BEGIN SELECT mean(v) INTO n FROM m GROUP BY time(1m) END",
        "DELETE FROM m",
        "DROP CONTINUOUS QUERY c ON d",
        "BACKFILL CONTINUOUS QUERY c ON d FROM 0",
        "EXPLAIN DELETE FROM m",
        "DROP SERIES FROM m",
        "SELECT v INTO n FROM m",
    ],
    "admin": [
        "ALTER MEASUREMENT m RENAME TO n",
        "ALTER MEASUREMENT m DROP FIELD f",
        "ALTER MEASUREMENT m RENAME FIELD f TO g",
        "ALTER MEASUREMENT m RENAME TAG t TO u",
        "ALTER MEASUREMENT m RENAME TAG t VALUE 'a' TO 'b'",
        "EXPLAIN ALTER RETENTION POLICY p ON d DOWNSAMPLE TO 1h AFTER 30d",
        "EXPLAIN ALTER RETENTION POLICY p ON d MAX SIZE 1GB",
        "ALTER RETENTION POLICY p ON d DURATION 1h",
        "CREATE DATABASE f",
        "ALTER DATABASE f REPLICA LABEL r",
        "CREATE RETENTION POLICY p ON d DURATION 1h REPLICATION 1",
        "CREATE SUBSCRIPTION s ON d.p DESTINATIONS ALL 'udp://127.0.0.1:1'",
        "CREATE USER u WITH PASSWORD 'p'",
        "DROP DATABASE d",
        "DROP DROPPED 3",
        "DROP MEASUREMENT m",
        "DROP RETENTION POLICY p ON d",
        "DROP SERVER 1",
        "DROP SHARD 1",
        "DROP SUBSCRIPTION s ON d.p",
        "DROP USER nobody",
        "GRANT ALL TO nobody",
        "GRANT READ ON d TO nobody",
        "REVOKE ALL FROM admin",
        "REVOKE READ ON d FROM reader",
        "SELECT v FROM other..m",
        "SELECT v INTO other..n FROM m",
        "SET PASSWORD FOR admin = 'p'",
        "SELECT v FROM m, (SELECT v FROM other..m)",
        "EXPLAIN SELECT v FROM other..m",
        "SHOW MEASUREMENTS ON other",
        "SHOW RETENTION POLICIES ON other",
        "SHOW SERIES ON other",
        "SHOW SERIES FROM other..m",
        "DROP CONTINUOUS QUERY c ON other",
        "BACKFILL CONTINUOUS QUERY c ON other FROM 0",
        "CREATE CONTINUOUS QUERY c ON d BEGIN SELECT mean(v) INTO n FROM other..m GROUP BY time(1m) END",
        "CREATE CONTINUOUS QUERY c ON d BEGIN SELECT mean(v) INTO other..n FROM m GROUP BY time(1m) END",
        "GRANT ALL ON d TO reader",
        "SHOW DIAGNOSTICS",
        "SHOW DROPPED",
        "SHOW GRANTS FOR admin",
        "SHOW REPAIRS",
        "SHOW SERVERS",
        "SHOW SHARDS",
        "SHOW SHARD GROUPS",
        "SHOW STATS",
        "SHOW SUBSCRIPTIONS",
        "SHOW USERS",
        "CREATE TOKEN t GRANT READ ON d",
        "ALTER TOKEN t DISABLE",
        "GRANT READ ON d TO TOKEN t",
        "REVOKE READ ON d FROM TOKEN t",
        "DROP TOKEN t",
        "SHOW TOKENS",
        "SET BUCKET FOR d.autogen = 'b'",
        "UNDROP 3",
        "UNDROP DATABASE d",
        "UNDROP RETENTION POLICY p ON d",
        "UNDROP SHARD 1",
    ],
    "": ["CREATE USER u WITH PASSWORD 'p' WITH ALL PRIVILEGES"],
}


@pytest.mark.parametrize(("names", "text"), [(names, text) for names, texts in ALLOWED.items() for text in texts])
def test_statement(node, names: str, text: str) -> None:
    state, (statement,) = node.call(lambda services: services.node.metadata.state), parse(text)
    # An administrator's statements are not run, because they would destroy the node's data and users.
    assert not why_forbidden(state, "admin", statement, "d")
    assert {user: ask(node, user, text).status for user in (None, *USERS[:-1])} == {
        None: 401,
        **{user: 200 if user in names.split() else 403 for user in USERS[:-1]},
    }
    # Until the first administrator exists, the only allowed statement is the one that creates an administrator.
    assert bool(why_forbidden(state, None, statement, "d")) is bool(names)


def test_every_kind_of_statement_is_covered() -> None:
    def kinds(of: type) -> set[type]:
        return {found for one in of.__subclasses__() for found in (kinds(one) or {one})}

    assert kinds(ast.Statement) == {type(parse(text)[0]) for texts in ALLOWED.values() for text in texts}


def test_one_forbidden_statement_rejects_the_whole_request(node) -> None:
    assert node.write("kept v=1 1", db="d", **login("writer")).status == 204
    answer = ask(node, "owner", "DELETE FROM kept; SHOW USERS")
    assert answer.status == 403 and answer.json["error"].endswith("requires admin privilege")
    assert administer(node, "SELECT v FROM kept")


def test_a_cached_result_is_not_served_to_another_user(node) -> None:
    for user in ("admin", "admin", "owner", "owner"):
        answer = node.get("/query", q="SELECT v FROM hidden", db="other", **login(user))
        assert answer.status == (200 if user == "admin" else 403)
    assert answer.json["error"].endswith("requires READ on other")


@pytest.mark.parametrize(
    "text",
    [
        "SHOW MEASUREMENTS WITH MEASUREMENT = other.././",
        "DELETE FROM other../^h/",
        "EXPLAIN DELETE FROM other../^h/",
        "DROP SERIES FROM other../^h/",
    ],
)
def test_a_qualified_name_gives_no_access_to_another_database(node, text: str) -> None:
    assert b"hidden" not in ask(node, "owner", text).body
    assert administer(node, "SELECT v FROM other..hidden")


def test_a_continuous_query_needs_the_privileges_of_its_definition(node) -> None:
    for name, source in (("own", "m"), ("foreign", "other..hidden")):
        select = f"SELECT max(v) INTO {name} FROM {source} GROUP BY time(1h)"
        administer(node, f"CREATE CONTINUOUS QUERY {name} ON d BEGIN {select} END")
        for user in ("owner", "admin"):
            is_allowed = name == "own" or user == "admin"
            assert (f"QUERY {name}".encode() in ask(node, user, "SHOW CONTINUOUS QUERIES").body) == is_allowed
            answer = ask(node, user, f"BACKFILL CONTINUOUS QUERY {name} ON d FROM now() - 2h")
            assert b"error" not in answer.body if is_allowed else b"not authorized" in answer.body

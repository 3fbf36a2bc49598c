"""The privileges required by each statement type."""

from __future__ import annotations

import pytest

from dsdbd.auth.authorizer import why_forbidden
from dsdbd.influxql import ast, parse
from dsdbd.meta.state import Database, MetaState, Privilege, User

USERS = {
    "nobody": User("nobody", ""),
    "reader": User("reader", "", privileges={"d": Privilege.READ}),
    "writer": User("writer", "", privileges={"d": Privilege.WRITE}),
    "owner": User("owner", "", privileges={"d": Privilege.ALL}),
    "admin": User("admin", "", admin=True),
}
STATE = MetaState(databases={"d": Database("d"), "e": Database("e")}, users=USERS)
ALLOWED = {
    "nobody reader writer owner admin": ["SHOW DATABASES", "KILL QUERY 7"],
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
        "SHOW SERIES",
        "SHOW SERIES CARDINALITY",
        "SHOW TAG KEYS",
        "SHOW TAG KEY CARDINALITY",
        "SHOW TAG VALUES WITH KEY = k",
        "SHOW TAG VALUES CARDINALITY WITH KEY = k",
    ],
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
        "ALTER RETENTION POLICY p ON d DURATION 1h",
        "CREATE DATABASE f",
        "CREATE RETENTION POLICY p ON d DURATION 1h REPLICATION 1",
        "CREATE SUBSCRIPTION s ON d.p DESTINATIONS ALL 'udp://a:1'",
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
        "SELECT v FROM e..m",
        "SELECT v INTO e..n FROM m",
        "SET PASSWORD FOR admin = 'p'",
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
        "UNDROP 3",
        "UNDROP DATABASE d",
        "UNDROP RETENTION POLICY p ON d",
        "UNDROP SHARD 1",
    ],
    "": ["CREATE USER u WITH PASSWORD 'p' WITH ALL PRIVILEGES"],
}


def allowed(user: str | None, text: str) -> bool:
    (statement,) = parse(text)
    return not why_forbidden(STATE, user, statement, "d")


@pytest.mark.parametrize(("names", "text"), [(names, text) for names, texts in ALLOWED.items() for text in texts])
def test_privileges(names: str, text: str) -> None:
    assert " ".join(name for name in USERS if allowed(name, text)) == (names or "admin")
    # Until the first administrator exists, the only allowed statement is the one that creates an administrator.
    assert allowed(None, text) is (not names)


def test_every_kind_of_statement_is_covered() -> None:
    def kinds(of: type) -> set[type]:
        return {found for one in of.__subclasses__() for found in (kinds(one) or {one})}

    assert kinds(ast.Statement) == {type(parse(text)[0]) for texts in ALLOWED.values() for text in texts}


def test_users_may_set_their_password_and_see_their_grants() -> None:
    assert allowed("reader", "SET PASSWORD FOR reader = 'p'") and allowed("nobody", "SHOW GRANTS FOR nobody")
    assert not allowed("reader", "SET PASSWORD FOR writer = 'p'") and not allowed("reader", "SHOW GRANTS FOR writer")

"""Which databases a statement refers to, and what an older node receives of a restricted statement."""

from __future__ import annotations

import pytest

from dsdbd.cluster.membership.messages import QueryActivity
from dsdbd.coordinator.statements.visibility import for_older_node, may_see_continuous_query, may_see_query
from dsdbd.errors import RequestError
from dsdbd.influxql import parse
from dsdbd.influxql.privileges import referenced_databases
from dsdbd.meta.state import MetaState, Privilege, User


@pytest.mark.parametrize(
    "text",
    [
        "SELECT v FROM m, other..m",
        "SELECT v FROM other../^m/",
        "SELECT v FROM (SELECT v FROM (SELECT v FROM other.rp.m))",
        "SELECT v INTO other..m FROM m",
        "SELECT v INTO other..:MEASUREMENT FROM /m/",
        "EXPLAIN ANALYZE SELECT v FROM other..m",
        "SHOW DATABASES; SELECT v FROM other..m",
        "SHOW TAG VALUES ON other WITH KEY = host",
        "SHOW SERIES FROM other..m",
        "SHOW SERIES EXACT CARDINALITY ON other",
        "SHOW MEASUREMENTS ON other",
        "SHOW MEASUREMENTS WITH MEASUREMENT = other..m",
        "SHOW RETENTION POLICIES ON other",
        "CREATE CONTINUOUS QUERY c ON d BEGIN SELECT max(v) INTO other..m FROM m GROUP BY time(1h) END",
        "DROP CONTINUOUS QUERY c ON other",
    ],
)
def test_every_database_of_a_request_is_found(text: str) -> None:
    assert referenced_databases(parse(text), "d") == ("d", "other")


def test_a_request_with_an_administrative_statement_is_restricted() -> None:
    assert referenced_databases(parse("SELECT v FROM m; DROP DATABASE other"), "d") is None


@pytest.mark.parametrize(
    "end", ["", ";", " -- comment", " /* comment", " /* comment *", " WHERE a = 'b", " WHERE a =~ /b"]
)
def test_an_older_node_cannot_parse_a_restricted_statement(end: str) -> None:
    for text, databases in ((f"SELECT v FROM m{end}", None), (f"SELECT v FROM m{end}…", ("d", "other"))):
        query = QueryActivity(1, text, "d", "ann", "", 0.0, killed=False, databases=databases)
        with pytest.raises(RequestError):
            parse(for_older_node(query).text)


def test_an_older_node_receives_other_statements_unchanged() -> None:
    query = QueryActivity(1, "SELECT v FROM m", "d", "ann", "", 0.0, killed=False, databases=("d",))
    assert for_older_node(query) == query


@pytest.mark.parametrize(
    ("text", "databases", "readers"),
    [
        ("SELECT v FROM m", ("d",), ["reader"]),
        ("SELECT v FROM other..m", ("d", "other"), []),
        ("SHOW USERS", None, []),
        ("not InfluxQL", None, []),
    ],
)
def test_a_statement_is_visible_to_readers_of_all_its_databases(text, databases, readers) -> None:
    users = {
        "admin": User("admin", "", admin=True),
        "reader": User("reader", "", privileges={"d": Privilege.READ}),
        "writer": User("writer", "", privileges={"d": Privilege.WRITE}),
        "author": User("author", ""),
    }
    state, names = MetaState(users=users), [None, *users, "dropped"]
    query = QueryActivity(1, text, "d", "author", "", 0.0, killed=False, databases=databases)
    assert [one for one in names if may_see_query(state, one, query)] == [None, "admin", *readers, "author"]
    assert [one for one in names if may_see_continuous_query(state, one, text, "d")] == [None, "admin", *readers]

"""Statements that recreate the schema of a source server."""

from __future__ import annotations

import re

from dsdb_cli.importing.schema import Database, Policy, User, define_databases, define_queries_and_users
from dsdb_cli.importing.source import Definition
from dsdbd.influxql.parser.statements import parse

_HOUR_NS = 3_600_000_000_000
_HOME = Database(
    'my "home"',
    "week",
    (Policy("autogen"), Policy("week", 168 * _HOUR_NS, 24 * _HOUR_NS)),
    ("CREATE CONTINUOUS QUERY q ON home BEGIN SELECT mean(v) INTO w FROM m GROUP BY time(1h) END",),
)


def test_default_retention_policy_is_created_with_database() -> None:
    found = [definition.statement for definition in define_databases([_HOME, Database("empty")])]
    assert found == [
        'CREATE DATABASE "my \\"home\\"" WITH DURATION 604800s SHARD DURATION 86400s NAME "week"',
        'CREATE RETENTION POLICY "autogen" ON "my \\"home\\"" DURATION INF',
        'CREATE DATABASE "empty"',
    ]
    # The copier inserts the cluster's default replication factor.
    assert all(parse(statement.replace(" DURATION INF", " DURATION INF REPLICATION 3")) for statement in found)


def test_users_need_new_passwords() -> None:
    users = [User("ann", admin=True), User("bob", privileges={"home": "READ", "_internal": "ALL"})]
    items = list(define_queries_and_users([_HOME], users))
    statements = [one.statement for item in items if isinstance(item, Definition) for one in item.fallback or [item]]
    assert [re.sub("PASSWORD '.{32}'", "PASSWORD", statement) for statement in statements] == [
        *_HOME.continuous_queries,
        'CREATE USER "ann" WITH PASSWORD WITH ALL PRIVILEGES',
        'CREATE USER "bob" WITH PASSWORD',
        'GRANT READ ON "home" TO "bob"',
    ]
    assert all(parse(statement) for statement in statements)
    assert items[-1].text == (
        'Not copied: passwords. Set new passwords (for example, SET PASSWORD FOR "ann" = \'…\') for: "ann", "bob"'
    )
    assert list(define_queries_and_users([Database("d")], [])) == []

"""A user sees only those rows of the public system tables that concern the user or a readable database."""

import asyncio

import pytest

from dsdbd.errors import Forbidden
from dsdbd.meta.state import Shard
from dsdbd.sql.interface import SqlSession
from dsdbd.sql.system_tables import SystemTables
from tests.helpers.lone_node import lone_node, services_of, state_of

ADMIN = SqlSession(may_read=lambda _: True, user="root")
ANN = SqlSession(may_read=lambda name: name == "d", user="ann", is_admin=False)
STRANGER = SqlSession(may_read=lambda _: False, is_admin=False)


def tables(directory, name, prepare=lambda _: None, sessions=(ADMIN, ANN, STRANGER)):
    """Return the rows of a table for each session."""

    async def read():
        services = services_of(lone_node(directory, state_of(Shard(4, (1,)))))
        prepare(services)
        return [(await SystemTables(services).table(name, one)).to_pylist() for one in sessions]

    return asyncio.run(read())


def test_events_of_unreadable_databases_and_of_other_users_are_hidden(tmp_path):
    events = {
        "automatic": {"database": "d"},
        "own": {"database": "d", "user": "ann", "address": "a"},
        "automatic elsewhere": {"database": "secret"},
        "own elsewhere": {"database": "secret", "user": "ann", "address": "a"},
        "foreign": {"database": "d", "user": "ben", "address": "b"},
        "cluster": {"node": "n"},
    }

    def record(services):
        for at, (message, columns) in enumerate(events.items()):
            services.node.events.record("delete", message, time_ns=(9 - at) * 10**9, **columns)

    everything = SqlSession(may_read=lambda _: True, user="ben", is_admin=False)
    found = tables(tmp_path, "events", record, (ADMIN, ANN, STRANGER, everything))
    assert [[row["message"] for row in rows] for rows in found] == [
        list(events),
        ["automatic", "own"],
        [],
        ["automatic", "automatic elsewhere", "foreign"],
    ]
    own, cluster = found[0][1], found[0][-1]
    assert (own["time"].timestamp(), own["database"], own["user_name"], own["address"]) == (8, "d", "ann", "a")
    assert (own["node"], cluster["node"], cluster["database"], cluster["user_name"]) == (None, "n", None, None)


def test_shards_of_unreadable_databases_are_hidden(tmp_path):
    assert list(map(len, tables(tmp_path, "shards"))) == [1, 1, 0]


@pytest.mark.parametrize("name", ["nodes", "replicas", "backups", "settings", "disks"])
def test_tables_about_the_cluster_need_an_administrator(tmp_path, name):
    with pytest.raises(Forbidden):
        tables(tmp_path, name, sessions=[ANN])


def test_statements_of_other_users_and_on_unreadable_databases_are_hidden(tmp_path):
    calls = [("d", "ann"), ("", "ann"), ("secret", "ann"), ("d", "ben"), ("", None)]

    def record(services):
        for database, user in calls:
            services.query_stats.reject("influxql", "SHOW DATABASES", database, user)

    found = tables(tmp_path, "query_stats", record)
    assert [{(row["database"] or "", row["user_name"]) for row in rows} for rows in found] == [
        set(calls),
        set(calls[:2]),
        set(),
    ]

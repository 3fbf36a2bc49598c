"""The tables of the ``system`` schema, built from the cluster state."""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from dsdbd.errors import Forbidden
from dsdbd.meta.state import BackupRun, DataNode, IncomingCopy, MetaState, Shard, User
from dsdbd.replication.transfer.messages import SizesResponse
from dsdbd.replication.transfer.operations import StoredShards
from dsdbd.sql.interface import SqlSession
from dsdbd.sql.system_tables import SCHEMAS, SystemTables
from dsdbd.sql.system_tables.cluster import backup_rows, replica_rows, shard_rows
from tests.helpers.lone_node import UUID, lone_node, services_of, state_of

SECOND_NS = 10**9


def tables_of(directory: Path, state: MetaState, session: SqlSession, *names: str) -> list[list[dict[str, Any]]]:
    async def read() -> list[list[dict[str, Any]]]:
        services = services_of(lone_node(directory, state))
        found = [await SystemTables(services).table(name, session) for name in names]
        return [table.to_pylist() for table in found]

    return asyncio.run(read())


def test_every_system_table_can_be_built(tmp_path: Path) -> None:
    state = state_of(Shard(4, (1,)))
    tables = dict(zip(SCHEMAS, tables_of(tmp_path, state, SqlSession(may_read=lambda _: True), *SCHEMAS), strict=True))
    nodes, shards, settings = tables["nodes"], tables["shards"], tables["settings"]
    assert [(one["data_id"], one["roles"], one["state"]) for one in nodes] == [(1, ["data"], "up")]
    assert nodes[0]["started"] < datetime.now(UTC)
    assert [(one["shard_id"], one["database"], one["owners"]) for one in shards] == [(4, "d", [1])]
    (limit,) = (one for one in settings if (one["section"], one["name"]) == ("sql", "max-concurrent-queries"))
    assert (limit["value"], limit["default_value"], limit["origin"]) == ("4", "4", "")


def test_settings_table_hides_secrets(tmp_path: Path) -> None:
    async def shown() -> str:
        node = lone_node(tmp_path, state_of())
        node.config = replace(node.config, http=replace(node.config.http, shared_secret="hush"))
        table = await SystemTables(services_of(node)).table("settings", SqlSession(may_read=lambda _: True))
        return str(table.to_pylist())

    text = asyncio.run(shown())
    assert "shared-secret" in text
    assert "hush" not in text


def test_users_see_only_their_queries(tmp_path: Path) -> None:
    state = replace(state_of(), users={"ann": User("ann", "", admin=False, privileges={})})
    session = SqlSession(may_read=lambda _: False, user="ann", is_admin=False)

    async def seen() -> list[str]:
        services = services_of(lone_node(tmp_path, state))
        for user, text in (("ann", "SELECT 1"), ("bob", "SELECT 2")):
            services.queries.begin(lambda text=text: text, "d", 0, lambda _: None, user=user)
        table = await SystemTables(services).table("queries", session)
        return [row["query"] for row in table.to_pylist()]

    assert asyncio.run(seen()) == ["SELECT 1"]
    for name in SCHEMAS.keys() - {"queries", "shards", "query_stats", "storage", "tags", "events"}:
        with pytest.raises(Forbidden, match=name):
            tables_of(tmp_path, state, session, name)


def test_users_see_the_shards_of_databases_that_they_may_read(tmp_path: Path) -> None:
    state = state_of(Shard(4, (1, 9)))
    for may_read, owners in ((True, [["127.0.0.1:1"]]), (False, [])):
        session = SqlSession(may_read=lambda _, may=may_read: may, user="ann", is_admin=False)
        (shards,) = tables_of(tmp_path, state, session, "shards")
        assert [one["http_addrs"] for one in shards] == owners


def test_replica_rows_report_node_and_state() -> None:
    state = state_of(
        Shard(4, (1, 2), (IncomingCopy(3),)), data_nodes=(DataNode(2, "2" * 32, "b:1", "b:2"), DataNode(3, "", "", ""))
    )
    answers = {1: SizesResponse({4: 70}, 0), 3: SizesResponse({}, 0)}
    rows = replica_rows(state, StoredShards(answers, frozenset((2,))))
    assert [(one["data_id"], one["state"], one["bytes"]) for one in rows] == [
        (1, "stored", 70),
        (2, "down", None),
        (3, "copying", 0),
    ]


def test_shards_with_infinite_retention_do_not_expire() -> None:
    (row,) = shard_rows(state_of(Shard(4, (1,))))
    assert row["expiry_time"] is None


@pytest.mark.parametrize(
    ("ended_ns", "problem", "state"),
    [(0, "", "running"), (9 * SECOND_NS, "", "complete"), (9 * SECOND_NS, "disk full", "failed")],
)
def test_backup_table_reports_last_run(ended_ns: int, problem: str, state: str) -> None:
    run = BackupRun(UUID, "/backup", SECOND_NS, SECOND_NS, ended_ns, problem)
    (row,) = backup_rows(replace(state_of(), backup=run))
    assert (row["state"], row["tcp_addr"], row["problem"]) == (state, "127.0.0.1:2", problem or None)
    assert row["last_good"] is None
    assert list(backup_rows(state_of())) == []

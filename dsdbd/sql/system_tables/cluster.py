"""The system tables that show the current state of nodes, shards, queries, backups and settings.

Columns have the same names as the corresponding values in ``/cluster/status``, SHOW SHARDS and SHOW QUERIES.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec
import pyarrow as pa

from dsdbd.config import shown_settings
from dsdbd.coordinator.statements.visibility import may_see_query
from dsdbd.meta.state import lookups
from dsdbd.replication.transfer.operations import ShardOperations
from dsdbd.sql.system_tables.definition import FLAG, NS_PER_US, NUMBER, REAL, TEXT, TIME, Row, SystemTable

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from dsdbd.cluster.membership.messages import QueryActivity
    from dsdbd.coordinator.services import Services
    from dsdbd.meta.state import MetaState
    from dsdbd.replication.transfer.operations import StoredShards
    from dsdbd.sql.interface import SqlSession

_NODES = {
    "tcp_addr": TEXT,
    "http_addr": TEXT,
    "roles": pa.list_(TEXT),
    "meta_id": NUMBER,
    "data_id": NUMBER,
    "query_id": NUMBER,
    "zone": TEXT,
    "state": TEXT,
    "message": TEXT,
    "version": TEXT,
    "is_leader": FLAG,
    "votes": FLAG,
    "lag": NUMBER,
    "last_contact": TIME,
    "paused_until": TIME,
    "started": TIME,
    "clock_ahead_s": REAL,
    "encrypts": FLAG,
    "kept_bytes": NUMBER,
    "waiting_bytes": NUMBER,
    "points": REAL,
    "writes": REAL,
    "queries": REAL,
    "running": NUMBER,
    "processor": REAL,
    "processors": NUMBER,
    "memory_bytes": NUMBER,
    "memory_total_bytes": NUMBER,
    "disk_free_bytes": NUMBER,
    "disk_total_bytes": NUMBER,
}
_QUERIES = {
    "qid": NUMBER,
    "tcp_addr": TEXT,
    "query": TEXT,
    "database": TEXT,
    "user_name": TEXT,
    "address": TEXT,
    "started": TIME,
    "duration_s": REAL,
    "status": TEXT,
}
_SHARDS = {
    "shard_id": NUMBER,
    "database": TEXT,
    "retention_policy": TEXT,
    "shard_group": NUMBER,
    "start_time": TIME,
    "end_time": TIME,
    "expiry_time": TIME,
    "owners": pa.list_(NUMBER),
    "http_addrs": pa.list_(TEXT),
    "partition_tag": TEXT,
    "spread_values": pa.list_(TEXT),
}
_REPLICAS = {
    "shard_id": NUMBER,
    "database": TEXT,
    "retention_policy": TEXT,
    "data_id": NUMBER,
    "tcp_addr": TEXT,
    "state": TEXT,
    "bytes": NUMBER,
}
_BACKUPS = {
    "destination": TEXT,
    "tcp_addr": TEXT,
    "state": TEXT,
    "problem": TEXT,
    "started": TIME,
    "ended": TIME,
    "last_good": TIME,
    "last_read_back": TIME,
}
_SETTINGS = {
    "section": TEXT,
    "name": TEXT,
    "value": TEXT,
    "default_value": TEXT,
    "origin": TEXT,
    "needs_restart": FLAG,
    "help": TEXT,
}


async def _nodes(services: Services, _: SqlSession) -> Iterable[Row]:
    now_ns = services.node.clock.now_ns()
    return node_rows(await services.status.whole(with_activity=True), now_ns)


async def _shards(services: Services, session: SqlSession) -> Iterable[Row]:
    return (
        row
        for row in shard_rows(services.node.metadata.state)
        if session.may_scan(row["database"], row["retention_policy"])
    )


async def _replicas(services: Services, _: SqlSession) -> Iterable[Row]:
    operations = ShardOperations(services.node, services.detector, services.membership)
    return replica_rows(services.node.metadata.state, await operations.stored_shards())


async def _queries(services: Services, session: SqlSession) -> Iterable[Row]:
    state, now_ns = services.node.metadata.state, services.node.clock.now_ns()
    status = await services.status.whole(with_activity=True)
    return query_rows(status, now_ns, lambda query: _may_see(state, session, query))


async def _backups(services: Services, _: SqlSession) -> Iterable[Row]:
    return backup_rows(services.node.metadata.state)


async def _settings(services: Services, _: SqlSession) -> Iterable[Row]:
    return map(msgspec.structs.asdict, shown_settings(services.node.config))


TABLES = {
    "nodes": SystemTable(_NODES, _nodes),
    "shards": SystemTable(_SHARDS, _shards, is_public=True),
    "replicas": SystemTable(_REPLICAS, _replicas),
    "queries": SystemTable(_QUERIES, _queries, is_public=True),
    "backups": SystemTable(_BACKUPS, _backups),
    "settings": SystemTable(_SETTINGS, _settings),
}


def _may_see(state: MetaState, session: SqlSession, query: QueryActivity) -> bool:
    # A session has no user if it was opened before authentication was enabled.
    return session.is_admin or (session.user is not None and may_see_query(state, session.user, query))


def node_rows(status: Row, now_ns: int) -> Iterator[Row]:
    """Yield the rows of ``system.nodes``, given the ``/cluster/status`` document."""
    for node in status["nodes"]:
        now = {} if node["activity"] is None else msgspec.structs.asdict(node["activity"])
        contact_s, paused_s = node["last_contact_s"], node["paused_s"]
        yield {
            **now,
            **node,
            "http_addr": node["http_addr"] or node["meta_http_addr"],
            "last_contact": None if contact_s is None and node["state"] != "up" else _ago(now_ns, contact_s or 0),
            "paused_until": _ago(now_ns, -paused_s) if paused_s else None,
            "started": _ago(now_ns, now["uptime_s"]) if now else None,
        }


def query_rows(status: Row, now_ns: int, is_visible: Callable[[QueryActivity], bool]) -> Iterator[Row]:
    """Yield the rows of ``system.queries``, given the ``/cluster/status`` document.

    An unreachable node is reported as a single row with the status ``unknown``.
    """
    for node in status["nodes"]:
        if node["activity"] is None:
            yield {"tcp_addr": node["tcp_addr"], "query": None, "status": f"unknown: {node['message']}"}
            continue
        for query in filter(is_visible, node["activity"].oldest_queries):
            yield {
                "qid": query.qid,
                "tcp_addr": node["tcp_addr"],
                "query": query.text,
                "database": query.database,
                "user_name": query.user or None,
                "address": query.address,
                "started": _ago(now_ns, query.duration_s),
                "duration_s": query.duration_s,
                "status": "killed" if query.killed else "running",
            }


def shard_rows(state: MetaState) -> Iterator[Row]:
    """Yield the rows of ``system.shards``. The column ``http_addrs`` lists the HTTP addresses of the owners."""
    addresses = {data.id: data.http_addr for data in state.data_nodes}
    for database, policy, group, shard in lookups.all_shards(state):
        yield {
            "shard_id": shard.id,
            "database": database.name,
            "retention_policy": policy.name,
            "shard_group": group.id,
            "start_time": group.start_ns // NS_PER_US,
            "end_time": group.end_ns // NS_PER_US,
            "expiry_time": (group.end_ns + policy.duration_ns) // NS_PER_US if policy.duration_ns else None,
            "owners": shard.owners,
            "http_addrs": [addresses[owner] for owner in shard.owners if owner in addresses],
            "partition_tag": None if group.partition is None else group.partition.tag,
            "spread_values": () if group.partition is None else group.partition.spread,
        }


def replica_rows(state: MetaState, stored: StoredShards) -> Iterator[Row]:
    """Yield the rows of ``system.replicas``. ``stored`` holds the shards that the data nodes report."""
    addresses = {data.id: data.tcp_addr for data in state.data_nodes}
    for database, policy, _, shard in lookups.all_shards(state):
        for data_id in (*shard.owners, *(copy.node for copy in shard.incoming)):
            report = stored.by_node.get(data_id)
            replica_state = "stored" if data_id in shard.owners else "copying"
            yield {
                "shard_id": shard.id,
                "database": database.name,
                "retention_policy": policy.name,
                "data_id": data_id,
                "tcp_addr": addresses.get(data_id),
                "state": "down" if report is None else replica_state,
                "bytes": None if report is None else report.sizes.get(shard.id, 0),
            }


def backup_rows(state: MetaState) -> Iterator[Row]:
    """Yield the row of ``system.backups``, which describes the most recent automatic backup, if any."""
    if (run := state.backup) is not None:
        yield {
            "destination": run.destination,
            "tcp_addr": next((node.tcp_addr for node in state.nodes if node.uuid == run.node), None),
            "state": "running" if not run.ended_ns else "failed" if run.problem else "complete",
            "problem": run.problem or None,
            "started": run.begun_ns // NS_PER_US,
            "ended": run.ended_ns // NS_PER_US or None,
            "last_good": run.good_ns // NS_PER_US or None,
            "last_read_back": run.read_ns // NS_PER_US or None,
        }


def _ago(now_ns: int, age_s: float) -> int:
    """Return the timestamp ``age_s`` seconds before ``now_ns``, in microseconds since 1970."""
    return now_ns // NS_PER_US - round(age_s * 1e6)

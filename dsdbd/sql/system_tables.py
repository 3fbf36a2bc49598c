"""The tables of the ``system`` schema, which show the state of the cluster to operators.

Columns have the same names as the corresponding values in ``/cluster/status``, SHOW SHARDS and SHOW QUERIES.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import msgspec
import pyarrow as pa

from dsdbd.config import shown_settings
from dsdbd.coordinator.statements.visibility import may_see_query
from dsdbd.errors import Forbidden
from dsdbd.meta.state import lookups
from dsdbd.replication.transfer.operations import ShardOperations

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping

    from dsdbd.cluster.membership.messages import QueryActivity
    from dsdbd.coordinator.services import Services
    from dsdbd.meta.state import MetaState
    from dsdbd.replication.transfer.operations import StoredShards
    from dsdbd.sql.interface import SqlSession

    Row = dict[str, Any]

_NS_PER_US = 1_000
_TIME, _TEXT, _NUMBER, _REAL, _FLAG = pa.timestamp("us", "UTC"), pa.string(), pa.int64(), pa.float64(), pa.bool_()
_NODES = {
    "tcp_addr": _TEXT,
    "http_addr": _TEXT,
    "roles": pa.list_(_TEXT),
    "meta_id": _NUMBER,
    "data_id": _NUMBER,
    "query_id": _NUMBER,
    "zone": _TEXT,
    "state": _TEXT,
    "message": _TEXT,
    "version": _TEXT,
    "is_leader": _FLAG,
    "votes": _FLAG,
    "lag": _NUMBER,
    "last_contact": _TIME,
    "paused_until": _TIME,
    "started": _TIME,
    "clock_ahead_s": _REAL,
    "encrypts": _FLAG,
    "kept_bytes": _NUMBER,
    "waiting_bytes": _NUMBER,
    "points": _REAL,
    "writes": _REAL,
    "queries": _REAL,
    "running": _NUMBER,
    "processor": _REAL,
    "processors": _NUMBER,
    "memory_bytes": _NUMBER,
    "memory_total_bytes": _NUMBER,
    "disk_free_bytes": _NUMBER,
    "disk_total_bytes": _NUMBER,
}
_QUERIES = {
    "qid": _NUMBER,
    "tcp_addr": _TEXT,
    "query": _TEXT,
    "database": _TEXT,
    "user_name": _TEXT,
    "address": _TEXT,
    "started": _TIME,
    "duration_s": _REAL,
    "status": _TEXT,
}
_SHARDS = {
    "shard_id": _NUMBER,
    "database": _TEXT,
    "retention_policy": _TEXT,
    "shard_group": _NUMBER,
    "start_time": _TIME,
    "end_time": _TIME,
    "expiry_time": _TIME,
    "owners": pa.list_(_NUMBER),
    "http_addrs": pa.list_(_TEXT),
    "partition_tag": _TEXT,
    "spread_values": pa.list_(_TEXT),
}
_REPLICAS = {
    "shard_id": _NUMBER,
    "database": _TEXT,
    "retention_policy": _TEXT,
    "data_id": _NUMBER,
    "tcp_addr": _TEXT,
    "state": _TEXT,
    "bytes": _NUMBER,
}
_BACKUPS = {
    "destination": _TEXT,
    "tcp_addr": _TEXT,
    "state": _TEXT,
    "problem": _TEXT,
    "started": _TIME,
    "ended": _TIME,
    "last_good": _TIME,
    "last_read_back": _TIME,
}
_SETTINGS = {
    "section": _TEXT,
    "name": _TEXT,
    "value": _TEXT,
    "default_value": _TEXT,
    "origin": _TEXT,
    "needs_restart": _FLAG,
    "help": _TEXT,
}
SCHEMAS: Mapping[str, Any] = {
    name: pa.schema(list(columns.items()))
    for name, columns in {
        "nodes": _NODES,
        "shards": _SHARDS,
        "replicas": _REPLICAS,
        "queries": _QUERIES,
        "backups": _BACKUPS,
        "settings": _SETTINGS,
    }.items()
}
"""The Arrow schema of each system table, by name."""


class SystemTables:
    """Builds system tables on demand, when a statement references them."""

    def __init__(self, services: Services) -> None:
        self._node = services.node
        self._status = services.status
        self._operations = ShardOperations(services.node, services.detector, services.membership)

    async def table(self, name: str, session: SqlSession) -> Any:
        """Return the current contents of a system table, querying other nodes if necessary. Raises Forbidden."""
        if not may_read(name, session):
            raise Forbidden(f"system.{name} requires administrator privileges")
        return pa.Table.from_pylist(list(await self._rows(name, session)), SCHEMAS[name])

    async def _rows(self, name: str, session: SqlSession) -> Iterable[Row]:
        state, now_ns = self._node.metadata.state, self._node.clock.now_ns()
        match name:
            case "nodes":
                return node_rows(await self._status.whole(with_activity=True), now_ns)
            case "queries":
                status = await self._status.whole(with_activity=True)
                return query_rows(status, now_ns, lambda query: _may_see(state, session, query))
            case "shards":
                return (row for row in shard_rows(state) if session.may_read(row["database"]))
            case "replicas":
                return replica_rows(state, await self._operations.stored_shards())
            case "backups":
                return backup_rows(state)
            case _:
                return map(msgspec.structs.asdict, shown_settings(self._node.config))


def may_read(name: str, session: SqlSession) -> bool:
    """Return True if the user may read a system table. Non-admins can read only ``queries`` and ``shards``."""
    return session.is_admin or name in ("queries", "shards")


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
            "start_time": group.start_ns // _NS_PER_US,
            "end_time": group.end_ns // _NS_PER_US,
            "expiry_time": (group.end_ns + policy.duration_ns) // _NS_PER_US if policy.duration_ns else None,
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
            "started": run.begun_ns // _NS_PER_US,
            "ended": run.ended_ns // _NS_PER_US or None,
            "last_good": run.good_ns // _NS_PER_US or None,
            "last_read_back": run.read_ns // _NS_PER_US or None,
        }


def _ago(now_ns: int, age_s: float) -> int:
    """Return the timestamp ``age_s`` seconds before ``now_ns``, in microseconds since 1970."""
    return now_ns // _NS_PER_US - round(age_s * 1e6)

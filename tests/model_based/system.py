"""The system under test: one or three real daemons, their clients, and a trace of what was sent to them."""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import socket
import urllib.parse
from dataclasses import dataclass, field
from datetime import datetime
from functools import cached_property
from typing import TYPE_CHECKING, Any, BinaryIO

from tests.live.daemons import Cluster, Daemon, free_port, wait_until
from tests.live.preloaded import module_starter, sql_worker_control
from tests.live.voter_metadata import metadata_of
from tests.model_based.reference import START, WEEK, Layout

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence
    from pathlib import Path

    from dsdbd.meta.state import MetaState
    from tests.live.preloaded import ForkedProcess

DATABASE = "d"
TIMEOUT_S = 120.0
_TRACED_LINES = 12


class Difference(AssertionError):
    """The system did not behave as the reference predicts."""


@dataclass
class Node(Daemon):
    """A daemon that runs ``tests.model_based.daemon``."""

    starter: Callable[[Sequence[str], BinaryIO], ForkedProcess] | None = None
    maintenance_port: int = field(default_factory=free_port)
    repeated: dict[str, bytes] = field(default_factory=dict)
    """The last response to each query that has been repeated since the last restart, maintenance or shard move."""

    def __str__(self) -> str:
        return self.root.name

    def start(self, *, wait: bool = True) -> Node:
        arguments = [str(self.maintenance_port), "-config", str(self.write_config())]
        if self.join:
            arguments += ["-join", ",".join(self.join)]
        with self.log_path.open("ab") as log:
            self.process = self.starter(arguments, log)
        if wait:
            self.wait_ready()
        return self

    def send(self, method: str, path: str, body: bytes | None = None, **params: str) -> tuple[int, bytes]:
        """Send a request without urllib's headers, so that it takes the daemon's fast path as real clients do."""
        self._connection.request(method, f"{path}?{urllib.parse.urlencode({'db': DATABASE, **params})}", body)
        response = self._connection.getresponse()
        return response.status, response.read()

    def disconnect(self) -> None:
        """Close the connection; the next request opens a new one."""
        self._connection.close()

    def kill(self) -> None:
        self.disconnect()
        super().kill()

    @cached_property
    def _connection(self) -> http.client.HTTPConnection:
        return http.client.HTTPConnection(self.address, timeout=TIMEOUT_S)


class System:
    """Changes the state of the daemons, and records every change in ``trace``."""

    def __init__(self, cluster: Cluster, trace: list[str]) -> None:
        self._cluster = cluster
        self.nodes: list[Node] = cluster.daemons
        self.trace = trace

    def execute(self, node: Node, statement: str, *, rejected: bool = False) -> None:
        self.trace.append(f"  {node}: {statement}" + (" (must be rejected)" if rejected else ""))
        status, body = node.send("POST", "/query", q=statement)
        document = json.loads(body)
        error = document.get("error") or document["results"][0].get("error")
        if bool(error) != rejected or status >= 500 or "internal error" in (error or ""):
            raise Difference(f"{statement}\nreturned {status} {body.decode()}")

    def write(self, node: Node, policy: str, lines: Sequence[str], *, conflict: bool) -> None:
        self.trace.append(f"  {node}: write to {policy}" + (" (with a type conflict)" if conflict else ""))
        self.trace += [f"    {line[:200]}" for line in lines[:_TRACED_LINES]]
        if len(lines) > _TRACED_LINES:
            self.trace.append(f"    ... {len(lines)} lines in total")
        body = "\n".join(lines).encode()
        status, response = node.send("POST", "/write", body, rp=policy, precision="s", consistency="all")
        if (status, b"field type conflict" in response) != ((400, True) if conflict else (204, False)):
            raise Difference(f"the write returned {status} {response.decode()}")

    def maintain(self, node: Node, command: str) -> None:
        """Run ``flush``, ``merge``, ``full merge``, ``purge`` or ``expire`` on every shard of a node."""
        self.trace.append(f"  {node}: {command}")
        self._forget_repetitions()
        with socket.create_connection((node.host, node.maintenance_port), TIMEOUT_S) as connection:
            connection.sendall(f"{command}\n".encode())
            with connection.makefile() as stream:
                response = stream.read()
        if response != "ok":
            raise Difference(f"{command} failed:\n{response}")

    def restart(self, nodes: Sequence[Node], *, kill: bool) -> None:
        self._forget_repetitions()
        for node in nodes:
            self.trace.append(f"  {node}: {'kill -9' if kill else 'stop'} and start")
            node.disconnect()
            if kill:
                node.kill()
            elif code := node.stop(TIMEOUT_S):
                raise Difference(f"{node} exited with status {code}")
        for node in nodes:
            node.start(wait=False)
        self.wait_available()

    def _forget_repetitions(self) -> None:
        for node in self.nodes:
            node.repeated.clear()

    def wait_available(self) -> None:
        """Wait until every node is ready, has a leader and considers its peers up."""

        def sees_peers(node: Node) -> bool:
            status = node.status()
            return status["leader"] is not None and [row["state"] for row in status["nodes"]] == ["up"] * len(
                self.nodes
            )

        for node in self.nodes:
            node.wait_ready()
        wait_until(lambda: all(map(sees_peers, self.nodes)), "all nodes are up", TIMEOUT_S)

    def move_shards(self, node: Node) -> None:
        """Move all replicas off a node, then move its share of the cluster's replicas back to it."""
        self.trace.append(f"  {node}: drain, cancel and rebalance")
        self._forget_repetitions()
        data_id = next(row["data_id"] for row in node.status()["nodes"] if row["tcp_addr"] == node.address)
        for operation in ({"op": "drain", "node": data_id}, {"op": "cancel", "node": data_id}, {"op": "rebalance"}):
            wait_until(lambda body=operation: self._apply(node, body), f"{operation} is done", TIMEOUT_S, 0.1)

    @staticmethod
    def _apply(node: Node, operation: Mapping[str, Any]) -> bool:
        status, body = node.send("POST", "/cluster/apply", json.dumps(operation).encode())
        if status != 200:
            raise Difference(f"{operation} returned {status} {body.decode()}")
        return json.loads(body)["done"]

    def layouts(self, node: Node, database: str = DATABASE) -> dict[tuple[str, int], Layout]:
        """Return the layout of each shard group, by retention policy and week."""
        shard_ids: dict[tuple[str, int], list[int]] = {}
        for shard_id, owner, policy, _, start, *_ in node.rows("SHOW SHARDS"):
            if owner == database:
                week = (int(datetime.fromisoformat(start).timestamp()) - START) // WEEK
                shard_ids.setdefault((policy, week), []).append(shard_id)
        _, body = node.send("POST", "/sql", b"SELECT shard_id, partition_tag, spread_values FROM system.shards")
        partitions = {shard_id: partition for shard_id, *partition in json.loads(body)["rows"]}
        salts = {
            group.shards[0].id: group.partition.salt
            for policy in self._metadata(node).databases[database].policies.values()
            for group in policy.shard_groups
            if group.partition
        }
        return {group: Layout(ids, *partitions[ids[0]], salts.get(ids[0], 0)) for group, ids in shard_ids.items()}

    def _metadata(self, node: Node) -> MetaState:
        return metadata_of(node)

    def dropped_ids(self, node: Node) -> set[int]:
        return {row[0] for row in node.rows("SHOW DROPPED")}


@contextlib.contextmanager
def running_system(
    root: Path, nodes: int, thresholds: Mapping[str, Mapping[str, int]], seed: int, trace: list[str]
) -> Iterator[System]:
    environ = {key: value for key, value in os.environ.items() if not key.startswith(("DSDB_", "INFLUXDB_"))}
    environ |= {"MODEL_THRESHOLDS": json.dumps(thresholds), "PYTHONHASHSEED": str(seed % 2**32)}
    with (
        module_starter("tests.model_based.daemon", environ, sql_worker_control().fileno()) as starter,
        contextlib.closing(Cluster(root)) as cluster,
    ):
        for number in range(1, nodes + 1):
            node = Node(
                root / f"node{number}",
                join=[first.meta_address for first in cluster.daemons[:1]],
                settings={"data": ["query-log-enabled = false"], "http": ["log-enabled = false"]},
                monitored=False,
                starter=starter,
            )
            cluster.daemons.append(node)
            node.start(wait=number == 1)
        system = System(cluster, trace)
        system.wait_available()
        cluster.wait_servers(nodes, TIMEOUT_S)
        yield system

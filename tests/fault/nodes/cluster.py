"""The cluster under test, and the sampler of its processes."""

from __future__ import annotations

import json
import threading
import time
from collections.abc import Iterable, Mapping
from pathlib import Path

from tests.fault.machine import slow_syncs
from tests.fault.machine.clock import Clock, build
from tests.fault.machine.disk import Disk
from tests.fault.machine.netns import Network
from tests.fault.nodes.digests import differing
from tests.fault.nodes.files import Content, read_content
from tests.fault.nodes.members import data_ids, moves
from tests.fault.nodes.node import READY_TIMEOUT_S, FaultNode
from tests.fault.workload.history import OK, History
from tests.helpers.control_group import ControlGroup

DIFFERENT = "have different digests"
COUNTERS = {
    "write": ("req", "pointReq", "pointReqLocal", "pointReqRemote", "writeOk", "writeError", "writeTimeout"),
    "handoff": ("kept", "delivered", "refused", "dropped", "expired"),
    "storage": ("writes", "flushes", "merges"),
    "queryExecutor": ("queriesExecuted", "queriesFinished"),
    "balancing": ("movesStarted", "groupsEnded"),
    "raft": ("appliedIndex", "commitIndex", "term"),
}
"""Counters that the sampler records, by table of SHOW STATS."""


class FaultCluster:
    """Nodes 1 to n in one network. All nodes run the broken build ``broken``, and new daemons get ``environ``."""

    def __init__(self, work: Path, disk_bytes: int, broken: str = "", environ: Mapping[str, str] | None = None) -> None:
        self.work = work
        self.network = Network()
        self.nodes: list[FaultNode] = []
        self._disk_bytes = disk_bytes
        self._broken = broken
        self._environ = environ or {}
        self._library = build(work, slow_syncs.SOURCE)
        self._limit_bytes = 0
        self._groups: dict[int, ControlGroup] = {}
        self._reported_kills: dict[int, int] = {}

    def limit_memory(self, limit_bytes: int) -> bool:
        """Limit the memory of each node that is added from now on, and return whether the kernel enforces the limit.

        If no cgroup can be created, the nodes receive the limit as ``[data] max-memory``.
        """
        try:
            ControlGroup(limit_bytes).close()
        except OSError:
            self._environ = {**self._environ, "DSDB_DATA_MAX_MEMORY": str(limit_bytes)}
            return False
        self._limit_bytes = limit_bytes
        return True

    def record_oom_kills(self, history: History) -> None:
        """Record the processes that the kernel has killed since the last call, including SQL workers."""
        for number, group in self._groups.items():
            kills = group.oom_kills()
            if fresh := kills - self._reported_kills.get(number, 0):
                history.add("oom", node=number, kills=fresh)
            self._reported_kills[number] = kills

    def remove_control_groups(self) -> None:
        """Remove the cgroups, which would outlive the sandbox."""
        while self._groups:
            self._groups.popitem()[1].close()

    @property
    def can_preload(self) -> bool:
        """Whether the library for wrong clocks and slow disks could be compiled."""
        return self._library is not None

    def grow(self, count: int) -> None:
        """Add ``count`` nodes and wait until all nodes know all members."""
        if not self.nodes:
            self.network.open()
        fresh = [self._add() for _ in range(count)]
        for node in fresh:
            member = next((one for one in self.nodes if one is not node and one.secret.exists()), None)
            node.take_secret(b"a secret for tests of faults only\n" if member is None else member.secret.read_bytes())
            node.start(join=[one.host for one in self.nodes if one.number < node.number and one.alive][:3])
            if not node.wait_ready(READY_TIMEOUT_S):
                raise RuntimeError(f"node {node.number} does not start:\n{node.log_tail(4000)}")
        deadline_s = time.monotonic() + READY_TIMEOUT_S
        while not all(self._knows_members(node) for node in self.nodes if node.alive and not node.paused):
            if time.monotonic() > deadline_s:
                raise RuntimeError("not every node knows all members")
            time.sleep(0.1)

    def _knows_members(self, node: FaultNode) -> bool:
        try:
            return len(data_ids(self.nodes, node)) == len(self.nodes)
        except (OSError, KeyError, ValueError):
            return False

    def _add(self) -> FaultNode:
        number = self.network.add()
        root = self.work / f"node{number}"
        root.mkdir()
        disk = Disk(root / "disk", self.work / "images", self._disk_bytes)
        disk.make()
        clock = Clock(root / "clock", self._library)
        node = FaultNode(number, root, self.network, disk, clock, broken=self._broken, environ={**self._environ})
        if self._limit_bytes:
            node.control_group = self._groups[number] = ControlGroup(self._limit_bytes)
        self.nodes.append(node)
        return node

    def any(self) -> FaultNode:
        """Return the first running node."""
        return next(node for node in self.nodes if node.alive and not node.paused)

    def execute(self, statement: str, timeout_s: float = READY_TIMEOUT_S) -> None:
        """Run a statement, retrying after errors for up to ``timeout_s``."""
        deadline_s = time.monotonic() + timeout_s
        while True:
            try:
                self.any().query(statement, consistency="linearizable")
                return
            except OSError:
                if time.monotonic() > deadline_s:
                    raise
                time.sleep(0.2)

    def owners(self, database: str) -> dict[int, list[int]]:
        """Return the numbers of the nodes that own each shard of a database."""
        node = self.any()
        ids = {number: name for name, number in data_ids(self.nodes, node).items()}
        found = {}
        for series in node.query("SHOW SHARDS")[0]["series"]:
            for row in series.get("values", []):
                values = dict(zip(series["columns"], row, strict=True))
                if values["database"] == database:
                    found[values["id"]] = [ids[int(one)] for one in values["owners"].split(",") if int(one) in ids]
        return found

    def databases(self) -> dict[int, list[str]]:
        """Return the database names that each node lists."""
        found = {}
        for node in self.nodes:
            series = node.query("SHOW DATABASES", consistency="linearizable")[0]["series"][0]
            found[node.number] = [row[0] for row in series["values"]]
        return found

    def settle(self, database: str, until_s: float) -> str:
        """Wait until replicas are equal and nodes are healthy. Return the problem left at ``until_s``, or ""."""
        while True:
            why = self._unsettled(database)
            if not why or time.monotonic() > until_s:
                return why
            time.sleep(0.2)

    def _unsettled(self, database: str) -> str:
        try:
            shards = differing(self.nodes, self.owners(database))
            under_way = moves(self.nodes[0])
        except (OSError, KeyError, ValueError) as error:
            return f"a node does not answer with its digests: {error}"
        if shards:
            return f"the replicas of shards {shards} {DIFFERENT}"
        if under_way:
            return f"{len(under_way)} shard transfers still run"
        unhealthy = [f"node {node.number}: {node.health()}" for node in self.nodes if node.health()[0] != "pass"]
        return "; ".join(unhealthy)

    def last_operations(self, history: History, database: str, base_ns: int) -> int:
        """Run one operation of each kind on every node, after the last heal; returns the number of kinds."""
        steps = ("write", "read", "create", "show", "delete")
        for node in self.nodes:
            for step in steps:
                why = ""
                try:
                    self._last_operation(node, step, database, base_ns)
                except OSError as error:
                    why = str(error)
                history.add("last", node=node.number, op=step, outcome="unknown" if why else OK, why=why)
        return len(steps)

    @staticmethod
    def _last_operation(node: FaultNode, step: str, database: str, base_ns: int) -> None:
        match step:
            case "write":
                line = f"last,node=n{node.number} value=1i {base_ns}".encode()
                status, body = node.request("POST", "/write", line, db=database, consistency="all")
                if status != 204:
                    raise OSError(f"{status}: {body[:300]!r}")
            case "read":
                node.query("SELECT count(value) FROM last", db=database)
            case "create":
                node.query(f"CREATE DATABASE {database}l{node.number}")
            case "show":
                node.query("SHOW DATABASES", consistency="linearizable")
            case "delete":
                node.query(f"DELETE FROM last WHERE node = 'n{node.number}'", db=database)

    def contents(self, database: str) -> dict[int, Content]:
        """Return the stored points of each node. All nodes must be stopped."""
        return {node.number: read_content(node.disk.mount_point / "data", database) for node in self.nodes}

    def stop(self, history: History) -> None:
        """Stop all nodes by SIGTERM, which flushes all points to files."""
        stopping = [threading.Thread(target=self._stop_one, args=(node, history)) for node in self.nodes]
        for thread in stopping:
            thread.start()
        for thread in stopping:
            thread.join()

    @staticmethod
    def _stop_one(node: FaultNode, history: History) -> None:
        code = node.stop()
        if code != 0:
            history.add("exit", node=node.number, code=code, log=node.log_tail())

    def start(self, numbers: Iterable[int] | None = None) -> None:
        """Start stopped nodes and wait until they are ready."""
        chosen = [node for node in self.nodes if numbers is None or node.number in numbers]
        for node in chosen:
            node.start()
        for node in chosen:
            if not node.wait_ready(READY_TIMEOUT_S):
                raise RuntimeError(f"node {node.number} does not start:\n{node.log_tail(4000)}")


class Sampler:
    """Records memory, open files and counters of every process once a second."""

    def __init__(self, cluster: FaultCluster, history: History) -> None:
        self._cluster = cluster
        self._history = history
        self._ending = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def start(self) -> None:
        """Start sampling."""
        self._thread.start()

    def stop(self) -> None:
        """Stop sampling."""
        self._ending.set()
        self._thread.join()

    def _run(self) -> None:
        while not self._ending.wait(1.0):
            for node in tuple(self._cluster.nodes):
                pid = node.pid
                memory, files = node.usage()
                counters: dict[str, float] = {}
                if node.alive and not node.paused:
                    try:
                        _, body = node.request("GET", "/debug/vars", timeout_s=1.0)
                        found = json.loads(body)
                        counters = {
                            f"{group}.{name}": found[group]["values"][name]
                            for group, names in COUNTERS.items()
                            if group in found
                            for name in names
                            if name in found[group]["values"]
                        }
                    except (OSError, ValueError):
                        counters = {}
                if pid == node.pid:
                    self._history.add(
                        "sample", node=node.number, pid=pid, memory=memory, files=files, counters=counters
                    )

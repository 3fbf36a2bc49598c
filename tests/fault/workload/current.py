"""A client that writes around the current time, where balancing ends shard groups early."""

from __future__ import annotations

import contextlib
import http.client
import random
import threading
import time

from tests.fault.checks.verdict import Verdict
from tests.fault.nodes.cluster import FaultCluster
from tests.fault.nodes.node import READY_TIMEOUT_S, FaultNode
from tests.live.daemons import wait_until

_SERIES = 20
_PAUSE_S = 0.2
_AHEAD_NS = (4 * 10**9, 600 * 10**9)
_RECENT_NS = 30 * 10**9
_MAX_PROBLEMS = 5
_FAILURES = (OSError, http.client.HTTPException)


class CurrentWrites:
    """Writes at ``quorum``, and checks that quorum reads return each acknowledged point exactly once."""

    def __init__(self, cluster: FaultCluster, database: str, seed: int, replicas: int) -> None:
        self._cluster, self._database, self._replicas = cluster, database, replicas
        self._chance = random.Random(seed)
        self._acknowledged: list[int] = []
        self._reads = 0
        self._problems: list[str] = []
        self._ending = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def start(self) -> None:
        """Create the database, start writing, and wait for the first acknowledgement."""
        self._cluster.execute(f"CREATE DATABASE {self._database} WITH REPLICATION {self._replicas}")
        self._thread.start()
        wait_until(lambda: self._acknowledged, "a current write is acknowledged", READY_TIMEOUT_S)

    def stop(self) -> None:
        """Stop writing."""
        self._ending.set()
        if self._thread.is_alive():
            self._thread.join()

    def finish(self) -> Verdict:
        """Read all points through every node of the healed cluster."""
        for node in self._cluster.nodes:
            try:
                self._read(node, 0, timeout_s=60)
            except _FAILURES as error:
                self._problems.append(f"the final read on node {node.number} failed: {error}")
        figures = {"acknowledged": len(self._acknowledged), "reads": self._reads}
        return Verdict("current", self._problems[:_MAX_PROBLEMS], figures)

    def _run(self) -> None:
        while not self._ending.wait(_PAUSE_S):
            node = self._chance.choice(tuple(self._cluster.nodes))
            with contextlib.suppress(*_FAILURES):
                if self._chance.random() < 0.2:
                    self._read(node, time.time_ns() - self._chance.randrange(_RECENT_NS), timeout_s=3)
                else:
                    self._write(node)

    def _write(self, node: FaultNode) -> None:
        ahead_ns = self._chance.randrange(self._chance.choice(_AHEAD_NS))
        first_ns = time.time_ns() + (ahead_ns if self._chance.random() < 0.2 else 0)
        times = range(first_ns, first_ns + _SERIES)
        body = "\n".join(f"m,s=s{time_ns % _SERIES} v=1i {time_ns}" for time_ns in times).encode()
        if node.request("POST", "/write", body, timeout_s=3, db=self._database, consistency="quorum")[0] == 204:
            self._acknowledged += times

    def _read(self, node: FaultNode, since_ns: int, timeout_s: float) -> None:
        statement = f"SELECT v FROM m WHERE time >= {since_ns} AND time < {time.time_ns() + 2 * max(_AHEAD_NS)}"
        (result,) = node.query(statement, timeout_s=timeout_s, db=self._database, consistency="quorum", epoch="ns")
        found = [row[0] for series in result.get("series", []) for row in series["values"]]
        missing = {one for one in self._acknowledged if one >= since_ns}.difference(found)
        repeated = len(found) - len(set(found))
        self._reads += 1
        if missing or repeated:
            self._problems.append(
                f"a read on node {node.number} at {time.monotonic():.3f} repeated {repeated} points and missed "
                f"{len(missing)}, from {min(missing, default=None)}; its warnings: {result.get('messages')}"
            )

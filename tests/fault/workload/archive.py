"""A client that writes old points into a database that is being downsampled, changes its schema, and checks the sums.

Each batch is one series in one shard, so it must be stored completely or not at all, whatever its current names are.
A new batch must be accepted in a downsampled group too. Repeated points may be rejected, and must never count twice.
"""

from __future__ import annotations

import contextlib
import dataclasses
import itertools
import json
import random
import threading
import time
from collections import Counter
from collections.abc import Iterator

from tests.fault.checks.verdict import Verdict
from tests.fault.faults.schedule import Fault
from tests.fault.nodes.cluster import FaultCluster
from tests.fault.nodes.node import FaultNode

_START_S = 1_600_002_000
_POINTS = 5400
_STEP_MS = 500
_VALUES = [number / 2**30 for number in random.Random(0).sample(range(2**30, 2**33), _POINTS)]
"""Values that are dense and noisy enough to be summarized, and whose sum is exact in any order."""
_BATCHES_PER_GROUP = 4
_SETTLE_S = 180.0
_AIM_S = 45.0
_TARGETS = ("downsampling", "downsampling", "downsampling", "schema changes")
_CHANGES = (
    "RENAME FIELD v TO v{n}",
    "RENAME TAG k VALUE 'x' TO 'x{n}'",
    "DROP FIELD junk",
    "RENAME TAG k TO k{n}",
    "RENAME TO altered{n}",
)


class Archive:
    """Writes to the measurements ``stable`` and ``altered``. Only ``altered`` has schema changes."""

    def __init__(self, cluster: FaultCluster, database: str, seed: int, replicas: int) -> None:
        self._replicas = replicas
        self._cluster, self._database, self._rng = cluster, database, random.Random(seed)
        self._statuses: dict[int, int] = {}
        self._starts_s: dict[int, int] = {}
        self._problems: list[str] = []
        self._counts: Counter[str] = Counter()
        self._stopping, self._altering = threading.Event(), threading.Event()
        self._threads = [threading.Thread(target=self._repeat, args=one, daemon=True) for one in self._activities()]

    def _activities(self):
        """Return each action with its pause. Writes and changes cancel attempts, so they must leave time for one."""
        return (self._write, 1.5), (self._write_again, 6.0), (self._read, 1.0), (self._change, 15.0)

    def start(self) -> None:
        self._cluster.execute(f"CREATE DATABASE {self._database} WITH REPLICATION {self._replicas} SHARD DURATION 1h")
        for thread in self._threads:
            thread.start()

    def stop(self) -> None:
        self._stopping.set()

    def aimed(self, faults: Iterator[Fault]) -> Iterator[Fault]:
        """Delay each fault until downsampling or a schema change is running. Neither starts while a node is down."""
        for fault in faults:
            deadline_s, target = time.monotonic() + _AIM_S, self._rng.choice(_TARGETS)
            self._altering.clear()
            while not (is_running := self._is_running(target)) and time.monotonic() < deadline_s:
                time.sleep(0.01)
            self._counts[f"faults aimed at {target}"] += is_running
            yield dataclasses.replace(fault, pause_s=self._rng.uniform(0, self._rng.choice((0.3, 6))), with_next=False)

    def _is_running(self, target: str) -> bool:
        if target != "downsampling":
            return self._altering.is_set()
        with contextlib.suppress(OSError, KeyError):
            status = json.loads(self._cluster.any().request("GET", "/cluster/status")[1])
            return any(one["is_running"] for one in status["downsampling"])
        return False

    def _repeat(self, action, pause_s: float) -> None:
        for number in itertools.count():
            if self._stopping.wait(pause_s):
                return
            try:
                action(self._rng.choice(self._cluster.nodes), number)
            except OSError:
                self._counts["failed requests"] += 1
            except Exception as error:
                self._problems.append(f"the client failed: {error!r}")

    def _write(self, node: FaultNode, batch: int) -> None:
        self._starts_s[batch] = _START_S + 3600 * (batch // _BATCHES_PER_GROUP - self._rng.choice((0, 0, 0, 1, 2, 5)))
        self._statuses[batch] = self._send(node, batch, range(_POINTS))
        if self._statuses[batch] == 400:
            self._problems.append(f"node {node.number} rejected the new batch {batch}")

    def _write_again(self, node: FaultNode, _: int) -> None:
        if batches := self._acknowledged(0):
            status = self._send(node, self._rng.choice(sorted(batches)), range(0, _POINTS, 100))
            self._counts["rejected repetitions"] += status == 400

    def _send(self, node: FaultNode, batch: int, numbers: range) -> int:
        key, start_ms = f"{'altered' if batch % 2 else 'stable'},batch={batch},k=x", 1000 * self._starts_s[batch]
        body = "\n".join(f"{key} v={_VALUES[n]},junk={_VALUES[-n]} {start_ms + _STEP_MS * n}" for n in numbers).encode()
        return node.request("POST", "/write", body, db=self._database, precision="ms", consistency="quorum")[0]

    def _acknowledged(self, parity: int) -> set[int]:
        return {batch for batch, status in dict(self._statuses).items() if status == 204 and batch % 2 == parity}

    def _rule(self, number: int) -> str:
        """Return a changed rule, which ends the waiting period of the shard groups that were written before."""
        return f"ALTER RETENTION POLICY autogen ON {self._database} DOWNSAMPLE TO 10m AFTER {number + 1}h"

    def _change(self, node: FaultNode, number: int) -> None:
        node.query(self._rule(number))
        change = self._rng.choice(_CHANGES).format(n=number)
        self._altering.set()
        node.query(f"ALTER MEASUREMENT altered {change}", db=self._database, timeout_s=10)
        self._counts["schema changes"] += 1

    def _read(self, node: FaultNode, _: int) -> None:
        self._problems += self._compare(node, "stable", 0)
        self._counts["checked queries"] += 1

    def _compare(self, node: FaultNode, source: str, parity: int) -> list[str]:
        acknowledged = self._acknowledged(parity)
        text = f"SELECT count(/^v/), sum(/^v/) FROM {source} GROUP BY batch"
        (result,) = node.query(text, db=self._database, consistency="quorum", timeout_s=10)
        totals: dict[int, Counter[str]] = {batch: Counter() for batch in acknowledged}
        for series in result.get("series", ()):
            for column, value in zip(series["columns"][1:], series["values"][0][1:], strict=True):
                totals.setdefault(int(series["tags"]["batch"]), Counter())[column.partition("_")[0]] += value or 0
        expected = {"count": _POINTS, "sum": sum(_VALUES)}
        # A repair may still be copying a batch that was not acknowledged, so only too many points are wrong there.
        return [
            f"node {node.number} returned {dict(found)} for batch {batch} of {source}"
            for batch, found in totals.items()
            if found != expected and (batch in acknowledged or found["count"] >= _POINTS)
        ]

    def finish(self) -> Verdict:
        """Wait until the healed cluster has completed all work, and check every batch on every node."""
        for thread in self._threads:
            thread.join()
        node, deadline_s = self._cluster.any(), time.monotonic() + _SETTLE_S
        self._counts["groups downsampled under faults"] = sum(self._groups(node))
        # Downsampling waits for schema changes, so this new group shows that they have finished too.
        node.request("POST", "/write", b"end v=1 0", db=self._database)
        self._cluster.execute(self._rule(10_000))
        while not all(groups := self._groups(node)) and time.monotonic() < deadline_s:
            time.sleep(0.5)
        if not all(groups):
            self._problems.append(f"{groups.count(False)} shard groups were not downsampled: {node.health()}")
        repeated = Counter(self._send(node, batch, range(1)) for batch in self._acknowledged(0))
        self._counts.update({"summarized batches": repeated[400], "late batches": repeated[204]})
        if not repeated[400]:
            self._problems.append(f"no batch has summaries: repeated points got the statuses {dict(repeated)}")
        for node, (parity, source) in itertools.product(self._cluster.nodes, enumerate(("stable", "/^altered/"))):
            try:
                self._problems += self._compare(node, source, parity)
            except OSError as error:
                self._problems.append(f"node {node.number} cannot read {source}: {error}")
        statuses = Counter(self._statuses.values())
        figures = {**self._counts, "acknowledged points": statuses[204] * _POINTS}
        self._cluster.execute(f"DROP DATABASE {self._database} NOW")
        return Verdict("archive", self._problems[:10], figures)

    def _groups(self, node: FaultNode) -> list[bool]:
        """Return whether each shard group is downsampled."""
        with contextlib.suppress(OSError):
            rows = node.query("SHOW SHARD GROUPS")[0]["series"][0]["values"]
            return [row[-1] == "10m0s" for row in rows if row[1] == self._database]
        return [False]

"""Reads the CPU time, the request counters and the stored rows of nodes. Linux only."""

from __future__ import annotations

import contextlib
import re
import time
from typing import TYPE_CHECKING

from benchmarks.tsbs.processes import cpu_clock_s, process_family

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tests.live.daemons import Daemon

DATA_ROUTES = ("/internal/shards", "/internal/read", "/internal/repair/complete")
NODE_ROUTES = ("/internal/", "/cluster/")
_REQUEST_COUNTER = re.compile(r'^dsdb_http_requests_total\{.*route="([^"]*)".*\} (\S+)', re.MULTILINE)


class CpuMeter:
    """Measures the CPU time of nodes and their SQL workers from the moment of its creation."""

    def __init__(self, pids: Sequence[int]) -> None:
        self._families = [process_family(pid) for pid in pids]
        self._began_s = time.perf_counter()
        self._before = [_cpu_clocks_s(family) for family in self._families]

    def read(self) -> tuple[float, list[float]]:
        """Return the elapsed time and each node's CPU time, in seconds."""
        elapsed_s = time.perf_counter() - self._began_s
        # Read the known processes first, because the search for new workers is slow on a busy host.
        after = [_cpu_clocks_s(family) for family in self._families]
        used_s = []
        for family, start, end in zip(self._families, self._before, after, strict=True):
            clocks_s = _cpu_clocks_s(process_family(family[0])) | end
            used_s.append(sum(cpu_s - start.get(pid, 0) for pid, cpu_s in clocks_s.items()))
        return elapsed_s, used_s


def _cpu_clocks_s(pids: Sequence[int]) -> dict[int, float]:
    clocks_s = {}
    for pid in pids:
        with contextlib.suppress(OSError):  # an idle SQL worker has exited
            clocks_s[pid] = cpu_clock_s(pid)
    return clocks_s


def served_requests(node: Daemon, routes: tuple[str, ...]) -> float:
    """Return the number of requests that a node has served on routes with the given prefixes."""
    counters = _REQUEST_COUNTER.findall(node.get("/metrics").body.decode())
    return sum(float(count) for route, count in counters if route.startswith(routes))


def stored_rows(node: Daemon, database: str) -> int:
    """Return the number of rows that were written to a node's shards of a database."""
    shards = [one for name, one in node.get("/debug/vars").json.items() if name.startswith("shard:")]
    return sum(shard["values"]["writePointsOk"] for shard in shards if shard["tags"]["database"] == database)

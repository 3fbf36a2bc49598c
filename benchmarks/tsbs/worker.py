"""Runs the load generator in a separate process, so that it does not share an interpreter with the queries.

The process reads one JSON command per line from standard input and writes one JSON response per line to standard
output. ``Worker`` is the client side. Generated request bodies are kept in memory under a name until they are dropped.
"""

from __future__ import annotations

import itertools
import json
import signal
import subprocess
import sys
import time
from dataclasses import asdict
from typing import TYPE_CHECKING, Any

from benchmarks.household.data import bodies_by_series, bodies_by_time, sparse_bodies
from benchmarks.tsbs.devops import devops_bodies
from benchmarks.tsbs.generator import Workload, cpu_bodies, series_bodies
from benchmarks.tsbs.loader import Load, Target, endless, load_one_by_one, one_point_requests

if TYPE_CHECKING:
    from benchmarks.tsbs.bodies import Body


_MAKERS = {
    "cpu": cpu_bodies,
    "devops": devops_bodies,
    "series": series_bodies,
    "household-by-series": bodies_by_series,
    "household-by-time": bodies_by_time,
    "sparse": sparse_bodies,
}


class _Commands:
    """The commands of the load generator process. Every method returns a JSON-serializable dictionary."""

    def __init__(self) -> None:
        self._bodies: dict[str, list[Body]] = {}
        self._workloads: dict[str, Workload] = {}
        self._load: Load | None = None

    def make(self, name: str, data: str, workload: dict[str, Any], rows: int) -> dict[str, Any]:
        """Generate request bodies of ``rows`` lines and store them as ``name``. ``data`` is a key of ``_MAKERS``."""
        self._workloads[name] = Workload(**workload)
        bodies = self._bodies[name] = list(_MAKERS[data](self._workloads[name], rows))
        return {
            "rows": sum(body.rows for body in bodies),
            "values": sum(body.values for body in bodies),
            "size_bytes": sum(len(body.data) for body in bodies),
        }

    def drop(self, name: str) -> dict[str, Any]:
        """Release the request bodies of the data set ``name``."""
        del self._bodies[name]
        return {}

    def load(self, name: str, target: dict[str, Any], connections: int, limit_s: float) -> dict[str, Any]:
        """Send the bodies of the data set ``name``, stopping early after ``limit_s``."""
        end_s = time.monotonic() + limit_s
        bodies = itertools.takewhile(lambda _: time.monotonic() < end_s, self._bodies[name])
        return Load(Target(**target), bodies, connections).wait().figures()

    def one_by_one(self, name: str, target: dict[str, Any], connections: int, count: int) -> dict[str, Any]:
        """Send the first ``count`` lines of the data set ``name``, one line per request."""
        where = Target(**target)
        requests = one_point_requests(iter(self._bodies[name]), count, where)
        return load_one_by_one(where, requests, connections).figures()

    def start_load(self, name: str, target: dict[str, Any], connections: int, rate: float) -> dict[str, Any]:
        """Send bodies at ``rate`` rows per second, repeating them with later timestamps until ``stop_load``."""
        workload = self._workloads[name]
        bodies = endless(self._bodies[name], workload.end_ns - workload.start_ns)
        self._load = Load(Target(**target), bodies, connections, rate)
        return {}

    def stop_load(self) -> dict[str, Any]:
        """Stop the load that ``start_load`` started, and return its statistics."""
        assert self._load is not None
        return self._load.stop().figures()


class WorkerFailed(Exception):
    """A command of the load generator failed. The message contains the reason."""


class Worker:
    """A context manager that starts the load generator process and sends commands to it."""

    def __enter__(self) -> Worker:
        self._process = subprocess.Popen(
            [sys.executable, "-m", "benchmarks.tsbs.worker"], stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
        return self

    def __exit__(self, *exception: object) -> None:
        self._process.kill()
        for pipe in (self._process.stdin, self._process.stdout):
            if pipe is not None:
                pipe.close()
        self._process.wait()

    def _run_command(self, command: str, **arguments: Any) -> dict[str, Any]:
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.write(json.dumps([command, arguments]).encode() + b"\n")
        self._process.stdin.flush()
        line = self._process.stdout.readline()
        if not line:
            raise WorkerFailed(f"{command}: the loader ended with {self._process.wait()}")
        response = json.loads(line)
        if "error" in response:
            raise WorkerFailed(f"{command}: {response['error']}")
        return dict(response)

    def make(self, name: str, data: str, workload: Workload, rows: int) -> dict[str, Any]:
        """Generate the data set ``name`` in the load generator, and return its row, value and byte counts."""
        return self._run_command("make", name=name, data=data, workload=asdict(workload), rows=rows)

    def drop(self, name: str) -> None:
        """Release the request bodies of the data set ``name``."""
        self._run_command("drop", name=name)

    def load(self, name: str, target: Target, connections: int, limit_s: float = 1e9) -> dict[str, Any]:
        """Send the bodies of the data set ``name`` for at most ``limit_s``, and return the load statistics."""
        return self._run_command("load", name=name, target=asdict(target), connections=connections, limit_s=limit_s)

    def one_by_one(self, name: str, target: Target, connections: int, count: int) -> dict[str, Any]:
        """Send ``count`` single-line requests and return the load statistics."""
        return self._run_command("one_by_one", name=name, target=asdict(target), connections=connections, count=count)

    def start_load(self, name: str, target: Target, connections: int, rate: float) -> None:
        """Start sending request bodies at a fixed rate."""
        self._run_command("start_load", name=name, target=asdict(target), connections=connections, rate=rate)

    def stop_load(self) -> dict[str, Any]:
        """Stop the fixed-rate load and return its statistics."""
        return self._run_command("stop_load")


def main() -> None:
    """Execute commands until standard input is closed. Ctrl+C is ignored, because the parent stops this process."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    commands = _Commands()
    for line in sys.stdin.buffer:
        name, arguments = json.loads(line)
        try:
            response = getattr(commands, name)(**arguments)
        except Exception as error:  # reported to the calling process
            response = {"error": f"{type(error).__name__}: {error}"}
        sys.stdout.write(json.dumps(response) + "\n")
        sys.stdout.flush()


if __name__ == "__main__":
    main()

"""Helpers for cluster benchmarks: report output, CPU time, load generator processes and database creation."""

from __future__ import annotations

import multiprocessing
import os
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any

from benchmarks.tsbs.generator import Workload, cpu_bodies
from benchmarks.tsbs.loader import Load, Target, endless
from tests.live.daemons import wait_until

if TYPE_CHECKING:
    from multiprocessing.connection import Connection as Pipe

    from tests.live.daemons import Daemon

DATABASE = "benchmark"
WRITE_PATH = f"/write?db={DATABASE}&consistency=quorum"
_BODY_ROWS = 5_000


def print_line(*words: str) -> None:
    """Print and flush one line of the report, so that it is not lost if a later round fails."""
    sys.stdout.write(" ".join(words) + "\n")
    sys.stdout.flush()


def cpu_s(daemon: Daemon) -> float:
    """Return the CPU time that a daemon has used, in seconds."""
    assert daemon.process is not None
    fields = Path(f"/proc/{daemon.process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def create_database(nodes: list[Daemon], replicas: int) -> None:
    """Create the database and wait until every node has it in its metadata."""
    nodes[0].query(f"CREATE DATABASE {DATABASE} WITH DURATION INF REPLICATION {replicas}")
    wait_until(lambda: all([DATABASE] in node.rows("SHOW DATABASES") for node in nodes), "the database is known")


def start_process(function: Any, *arguments: Any) -> tuple[multiprocessing.Process, Pipe]:
    """Run a function in a separate process, and return the process and a pipe to it.

    The function receives the other end of the pipe as its first argument.
    """
    ours, theirs = multiprocessing.Pipe()
    process = multiprocessing.Process(target=function, args=(theirs, *arguments), daemon=True)
    process.start()
    return process, ours


def write_at_full_speed(pipe: Pipe, address: str, workload: Workload, connections: int, seconds: float) -> None:
    """Write to one node as fast as possible for ``seconds``. This function runs in a child process.

    It sends "ready" on the pipe, waits for "go", and finally sends the load statistics.
    """
    host, port = address.rsplit(":", 1)
    bodies = list(cpu_bodies(workload, _BODY_ROWS))
    pipe.send("ready")
    pipe.recv()
    load = Load(Target(host, int(port), WRITE_PATH), endless(bodies, workload.end_ns - workload.start_ns), connections)
    time.sleep(seconds)
    pipe.send(load.stop().figures())

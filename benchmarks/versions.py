"""Compares the speed of this checkout with another commit.

    python -m benchmarks.versions [--commit b1a06ce] [--only cpu tsbs sql household measurements]

The part "cpu" measures the CPU time of bulk writes, small writes and small queries. The other parts measure the
latency of the queries of benchmarks.tsbs and benchmarks.household; "sql" sends the TSBS queries as SQL and needs
version 0.2.0 or newer. A ratio above 1 means that this checkout is slower.

Both daemons run all the time and are measured in turn, so that other load on the machine affects both. The other
commit is installed into a temporary directory first, with its compiled modules.
"""

from __future__ import annotations

import argparse
import contextlib
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.parse
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from benchmarks._cluster import cpu_s, print_line
from benchmarks._program import stop_servers_on_signal
from benchmarks.household.data import MONDAY_NS, WEEK_S, bodies_by_time
from benchmarks.household.queries import QueryTemplate, household_queries, measurements_queries
from benchmarks.sql import in_sql
from benchmarks.tsbs.client import Connection
from benchmarks.tsbs.generator import START_NS, Workload, cpu_bodies
from benchmarks.tsbs.processes import files
from benchmarks.tsbs.queries import KINDS, queries
from tests.live.daemons import Cluster
from tests.live.released import FIRST_RELEASE

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from benchmarks.tsbs.bodies import Body
    from tests.live.daemons import Daemon

_HOSTS = 100
_ROWS = 5_000
_BODIES = 40
_REQUESTS = 4_000
_WRITE = "/write?db=d"
_MIN_RUNS = 5
_MAX_RUNS = 2_000
_QUIET_S = 6.0
_SUITE_SETTINGS = {
    "data": [
        "query-log-enabled = false",
        'cache-snapshot-write-cold-duration = "2s"',
        'compact-full-write-cold-duration = "2s"',
    ],
    "http": ["log-enabled = false"],
}


def install(commit: str, directory: Path) -> dict[str, str]:
    """Build and install a commit in ``directory``, and return the environment variables for its daemon.

    Exits if the commit does not exist or cannot be built.
    """
    source, installed = directory / "source", directory / "installed"
    source.mkdir()
    pip = ["python3", "-m", "pip", "--python", sys.executable, "install", "--quiet", "--no-deps", "--target", installed]
    try:
        archive = subprocess.run(["git", "archive", commit], capture_output=True, check=True).stdout
        subprocess.run(["tar", "-x", "-C", source], input=archive, check=True)
        subprocess.run([*pip, source], capture_output=True, check=True)
    except subprocess.CalledProcessError as error:
        sys.exit(f"commit {commit} cannot be installed: {error.stderr.decode(errors='replace').strip()}")
    compiled = sorted(str(path.relative_to(installed)).partition(".")[0] for path in installed.rglob("dsdbd/**/*.so"))
    print_line(f"{commit} is installed; compiled modules: {', '.join(compiled) or 'none'}")
    return {"PYTHONPATH": str(installed)}


def expect_status(status: int, wanted: int) -> None:
    """Raise RuntimeError for an unexpected HTTP status, because timing a failed request is meaningless."""
    if status != wanted:
        raise RuntimeError(f"a daemon returned status {status}")


def ingest(connection: Connection, turn: int) -> int:
    """Write large batches and return the number of rows."""
    workload = Workload(_HOSTS, _ROWS * _BODIES // _HOSTS, start_ns=START_NS + turn * 10**15)
    for body in cpu_bodies(workload, _ROWS):
        expect_status(connection.post(_WRITE, body.data).status, 204)
    return workload.rows


def small_writes(connection: Connection, turn: int) -> int:
    """Write one point per request and return the number of requests."""
    for number in range(_REQUESTS):
        line = f"small,host=h{number % _HOSTS} v={number}i {START_NS + turn * 10**9 + number}"
        expect_status(connection.post(_WRITE, line.encode()).status, 204)
    return _REQUESTS


def small_queries(connection: Connection, turn: int) -> int:
    """Query one hour of one host by the minute, as dashboards do, and return the number of requests."""
    begin_ns = START_NS + turn * 10**15
    for number in range(_REQUESTS):
        text = (
            f"SELECT mean(usage_user) FROM cpu WHERE hostname = 'host_{number % _HOSTS}' AND time >= {begin_ns} "
            f"AND time < {begin_ns + 3600 * 10**9} GROUP BY time(1m)"
        )
        expect_status(connection.get(f"/query?db=d&q={urllib.parse.quote(text)}").status, 200)
    return _REQUESTS


PARTS: dict[str, Callable[[Connection, int], int]] = {
    "a row in a large batch": ingest,
    "a single-point write": small_writes,
    "a small query": small_queries,
}


def measure(daemon: Daemon, part: Callable[[Connection, int], int], turn: int) -> float:
    """Return the daemon's CPU time per row or request, in microseconds."""
    with Connection(daemon.host, daemon.http_port) as connection:
        before_s = cpu_s(daemon)
        count = part(connection, turn)
        return (cpu_s(daemon) - before_s) / count * 1e6


def compare_cpu(cluster: Cluster, environ: dict[str, str], rounds: int) -> None:
    """Print the CPU time of both versions for each of ``PARTS``."""
    daemons = (cluster.add(environ=environ).start(), cluster.add().start())
    for daemon in daemons:
        daemon.query("CREATE DATABASE d")
    for name, part in PARTS.items():
        used: list[list[float]] = [[], []]
        for turn in range(rounds + 1):
            for which in _order(turn):
                used[which].append(measure(daemons[which], part, turn))
        before_us, now_us = (statistics.median(one[1:]) for one in used)
        ratios = sorted(now / before for before, now in zip(*(one[1:] for one in used), strict=True))
        print_line(
            f"CPU time for {name}: before {before_us:.1f} µs, now {now_us:.1f} µs;",
            f"ratio of each round: median {statistics.median(ratios):.3f}, {ratios[0]:.3f} to {ratios[-1]:.3f}",
        )


def _order(turn: int) -> tuple[int, int]:
    """Return the order of the two daemons, which alternates so that CPU cache effects do not favour either."""
    return (0, 1) if turn % 2 else (1, 0)


class Suite(NamedTuple):
    """A data set, and the statements of each kind of query."""

    bodies: Iterable[Body]
    statements: dict[str, list[str]]
    route: str = "/query"


def tsbs_suite() -> Suite:
    """Return one day of 100 hosts with the queries of ``benchmarks.tsbs``."""
    workload = Workload(_HOSTS, 8_640)
    statements = {kind: [one.influxql for one in queries(kind, workload, _MAX_RUNS)] for kind in KINDS}
    return Suite(cpu_bodies(workload, _ROWS), statements)


def sql_suite() -> Suite:
    """Return the TSBS suite in SQL, and a statement without a table."""
    workload = Workload(_HOSTS, 8_640)
    statements = {kind: [in_sql(one) for one in queries(kind, workload, _MAX_RUNS)] for kind in KINDS}
    constants = [f"SELECT {number}" for number in range(_MAX_RUNS)]
    return Suite(cpu_bodies(workload, _ROWS), {"a constant": constants, **statements}, "/sql")


def household_suite(items: int, weeks: int, points_a_week: int, questions: Sequence[QueryTemplate] = ()) -> Suite:
    """Return a data set of ``benchmarks.household``; without ``questions``, with all queries about its items."""
    workload = Workload(items, weeks * points_a_week, WEEK_S // points_a_week, start_ns=MONDAY_NS)
    statements = {
        one.name: [one.text(workload, turn) for turn in range(_MAX_RUNS)]
        for one in questions or household_queries(workload)
    }
    # Versions before 0.3.0 omit the items without numbers, so only these statements have equal results in both.
    for function in ("last", "count"):
        statements[f"{function}() of all items with numbers"] = [
            f"SELECT {function}(value::float) FROM /.*/"
        ] * _MAX_RUNS
    return Suite(bodies_by_time(workload, _ROWS), statements)


SUITES: dict[str, Callable[[], Suite]] = {
    "tsbs": tsbs_suite,
    "sql": sql_suite,
    "household": lambda: household_suite(400, 156, 14),
    "measurements": lambda: household_suite(10_000, 1, 10, measurements_queries()),
}


def compare_latency(cluster: Cluster, environ: dict[str, str], suite: Suite, budget_s: float) -> None:
    """Load a suite into both versions, and print the median latency of each kind of query."""
    # Stored statistics would be flushed every few seconds, so the files would never settle.
    daemons = [cluster.add(environ=one, settings=_SUITE_SETTINGS, monitored=False).start() for one in (environ, {})]
    with contextlib.ExitStack() as stack:
        connections = [stack.enter_context(Connection(one.host, one.http_port)) for one in daemons]
        for daemon in daemons:
            daemon.query("CREATE DATABASE d")
        before_s = [cpu_s(daemon) for daemon in daemons]
        for turn, body in enumerate(suite.bodies):
            for which in _order(turn):
                expect_status(connections[which].post(_WRITE, body.data).status, 204)
        _wait_for_compaction(daemons)
        old_s, new_s = (cpu_s(daemon) - began_s for daemon, began_s in zip(daemons, before_s, strict=True))
        print_line(f"CPU time for import and compaction: {old_s:.2f} s, now {new_s:.2f} s; {new_s / old_s:.3f}")
        for name, statements in suite.statements.items():
            old, new = _latencies_ms(connections, suite.route, statements, budget_s)
            old_ms, new_ms = statistics.median(old), statistics.median(new)
            print_line(
                f"{name}: {old_ms:.3f} ms, now {new_ms:.3f} ms; {new_ms / old_ms:.3f};",
                f"first run: {old[0]:.1f} ms, now {new[0]:.1f} ms",
            )


def _wait_for_compaction(daemons: Sequence[Daemon]) -> None:
    seen = None
    while (current := [files(daemon.root / "data") for daemon in daemons]) != seen:
        seen = current
        time.sleep(_QUIET_S)


def _latencies_ms(
    connections: Sequence[Connection], route: str, statements: Sequence[str], budget_s: float
) -> list[list[float]]:
    """Send each statement to both daemons until the time budget is used; return the latencies of each daemon."""
    taken_ms: list[list[float]] = [[], []]
    deadline_s = time.perf_counter() + budget_s
    for turn, statement in enumerate(statements):
        path = f"{route}?db=d&q={urllib.parse.quote(statement)}"
        for which in _order(turn):
            began_s = time.perf_counter()
            response = connections[which].get(path)
            taken_ms[which].append((time.perf_counter() - began_s) * 1e3)
            expect_status(response.status, 200)
            if b'"error"' in response.body:
                raise RuntimeError(f"{statement} failed: {response.body[:200]!r}")
        if turn + 1 >= _MIN_RUNS and time.perf_counter() > deadline_s:
            break
    return taken_ms


def main() -> None:
    """Print one line per measurement."""
    names = ("cpu", *SUITES)
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--commit", default=FIRST_RELEASE, help="the commit to compare this checkout with")
    parser.add_argument("--only", nargs="+", choices=names, default=names, help="the parts to run")
    parser.add_argument("--rounds", type=int, default=12, help="repetitions of the cpu part")
    parser.add_argument("--budget-s", type=float, default=3.0, help="time budget for each query type")
    arguments = parser.parse_args()
    stop_servers_on_signal()
    with tempfile.TemporaryDirectory() as directory:
        environ = install(arguments.commit, Path(directory))
        for name in arguments.only:
            if name == "sql" and arguments.commit == FIRST_RELEASE:
                continue
            print_line(f"== {name}")
            with contextlib.closing(Cluster(Path(directory) / name)) as cluster:
                if name in SUITES:
                    compare_latency(cluster, environ, SUITES[name](), arguments.budget_s)
                else:
                    compare_cpu(cluster, environ, arguments.rounds)


if __name__ == "__main__":
    main()

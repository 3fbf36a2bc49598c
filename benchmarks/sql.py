"""Measure SQL performance: the fifteen Time Series Benchmark Suite queries, a panel, data frames and connections.

    python -m benchmarks.sql [--scale 100] [--hours 28] [--runs 20]

Starts a real daemon on loopback. Each query is run in InfluxQL, in SQL, and in DuckDB on a Parquet export of the same
points. Prints a table of the median latencies and their ratios.
"""

from __future__ import annotations

import argparse
import contextlib
import http.client
import itertools
import re
import statistics
import subprocess
import sys
import tempfile
import time
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import urlencode

import duckdb
import psycopg

from benchmarks._cluster import print_line
from benchmarks._program import machine, stop_servers_on_signal
from benchmarks.scale.meters import CpuMeter
from benchmarks.tsbs.generator import START_NS, Workload, cpu_bodies
from benchmarks.tsbs.queries import KINDS, Query, queries
from tests.live.daemons import Daemon, free_port, wait_until

if TYPE_CHECKING:
    from collections.abc import Callable

_BODY_ROWS = 5_000
_FRAME_ROWS = 1_000_000


def in_sql(query: Query) -> str:
    """Translate a TSBS query from InfluxQL to SQL."""
    found = re.search(r" where (.*?)(?: group by| order by|$)", query.influxql)
    condition = f" WHERE {found[1]}" if found else ""
    kind = query.kind.partition("-")[0]
    if kind == "high":
        return f"SELECT * FROM cpu{condition}"
    if kind == "lastpoint":
        return "SELECT DISTINCT ON (hostname) * FROM cpu ORDER BY hostname, time DESC"
    unit = "hour" if kind in ("cpu", "double") else "minute"
    function = "avg" if kind == "double" else "max"
    columns = [f"date_trunc('{unit}', time) AS t", *(["hostname"] if kind == "double" else [])]
    values = [f"{function}({field}) AS {function}_{field}" for field in query.fields]
    keys = "t, hostname" if kind == "double" else "t"
    end = "ORDER BY t DESC LIMIT 5" if kind == "groupby" else f"ORDER BY {keys}"
    return f"SELECT {', '.join(columns + values)} FROM cpu{condition} GROUP BY {keys} {end}"


def fill(daemon: Daemon, workload: Workload) -> None:
    """Write the points and wait until they are flushed."""
    daemon.query("CREATE DATABASE telegraf")
    for body in cpu_bodies(workload, _BODY_ROWS):
        assert daemon.write(bytes(body.data), db="telegraf").status == 204
    wait_until(lambda: daemon.metric("dsdb_storage_head_bytes") == 0, "points are written out", 60, 0.2)


def median_ms(run: Callable[[Query], object], selected: list[Query]) -> float:
    """Return the median query latency in milliseconds, excluding two warm-up queries."""
    times = []
    for query in selected:
        start_s = time.perf_counter()
        run(query)
        times.append((time.perf_counter() - start_s) * 1e3)
    return statistics.median(times[2:])


def exported(daemon: Daemon, directory: Path) -> duckdb.DuckDBPyConnection:
    """Export the points to Parquet, and return a DuckDB connection with a view of the files."""
    program = Path(sys.executable).with_name("dsdb")
    command = [program, "-host", daemon.address, "export", "-format", "parquet", "-database", "telegraf", directory]
    subprocess.run(command, check=True, capture_output=True)
    connection = duckdb.connect()
    connection.execute(f"CREATE VIEW cpu AS SELECT * EXCLUDE (_ns) FROM read_parquet('{directory}/**/*.parquet')")
    return connection


def run_query(daemon: Daemon, path: str, text: str, **parameters: str) -> None:
    """Run a query and read the whole response."""
    response = daemon.get(path, q=text, db="telegraf", timeout_s=60, **parameters)
    assert response.status == 200, response.body


def compare_queries(daemon: Daemon, files: duckdb.DuckDBPyConnection, workload: Workload, runs: int) -> None:
    """Print the median latency of each query type in InfluxQL, in SQL and in DuckDB."""
    print_line(f"{'query':24}{'InfluxQL':>10}{'SQL':>10}{'files':>10}   SQL / InfluxQL, SQL / files")
    for kind in KINDS:
        selected = queries(kind, workload, runs + 2)
        influxql = median_ms(lambda query: run_query(daemon, "/query", query.influxql, epoch="ns"), selected)
        sql = median_ms(lambda query: run_query(daemon, "/sql", in_sql(query), format="arrow"), selected)
        parquet = median_ms(lambda query: files.sql(in_sql(query)).to_arrow_table(), selected)
        ratios = f"{sql / influxql:.2f}, {sql / parquet:.2f}"
        print_line(f"{kind:24}{influxql:7.2f} ms{sql:7.2f} ms{parquet:7.2f} ms   {ratios}")


def measure_frames(daemon: Daemon, runs: int) -> None:
    """Print how long it takes to load a million rows into a Polars data frame."""
    # The client is a separate distribution, which may not be installed.
    sys.path.insert(0, str(Path(__file__).parents[1] / "client"))
    import dsdb

    client = dsdb.connect(daemon.address, database="telegraf")
    for columns in ("time, hostname, usage_user", "time, hostname, usage_user, usage_system, usage_idle"):
        times = []
        for _ in range(runs):
            start_s = time.perf_counter()
            frame = client.sql(f"SELECT {columns} FROM cpu LIMIT 1000000").polars()
            times.append(time.perf_counter() - start_s)
            assert len(frame) == _FRAME_ROWS
        print_line(f"{_FRAME_ROWS:,} rows of {columns} to Polars: {statistics.median(times) * 1e3:.0f} ms")


def measure_connections(port: int, runs: int) -> None:
    """Print how long it takes to connect to the PostgreSQL port."""
    times = []
    for _ in range(runs):
        start_s = time.perf_counter()
        psycopg.connect(f"host=127.0.0.1 port={port} dbname=telegraf user=anna").close()
        times.append((time.perf_counter() - start_s) * 1e3)
    print_line(f"connecting with psycopg: {statistics.median(times):.1f} ms, first connection {times[0]:.1f} ms")


def measure_panels(daemon: Daemon, workload: Workload, runs: int) -> None:
    """Print the CPU time of the daemon and its workers for a host panel whose host and times change in every run."""

    def panel(number: int, *, in_influxql: bool = False) -> str:
        first, last = (
            datetime.fromtimestamp(START_NS / 1e9 + at_s + number / 1000, UTC).isoformat() for at_s in (0, 3600)
        )
        where = f"hostname = 'host_{number % workload.hosts}' AND time >= '{first}' AND time <= '{last}'"
        if in_influxql:
            return f"SELECT mean(usage_user) FROM cpu WHERE {where} GROUP BY time(1m)"
        bucket = 'floor(extract(epoch from "time")/60)*60 AS "time"'
        return f"SELECT {bucket}, avg(usage_user) FROM cpu WHERE {where} GROUP BY 1 ORDER BY 1"

    assert daemon.process is not None
    address = f"host={daemon.host} port={daemon.pgsql_port} dbname=telegraf user=anna"
    with (
        psycopg.connect(address, autocommit=True) as session,
        contextlib.closing(http.client.HTTPConnection(daemon.host, daemon.http_port)) as link,
    ):

        def get(path: str, text: str) -> None:
            link.request("GET", f"{path}?{urlencode({'db': 'telegraf', 'epoch': 'ms', 'q': text})}")
            response = link.getresponse()
            assert response.read() and response.status == 200

        clients: dict[str, Callable[[int], object]] = {
            "InfluxQL": lambda number: get("/query", panel(number, in_influxql=True)),
            "SQL over HTTP": lambda number: get("/sql", panel(number)),
            "SQL over the PostgreSQL port": lambda number: session.execute(panel(number)).fetchall(),
        }
        numbers, costs_ms = itertools.count(), {name: [] for name in clients}
        for _, (name, ask) in itertools.product(range(5), clients.items()):
            meter = CpuMeter([daemon.process.pid])
            for number in itertools.islice(numbers, 10 * runs):
                ask(number)
            costs_ms[name].append(meter.read()[1][0] * 100 / runs)
    for name, found in costs_ms.items():
        print_line(f"CPU time of a host panel in {name}: {statistics.median(found):.2f} ms")


def main() -> None:
    """Run the benchmark and print the results."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--scale", type=int, default=100, help="number of hosts")
    parser.add_argument("--hours", type=float, default=28.0, help="hours of data to generate")
    parser.add_argument("--runs", type=int, default=20, help="repetitions of each query type")
    options = parser.parse_args()
    stop_servers_on_signal()
    machine()
    workload = Workload(options.scale, round(options.hours * 360), 10, "float", seed=123)
    with tempfile.TemporaryDirectory() as name:
        settings = {"data": ['cache-snapshot-write-cold-duration = "1s"', 'compact-full-write-cold-duration = "2s"']}
        daemon = Daemon(Path(name) / "node", settings=settings, pgsql_port=free_port()).start()
        try:
            fill(daemon, workload)
            measure_connections(daemon.pgsql_port, options.runs)
            measure_panels(daemon, workload, options.runs)
            measure_frames(daemon, options.runs)
            with exported(daemon, Path(name) / "files") as files:
                compare_queries(daemon, files, workload, options.runs)
        finally:
            daemon.kill()


if __name__ == "__main__":
    main()

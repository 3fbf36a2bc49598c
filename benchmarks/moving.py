"""Compare the ways to migrate from InfluxDB 1.x to DSDB with a migration from InfluxDB to InfluxDB.

    python -m benchmarks.moving [--points 10000000] [--items 1000] [--weeks 52]

A source server is loaded with home automation data, and the same points are written to a file in the format of
influx_inspect export. The time of that export is not counted. The points are then migrated into fresh servers:

    influxdb      influx -import of the file
    dsdb server   dsdb import http://...
    dsdb export   dsdb import of the file
    dsdb files    dsdb import of the source server's data directory

Prints the duration of each method, and its ratio to the first.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from benchmarks._program import machine, print_progress, stop_servers_on_signal
from benchmarks.household.data import MONDAY_NS, WEEK_S, bodies_by_series
from benchmarks.tsbs.generator import Workload
from benchmarks.tsbs.systems import HOST, Dsdb, InfluxApi, Influxdb, ServerFailed
from tests.live.preloaded import DSDBD

_BODY_ROWS = 20_000
DSDB = DSDBD.with_name("dsdb")


def options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--points", type=int, default=10_000_000)
    parser.add_argument("--items", type=int, default=1_000, help="number of measurements, with one series each")
    parser.add_argument("--weeks", type=int, default=52, help="weeks of data; each week is one shard")
    parser.add_argument("--seed", type=int, default=123)
    parser.add_argument("--work", type=Path, default=None, help="directory for the servers' files")
    return parser.parse_args()


def fill(server: Influxdb, workload: Workload, exported: Path) -> None:
    """Write the points to the source server and to an export file, and wait until the server has flushed them."""
    server.create_database()
    with server.connect() as connection, exported.open("wb") as file:
        file.write(f"# DDL\nCREATE DATABASE {server.database}\n# DML\n# CONTEXT-DATABASE:{server.database}\n".encode())
        for body in bodies_by_series(workload, _BODY_ROWS):
            file.write(body.data)
            response = connection.post(f"/write?db={server.database}", bytes(body.data))
            if response.status != 204:
                raise ServerFailed(f"{server.name}: {response.status} {response.body[:500]!r}")
    server.settle()


def count(server: InfluxApi) -> int:
    """Return the total number of points. Each field type is counted with a separate statement."""
    found = 0
    for field_type in ("float", "string", "boolean"):
        series = server.statement(f"SELECT count(value::{field_type}) FROM /.*/").get("series", ())
        found += sum(int(one["values"][0][1]) for one in series)
    return found


def run(*words: str | Path) -> None:
    """Run a command to completion. Raise ServerFailed with its output if it fails."""
    done = subprocess.run(list(map(str, words)), capture_output=True, text=True, errors="replace")
    if done.returncode:
        raise ServerFailed(f"{words[0]} exited with status {done.returncode}: {done.stdout[-500:]}{done.stderr[-500:]}")


def moves(source: Influxdb, exported: Path) -> dict[str, tuple[type[InfluxApi], Callable[[int], None]]]:
    """Return, for each migration method, the target system and a function that migrates the data to a given port."""

    def by_influx(port: int) -> None:
        run("influx", "-host", HOST, "-port", str(port), "-import", "-path", exported)

    def into(port: int, what: str | Path) -> None:
        run(DSDB, "import", "-host", HOST, "-port", str(port), "-database", source.database, what)

    return {
        "influxdb": (Influxdb, by_influx),
        "dsdb server": (Dsdb, lambda port: into(port, f"http://{HOST}:{source.port}")),
        "dsdb export": (Dsdb, lambda port: into(port, exported)),
        "dsdb files": (Dsdb, lambda port: into(port, source.root)),
    }


def measure(workload: Workload, work: Path) -> dict[str, float]:
    """Return the duration of each migration method in seconds. Raise ServerFailed if points are missing afterwards."""
    seconds: dict[str, float] = {}
    with Influxdb(work / "source") as source:
        assert isinstance(source, Influxdb)
        exported = work / "exported"
        fill(source, workload, exported)
        wanted = count(source)
        print_progress(f"the source has {wanted:,} points")
        for name, (kind, move) in moves(source, exported).items():
            with kind(work / name.replace(" ", "-")) as target:
                assert isinstance(target, InfluxApi)
                began_s = time.monotonic()
                move(target.port)
                seconds[name] = time.monotonic() - began_s
                if (found := count(target)) != wanted:
                    raise ServerFailed(f"{name}: {found:,} points arrived")
            print_progress(f"{name}: {seconds[name]:.1f} s")
    return seconds


def report(seconds: dict[str, float]) -> Sequence[str]:
    """Return the results as the lines of a Markdown table."""
    rows = [f"| {name} | {found:.1f} | {found / seconds['influxdb']:.2f} |" for name, found in seconds.items()]
    return ["| method | seconds | ratio |", "| --- | --- | --- |", *rows]


def main() -> None:
    """Run the benchmark and print the results."""
    arguments = options()
    stop_servers_on_signal()
    machine()
    ticks = arguments.points // arguments.items
    workload = Workload(
        arguments.items, ticks, arguments.weeks * WEEK_S // ticks, start_ns=MONDAY_NS, seed=arguments.seed
    )
    with tempfile.TemporaryDirectory(prefix="moving-", dir=arguments.work) as directory:
        found = measure(workload, Path(directory))
    sys.stdout.write("\n".join(report(found)) + "\n")


if __name__ == "__main__":
    main()

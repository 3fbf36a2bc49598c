"""Measure the time to read system.storage, system.tags and system.disks, as the web UI does, at high cardinality.

    python -m benchmarks.storage_tables [--series 1000000] [--measurements 1]

Each series has a unique tag and three recent points. The tables are read for the first time immediately after the last
write, then during further writes, and then after each kind of restart. CPU times include the server's concurrent work.
"""

from __future__ import annotations

import argparse
import itertools
import json
import math
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from benchmarks._program import stop_servers_on_signal
from benchmarks.tsbs.systems import HOST, Dsdb, ServerFailed

_BATCH_ROWS = 5_000
_POINTS = 3
_READS_DURING_WRITES = 20
_WRITE_PAUSE_S, _READ_PAUSE_S = 0.1, 0.5
_TOLERANCE = 0.03


def write(server: Dsdb, numbers: range, measurements: int, time_s: int) -> None:
    """Write one point to each of the series."""
    lines = (f"m{n % measurements},id=s{n},kind=k{n % 997},site=t{n % 11} value={n % 97} {time_s}\n" for n in numbers)
    with server.connect() as connection:
        response = connection.post(f"/write?db={server.database}&precision=s", "".join(lines).encode())
    if response.status != 204:
        raise ServerFailed(f"a write failed: {response.body!r}")


def run_sql(server: Dsdb, statements: list[str]) -> tuple[bytes, tuple[float, float]]:
    """Run statements. Return the first result, with the elapsed time and the server's CPU time."""
    cpu_s, began_s = server.usage().cpu_s, time.perf_counter()
    found = [server.get("/sql", q=statement, format="jsonl") for statement in statements]
    taken = time.perf_counter() - began_s, server.usage().cpu_s - cpu_s
    if errors := [one.body for one in found if one.status != 200]:
        raise ServerFailed(f"a query failed: {errors}")
    return found[0].body, taken


def read_tables(server: Dsdb, series: int) -> tuple[float, float]:
    """Read the tables, check the number of series, and return the times of ``run_sql``."""
    rows, taken = run_sql(server, [f"SELECT * FROM system.{name}" for name in ("storage", "tags", "disks")])
    counted = sum(json.loads(row)["series"] for row in rows.splitlines())
    if not math.isclose(counted, series, rel_tol=_TOLERANCE):
        raise ServerFailed(f"system.storage has {counted} series instead of {series}")
    return taken


def read_during_writes(server: Dsdb, batches: list[range], measurements: int) -> list[tuple[float, float]]:
    """Return the results of ``read_tables`` while another client writes up to 50,000 points per second."""
    is_done, found = threading.Event(), []

    def keep_writing() -> None:
        for batch in itertools.cycle(batches):
            if is_done.wait(_WRITE_PAUSE_S):
                return
            write(server, batch, measurements, int(time.time()))

    with ThreadPoolExecutor(1) as threads:
        writer = threads.submit(keep_writing)
        try:
            for _ in range(_READS_DURING_WRITES):
                time.sleep(_READ_PAUSE_S)
                found.append(read_tables(server, batches[-1].stop))
        finally:
            is_done.set()
        writer.result()
    return found


def measure(server: Dsdb, series: int, measurements: int) -> None:
    """Write the series, and print a line for each situation."""

    def report(situation: str, taken: tuple[float, float]) -> None:
        print(f"| {situation} | {taken[0]:.2f} | {taken[1]:.2f} |", flush=True)

    batches = [range(series)[start : start + _BATCH_ROWS] for start in range(0, series, _BATCH_ROWS)]
    for hours in range(_POINTS, 0, -1):
        for batch in batches:
            write(server, batch, measurements, int(time.time()) - 3600 * hours)
    print("| Situation | Time (s) | Server CPU (s) |\n| --- | ---: | ---: |")
    report("First time", read_tables(server, series))
    report("Repeated", read_tables(server, series))
    during = read_during_writes(server, batches, measurements)
    report("During writes, median", sorted(during)[len(during) // 2])
    report("During writes, maximum", max(during))
    for name, end in (("`kill -9`", server.kill), ("a clean shutdown", server.stop)):
        end()
        server.start()
        report(f"Immediately after a restart from {name}", read_tables(server, series))


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--series", type=int, default=1_000_000)
    parser.add_argument("--measurements", type=int, default=1, help="the number of measurements that share the series")
    parser.add_argument("--host", default=HOST, help="the loopback address of the node")
    options = parser.parse_args()
    stop_servers_on_signal()
    with tempfile.TemporaryDirectory(prefix="storage-tables-") as directory:
        server = Dsdb(Path(directory) / "dsdb", host=options.host)
        server.flushes_early = False
        with server:
            server.create_database()
            measure(server, options.series, options.measurements)


if __name__ == "__main__":
    main()

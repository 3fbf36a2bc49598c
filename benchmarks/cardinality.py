"""Compare databases at high series cardinality: writes, memory, disk usage, restarts and queries.

    python -m benchmarks.cardinality [--series 1000000] [--points 3] [--systems dsdb,influxdb,victoria-metrics]

Each system receives the same rows: first one point per series, then the remaining points. Immediately after the last
row, the server is killed with kill -9 (VictoriaMetrics is flushed first). It is then restarted, left idle until all
files are flushed and compacted, restarted cleanly, and queried. Prints a table and writes cardinality-SERIES.json and
cardinality-SERIES.md.
"""

from __future__ import annotations

import argparse
import json
import sys
import tempfile
import time
import urllib.parse
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from benchmarks._program import installed_systems, machine, print_progress, stop_servers_on_signal, write_results
from benchmarks.tsbs.compare import VICTORIA_TOLERANCE, difference, difference_of_responses
from benchmarks.tsbs.generator import START_NS, Workload
from benchmarks.tsbs.report import Line, markdown, table
from benchmarks.tsbs.run import fresh_server
from benchmarks.tsbs.systems import SYSTEMS, InfluxApi, System
from benchmarks.tsbs.worker import Worker

if TYPE_CHECKING:
    from benchmarks.tsbs.client import Connection

_BATCH_ROWS = 5_000
_CONNECTIONS = 2
_INTERVAL_S = 60
_HOT_RUNS = 3
_KINDS = 1_000
"""The number of distinct values of the tag ``kind``."""


@dataclass(frozen=True)
class CardinalityQuery:
    """A query in InfluxQL, with the path and parameters of the equivalent Prometheus API request, if there is one."""

    name: str
    influxql: str
    prometheus: tuple[str, dict[str, str]] | None


def cardinality_queries(series: int, points: int) -> list[CardinalityQuery]:
    """Return the queries that are run on every system."""
    end_ms = START_NS // 10**6 + points * _INTERVAL_S * 1000 - 1
    span_s = points * _INTERVAL_S

    def instant(expression: str) -> tuple[str, dict[str, str]]:
        return "/api/v1/query", {"query": expression, "time": f"{end_ms / 1000:.3f}", "nocache": "1"}

    def label(name: str, match: str) -> tuple[str, dict[str, str]]:
        bounds = {"start": str(START_NS // 10**9), "end": f"{end_ms / 1000:.3f}"}
        return f"/api/v1/label/{name}/values", {"match[]": match, **bounds}

    one = f"s{series // 2}"
    return [
        CardinalityQuery(
            "tag values, 1,000 distinct", 'SHOW TAG VALUES FROM sensor WITH KEY = "kind"', label("kind", "sensor_value")
        ),
        CardinalityQuery(
            "tag values for 0.1% of the series",
            "SHOW TAG VALUES FROM sensor WITH KEY = id WHERE \"kind\" = 'k7'",
            label("id", 'sensor_value{kind="k7"}'),
        ),
        CardinalityQuery(
            "tag values, unique per series", "SHOW TAG VALUES FROM sensor WITH KEY = id", label("id", "sensor_value")
        ),
        CardinalityQuery(
            "one series",
            f"SELECT max(value) FROM sensor WHERE id = '{one}' GROUP BY \"kind\"",
            instant(f'max(max_over_time(sensor_value{{id="{one}"}}[{span_s}s])) by (kind)'),
        ),
        CardinalityQuery(
            "series with one of 1,000 tag values",
            'SELECT max(value) FROM sensor WHERE "kind" = \'k7\' GROUP BY "kind"',
            instant(f'max(max_over_time(sensor_value{{kind="k7"}}[{span_s}s])) by (kind)'),
        ),
        CardinalityQuery(
            "series by regular expression",
            'SELECT max(value) FROM sensor WHERE id =~ /^s[0-9]*77$/ GROUP BY "kind"',
            instant(f'max(max_over_time(sensor_value{{id=~"s[0-9]*77"}}[{span_s}s])) by (kind)'),
        ),
        CardinalityQuery(
            "all series grouped by a tag with 1,000 values",
            'SELECT mean(value) FROM sensor GROUP BY "kind"',
            instant(f"avg(avg_over_time(sensor_value[{span_s}s])) by (kind)"),
        ),
        CardinalityQuery(
            "count of all points",
            "SELECT count(value) FROM sensor",
            instant(f"sum(count_over_time(sensor_value[{span_s}s]))"),
        ),
    ]


def run_query(system: System, connection: Connection, query: CardinalityQuery) -> bytes | None:
    """Run a query and return the response body, or None if the system has no equivalent query."""
    if isinstance(system, InfluxApi):
        return system.get_result(connection, system.influxql_path(query.influxql), query.name)
    if query.prometheus is None:
        return None
    path, parameters = query.prometheus
    return system.get_result(connection, f"{path}?{urllib.parse.urlencode(parameters)}", query.name)


def comparable(response: bytes) -> Any:
    """Convert an InfluxDB or Prometheus response to a list of tag values, or to numbers keyed by ``kind``."""
    document = json.loads(response)
    if "results" not in document:
        data = document["data"]
        if isinstance(data, list):
            return sorted(data)
        return {one["metric"].get("kind", ""): float(one["value"][1]) for one in data["result"]}
    series = document["results"][0].get("series", [])
    if series and series[0]["columns"] == ["key", "value"]:
        return sorted(row[1] for row in series[0]["values"])
    return {one.get("tags", {}).get("kind", ""): float(one["values"][0][1]) for one in series}


def measure(
    system: System, worker: Worker, series: int, points: int, responses: dict[tuple[str, str], bytes]
) -> dict[str, float]:
    """Benchmark one system and return its results by name."""
    found: dict[str, float] = {}

    def record(name: str, value: float) -> None:
        found[name] = value
        print_progress(f"{system.name}: {name}: {value:,.4g}")

    empty_bytes = system.usage().rss_bytes
    for name in ("new", "existing"):
        before_s = system.usage().cpu_s
        loaded = worker.load(name, system.write_target(), _CONNECTIONS)
        record(f"write, {name} series, rows/s", loaded["rows"] / loaded["elapsed_s"])
        cpu_us = (system.usage().cpu_s - before_s) * 1e6 / loaded["rows"]
        record(f"write, {name} series, server CPU, µs per row", cpu_us)
    used = system.usage()
    record("memory after writing, bytes", used.rss_bytes)
    record("memory after writing, bytes per series", (used.rss_bytes - empty_bytes) / series)
    record("peak memory while writing, bytes", used.peak_rss_bytes)
    if not system.durable:
        system.settle()  # otherwise it would lose rows, and the queries would read less data
    system.kill()
    record("startup after kill -9, s", system.start())
    record("flush and compaction, s", system.settle())
    record("disk, bytes per series", system.data_bytes() / series)
    record("shutdown, s", system.stop())
    record("startup after a clean shutdown, s", system.start())
    record("memory after startup, bytes", system.usage().rss_bytes)
    with system.connect() as connection:
        for query in cardinality_queries(series, points):
            taken_ms = []
            for _ in range(1 + _HOT_RUNS):
                began_s = time.perf_counter()
                response = run_query(system, connection, query)
                taken_ms.append((time.perf_counter() - began_s) * 1e3)
            if response is not None:
                responses[system.name, query.name] = response
                record(f"{query.name}: first, ms", taken_ms[0])
                record(f"{query.name}: repeated, ms", sorted(taken_ms[1:])[_HOT_RUNS // 2])
    used = system.usage()
    record("memory after the queries, bytes", used.rss_bytes)
    record("memory after the queries, bytes per series", (used.rss_bytes - empty_bytes) / series)
    record("peak memory during the queries, bytes", used.peak_rss_bytes)
    return found


def compare(systems: tuple[str, ...], names: list[str], responses: dict[tuple[str, str], bytes]) -> list[str]:
    """Describe the query results that differ from the results of the first system."""
    found = []
    for name in names:
        given = [system for system in systems if (system, name) in responses]
        for other in given[1:]:
            left, right = responses[given[0], name], responses[other, name]
            both_influx = all(issubclass(SYSTEMS[system], InfluxApi) for system in (given[0], other))
            verdict = (
                difference_of_responses(left, right)
                if both_influx
                else difference(comparable(left), comparable(right), VICTORIA_TOLERANCE)
            )
            if verdict is not None:
                found.append(f"{name}: {given[0]} and {other} differ: {verdict}")
    return found


def main() -> None:
    """Run the benchmark, print the report and write the result files."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--series", type=int, default=1_000_000)
    parser.add_argument("--points", type=int, default=3, help="points per series, at least 2")
    parser.add_argument("--systems", default=",".join(SYSTEMS), help="comma-separated system names")
    parser.add_argument(
        "--quiet-s", type=float, help="seconds without file changes after which compaction is considered complete"
    )
    parser.add_argument("--out", type=Path, default=Path("var/bench"), help="directory for the results")
    parser.add_argument("--work", type=Path, default=None, help="directory for the servers' files")
    options = parser.parse_args()
    stop_servers_on_signal()
    systems = installed_systems(options.systems)
    where = machine()
    failures: list[str] = []
    figures: dict[str, dict[str, float]] = {}
    responses: dict[tuple[str, str], bytes] = {}
    with tempfile.TemporaryDirectory(prefix="cardinality-", dir=options.work) as directory, Worker() as worker:
        first = Workload(options.series, 1, _INTERVAL_S)
        worker.make("new", "series", first, _BATCH_ROWS)
        rest = Workload(options.series, max(1, options.points - 1), _INTERVAL_S, start_ns=first.end_ns)
        worker.make("existing", "series", rest, _BATCH_ROWS)
        for name in systems:
            with fresh_server(name, Path(directory) / name, options.quiet_s, failures) as system:
                figures[name] = measure(system, worker, options.series, rest.ticks + 1, responses)
    names = [query.name for query in cardinality_queries(options.series, rest.ticks + 1)]
    failures += compare(systems, names, responses)
    title = f"{options.series:,} series, {rest.ticks + 1} points each; {where['date']}"
    every = dict.fromkeys(name for one in figures.values() for name in one)
    lines = [Line(name, {system: one[name] for system, one in figures.items() if name in one}) for name in every]
    text = f"{title}\n\n{markdown(table(systems, lines))}" + "".join(f"\n- FAILED {failure}" for failure in failures)
    document = {"machine": where, "title": title, "figures": figures, "failures": failures}
    write_results(options.out, f"cardinality-{options.series}", document, text + "\n")
    sys.exit(1 if failures else 0)


if __name__ == "__main__":
    main()

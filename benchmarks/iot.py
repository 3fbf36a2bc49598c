"""Compare DSDB with InfluxDB on the iot use case, with the programs of the Time Series Benchmark Suite.

    python -m benchmarks.iot [--systems dsdb,influxdb2] [--trucks 100] [--hours 25]

tsbs_generate_data, tsbs_generate_queries, tsbs_load_influx and tsbs_run_queries_influx must be on PATH. They generate
the data and the queries, send them, and measure the rates and latencies. The queries run one at a time on compacted
data. TSBS ignores errors inside a response, so the first response to each type of query is checked and compared.

Prints a table and writes iot.json and iot.md. Exits with status 1 if a query fails or the results differ.
"""

from __future__ import annotations

import argparse
import json
import re
import shutil
import subprocess
import sys
import tempfile
from collections import defaultdict
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from benchmarks._program import installed_systems, machine, print_progress, stop_servers_on_signal, write_results
from benchmarks.tsbs.compare import difference
from benchmarks.tsbs.report import Line, markdown, number, table
from benchmarks.tsbs.run import fresh_server, note_failure
from benchmarks.tsbs.systems import Influxdb2, ServerFailed, System

KINDS = (
    "single-last-loc",
    "last-loc",
    "low-fuel",
    "high-load",
    "stationary-trucks",
    "long-driving-sessions",
    "long-daily-sessions",
    "avg-vs-projected-fuel-consumption",
    "avg-daily-driving-duration",
    "avg-daily-driving-session",
    "avg-load",
    "daily-activity",
    "breakdown-frequency",
)
_NOT_COMPARED = "high-load"
"""InfluxDB restarts the count of LIMIT in this query's subquery, and so returns outdated rows as well."""
_NEEDS_INTO = "avg-daily-driving-session"
"""This query uses SELECT INTO, which InfluxDB 2.x does not have."""
_PROGRAMS = ("tsbs_generate_data", "tsbs_generate_queries", "tsbs_load_influx", "tsbs_run_queries_influx")
_START = datetime(2026, 1, 6, tzinfo=UTC)
_MIN_RUNS, _MAX_RUNS = 3, 100
_TOLERANCE = 1e-9
"""The relative tolerance for means of many floats, whose sum depends on the order of addition."""


def tsbs(program: str, **flags: object) -> str:
    """Run a program of TSBS and return its output. Raise ServerFailed if it fails."""
    command = [f"tsbs_{program}", *(f"--{name.replace('_', '-')}={value}" for name, value in flags.items())]
    done = subprocess.run(command, capture_output=True, text=True)
    if done.returncode:
        raise ServerFailed(f"{command[0]} exited with status {done.returncode}: {done.stderr[:500]}")
    return done.stdout


def generate(directory: Path, trucks: int, hours: float) -> None:
    """Write the data, and a file of queries for each type."""
    common = {"use_case": "iot", "format": "influx", "seed": 123, "scale": trucks}
    common |= {"timestamp_start": _START.isoformat(), "timestamp_end": (_START + timedelta(hours=hours)).isoformat()}
    tsbs("generate_data", **common, log_interval="10s", file=directory / "data")
    for kind in KINDS:
        tsbs("generate_queries", **common, query_type=kind, queries=_MAX_RUNS, file=directory / kind)


def printed_results(output: str) -> list[dict[str, Any]]:
    """Return the statement results of the one response that ``--print-responses`` has printed."""
    text = re.sub(r"^ID \d+: ", "", output[output.index("{") :], flags=re.MULTILINE)
    return list(json.JSONDecoder().raw_decode(text)[0]["response"]["results"])


def median_ms(output: str) -> float:
    """Return the median latency in the summary of ``tsbs_run_queries_influx``."""
    return float(re.findall(r"med: +([\d.]+)ms", output)[-1])


@dataclass
class Run:
    """The measurements and the query results, by name and then by system."""

    directory: Path
    budget_s: float
    figures: dict[str, dict[str, float]] = field(default_factory=lambda: defaultdict(dict))
    results: dict[str, dict[str, Any]] = field(default_factory=lambda: defaultdict(dict))
    failures: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)

    def _record(self, system: System, name: str, value: float) -> None:
        self.figures[name][system.name] = value
        print_progress(f"{system.name}: {name}: {number(value)}")

    def measure(self, system: System) -> None:
        """Load the data, and run every type of query."""
        credentials = f"tsbs:{system.token}@" if system.token else ""
        target = {"urls": f"http://{credentials}{system.host}:{system.port}", "db_name": system.database}
        cpu_s = system.usage().cpu_s
        output = tsbs("load_influx", **target, file=self.directory / "data", do_create_db="false", workers=2)
        rows, rate = re.findall(r"loaded (\d+) rows .* ([\d.]+) rows/sec", output)[0]
        self._record(system, "rows", int(rows))
        self._record(system, "load, rows/s", float(rate))
        self._record(system, "load, server CPU, µs per row", (system.usage().cpu_s - cpu_s) * 1e6 / int(rows))
        system.settle()
        self._record(system, "disk, MB", system.data_bytes() / 1e6)
        for kind in KINDS:
            flags = {**target, "file": self.directory / kind, "workers": 1}
            output = tsbs("run_queries_influx", **flags, max_queries=1, print_responses="true")
            results = printed_results(output)
            if errors := [result["error"] for result in results if "error" in result]:
                is_expected = kind == _NEEDS_INTO and isinstance(system, Influxdb2)
                (self.notes if is_expected else self.failures).append(f"{system.name}: {kind}: {errors[0]}")
                continue
            self.results[kind][system.name] = [result.get("series", []) for result in results]
            runs = min(_MAX_RUNS, max(_MIN_RUNS, round(1000 * self.budget_s / max(median_ms(output), 1))))
            self._record(system, f"{kind}, ms", median_ms(tsbs("run_queries_influx", **flags, max_queries=runs)))

    def compare(self) -> None:
        """Record a failure for each result that differs from that of the first system."""
        for kind, results in self.results.items():
            (first, expected), *others = results.items()
            for other, found in others if kind != _NOT_COMPARED else ():
                if verdict := difference(expected, found, _TOLERANCE):
                    note_failure(self.failures, f"{kind}: {first} and {other} differ: {verdict}")

    def empty(self) -> list[str]:
        """Return the types of query that returned no rows from any system."""
        return [kind for kind, results in self.results.items() if not any(one[-1] for one in results.values())]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--systems", default="dsdb,influxdb2", help="comma-separated: dsdb, influxdb, influxdb2")
    parser.add_argument("--trucks", type=int, default=100)
    parser.add_argument("--hours", type=float, default=25.0, help="hours of data; one query needs more than 24")
    parser.add_argument("--budget-s", type=float, default=1.0, help="time budget for the repetitions of each query")
    parser.add_argument("--out", type=Path, default=Path("var/bench"), help="directory for the results")
    options = parser.parse_args()
    if missing := [program for program in _PROGRAMS if not shutil.which(program)]:
        sys.exit(f"{missing[0]} is not on PATH; build the programs of https://github.com/timescale/tsbs")
    stop_servers_on_signal()
    systems, where = installed_systems(options.systems), machine()
    with tempfile.TemporaryDirectory(prefix="iot-") as directory:
        run = Run(Path(directory), options.budget_s)
        generate(run.directory, options.trucks, options.hours)
        for name in systems:
            with fresh_server(name, run.directory / name, None, run.failures) as system:
                run.measure(system)
    run.compare()
    notes = run.notes + [f"{kind} returned no rows" for kind in run.empty()]
    notes += [f"FAILED {one}" for one in run.failures]
    text = f"{options.trucks} trucks, {options.hours:g} h, {where['date']}\n\n"
    text += markdown(table(systems, [Line(*named) for named in run.figures.items()]))
    document = {"machine": where, "figures": run.figures, "results": run.results, "failures": run.failures}
    write_results(options.out, "iot", document, text + "".join(f"\n- {note}" for note in notes) + "\n")
    sys.exit(1 if run.failures else 0)


if __name__ == "__main__":
    main()

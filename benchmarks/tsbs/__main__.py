"""Compare DSDB with InfluxDB and VictoriaMetrics on the data and queries of the Time Series Benchmark Suite.

    python -m benchmarks.tsbs [--systems dsdb,influxdb,victoria-metrics] [--scale 100] [--hours 24] [--out DIR]

All phases run unless some are selected (--ingest, --queries, --restart, --under-load, --mixed, --one-point, --disk).
Prints a table and writes tsbs.json, tsbs.md and tsbs.png.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from pathlib import Path

from benchmarks._program import installed_systems, machine, print_progress, stop_servers_on_signal, write_results
from benchmarks.tsbs.generator import Workload
from benchmarks.tsbs.plot import plot
from benchmarks.tsbs.report import comparison, lines, markdown, table
from benchmarks.tsbs.run import PHASES, VALUE_KINDS, Plan, Run
from benchmarks.tsbs.systems import SYSTEMS
from benchmarks.tsbs.worker import Worker


def options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--systems", default=",".join(SYSTEMS), help="comma-separated system names")
    parser.add_argument("--scale", type=int, default=100, help="number of hosts")
    parser.add_argument("--hours", type=float, default=24.0, help="hours of data to generate")
    parser.add_argument("--interval-s", type=int, default=10, help="seconds between two rows of a host")
    parser.add_argument("--values", choices=VALUE_KINDS, default="float", help="value type of the queried data")
    parser.add_argument("--seed", type=int, default=123)
    parser.add_argument("--runs", type=int, default=20, help="repetitions of each query type")
    parser.add_argument(
        "--budget-s", type=float, default=2.0, help="time budget for the repetitions of each query type"
    )
    parser.add_argument("--requests", type=int, default=20_000, help="number of requests in the one-point phase")
    parser.add_argument(
        "--quiet-s", type=float, help="seconds without file changes after which compaction is considered complete"
    )
    parser.add_argument("--out", type=Path, default=Path("var/bench"), help="directory for the results")
    parser.add_argument("--work", type=Path, default=None, help="directory for the servers' files")
    for phase in PHASES:
        parser.add_argument(f"--{phase}", action="append_const", const=phase, dest="phases", help="run this phase")
    return parser.parse_args()


def main() -> None:
    """Run the benchmark, compare the query results, print the report and write the result files."""
    arguments = options()
    stop_servers_on_signal()
    ticks = max(1, round(arguments.hours * 3600 / arguments.interval_s))
    plan = Plan(
        systems=installed_systems(arguments.systems),
        workload=Workload(arguments.scale, ticks, arguments.interval_s, arguments.values, seed=arguments.seed),
        phases=tuple(arguments.phases or PHASES),
        one_point_requests=arguments.requests,
        runs=arguments.runs,
        budget_s=arguments.budget_s,
        quiet_s=arguments.quiet_s,
    )
    where = machine()
    with tempfile.TemporaryDirectory(prefix="tsbs-", dir=arguments.work) as directory, Worker() as worker:
        run = Run(plan, Path(directory), worker)
        run.measure()
        compared = run.compared()
    title = (
        f"{arguments.scale} hosts, {arguments.hours:g} h, one row every {arguments.interval_s} s, "
        f"{arguments.values} values; "
        f"{where['processors']} cores, initial load average {where['load_average']:.1f}, {where['date']}"
    )
    text = f"{title}\n\n{markdown(table(plan.systems, lines(run.figures)))}\n{comparison(compared, run.failures)}"
    document = {"machine": where, "title": title, "figures": run.figures, "answers": compared, "failures": run.failures}
    write_results(arguments.out, "tsbs", document, text)
    if reason := plot(run.figures, title, arguments.out / "tsbs.png"):
        print_progress(reason)
    differs = any(verdict != "equal" for verdicts in compared.values() for verdict in verdicts.values())
    sys.exit(1 if differs or run.failures else 0)


if __name__ == "__main__":
    main()

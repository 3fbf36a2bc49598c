"""Compare DSDB with InfluxDB on home automation data: many single-field series that span many weeks.

    python -m benchmarks.household [--items 400] [--weeks 156] [--points-a-week 14] [--only import,questions]

The parts that --only can select:

    import        import in series order, then restart before everything is flushed
    questions     import in time order; measure queries, disk, memory, a restart and the first query after it
    measurements  both of the above, with many measurements of a few points each
    sparse        one request in which each line has a different field
    agents        nine measurements, in requests of 1,000 and of 100 lines
    one-point     one point per request, over 64 connections

Prints a table and writes household.json and household.md.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from pathlib import Path

from benchmarks._program import installed_systems, machine, stop_servers_on_signal, write_results
from benchmarks.household.data import MONDAY_NS, WEEK_S
from benchmarks.household.run import PARTS, Plan, Run
from benchmarks.tsbs.generator import Workload
from benchmarks.tsbs.report import Line, markdown, table
from benchmarks.tsbs.worker import Worker


def options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--systems", default="dsdb,influxdb", help="comma-separated; victoria-metrics is not queried")
    parser.add_argument("--items", type=int, default=400)
    parser.add_argument("--weeks", type=int, default=156, help="weeks of data; each week is one shard")
    parser.add_argument("--points-a-week", type=int, default=14, help="points per item and week")
    parser.add_argument(
        "--measurements",
        type=int,
        default=10_000,
        help="number of measurements in the measurements part, with ten points each",
    )
    parser.add_argument("--fields", type=int, default=8_000, help="number of fields in the sparse part")
    parser.add_argument("--agent-rows", type=int, default=54_000, help="number of rows in the agents part")
    parser.add_argument("--requests", type=int, default=20_000, help="number of requests in the one-point part")
    parser.add_argument("--seed", type=int, default=123)
    parser.add_argument("--only", default=",".join(PARTS), help="comma-separated parts to run")
    parser.add_argument("--limit-s", type=float, default=60.0, help="timeout for a query or a shutdown")
    parser.add_argument(
        "--import-limit-s", type=float, default=600.0, help="timeout for an import, and for flushing it"
    )
    parser.add_argument("--budget-s", type=float, default=1.0, help="time budget for the repetitions of each query")
    parser.add_argument(
        "--quiet-s", type=float, help="seconds without file changes after which compaction is considered complete"
    )
    parser.add_argument("--out", type=Path, default=Path("var/bench"), help="directory for the results")
    parser.add_argument("--work", type=Path, default=None, help="directory for the servers' files")
    return parser.parse_args()


def plan(arguments: argparse.Namespace) -> Plan:
    """Build the benchmark plan from the command-line options. Exit if a part or system is unknown."""
    parts = tuple(arguments.only.split(","))
    if strange := set(parts) - set(PARTS):
        sys.exit(f"unknown part {min(strange)}; choose from {', '.join(PARTS)}")

    def items(number: int, weeks: int, points: int) -> Workload:
        return Workload(number, weeks * points, WEEK_S // points, start_ns=MONDAY_NS, seed=arguments.seed)

    return Plan(
        systems=installed_systems(arguments.systems),
        household=items(arguments.items, arguments.weeks, arguments.points_a_week),
        measurements=items(arguments.measurements, 1, 10),
        agents=Workload(100, max(1, arguments.agent_rows // 900), seed=arguments.seed),
        sparse_fields=arguments.fields,
        parts=parts,
        one_point_requests=arguments.requests,
        limit_s=arguments.limit_s,
        import_limit_s=arguments.import_limit_s,
        budget_s=arguments.budget_s,
        quiet_s=arguments.quiet_s,
    )


def main() -> None:
    """Run the benchmark, compare the query results, print the report and write the result files."""
    arguments = options()
    stop_servers_on_signal()
    planned = plan(arguments)
    where = machine()
    with tempfile.TemporaryDirectory(prefix="household-", dir=arguments.work) as directory, Worker() as worker:
        run = Run(planned, Path(directory), worker)
        run.measure()
    failures = run.failures + run.differences()
    title = (
        f"{arguments.items:,} items, {arguments.weeks} weeks, {arguments.points_a_week} points per week; "
        f"{where['processors']} cores, initial load average {where['load_average']:.1f}, {where['date']}"
    )
    walls, cpus = (
        markdown(table(planned.systems, [Line(*named) for named in figures.items()]))
        for figures in (run.figures, run.cpu_figures)
    )
    text = f"{title}\n\n{walls}\nServer CPU time:\n\n{cpus}"
    text += "".join(f"\n- FAILED {failure}" for failure in failures) + ("\n" if failures else "")
    document = {"machine": where, "title": title, "figures": run.figures, "cpu": run.cpu_figures, "failures": failures}
    write_results(arguments.out, "household", document, text)
    sys.exit(1 if failures else 0)


if __name__ == "__main__":
    main()

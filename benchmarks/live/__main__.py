"""Measure DSDB, InfluxDB and VictoriaMetrics while agents write and Grafana dashboards refresh.

    python -m benchmarks.live [--systems influxdb,dsdb-1] [--phases live,kinds] [--seconds 10] [--keep DIR]

Phases: live (dashboards and agents), report (with a long report in addition), queries (one small query, no writes),
writes (bodies of 100 rows, no queries), and, only on request, kinds (the CPU time of each kind of panel).
Prints Markdown tables and writes live.json and live.md. Exits with status 1 if a request failed or a result differed.
"""

from __future__ import annotations

import argparse
import dataclasses
import json
import sys
import tempfile
import time
from pathlib import Path

from benchmarks._program import machine, names_from, print_progress, stop_servers_on_signal, write_results
from benchmarks.live.agents import Fleet
from benchmarks.live.deployments import LAYOUTS, Layout
from benchmarks.live.report import tables, verdicts
from benchmarks.live.run import DEFAULT_PHASES, PHASES, Plan, Run
from benchmarks.tsbs.systems import ServerFailed


def _parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--systems", type=names_from(LAYOUTS), default=tuple(LAYOUTS), help=",".join(LAYOUTS))
    parser.add_argument("--phases", type=names_from(PHASES), default=DEFAULT_PHASES, help=",".join(PHASES))
    parser.add_argument("--seconds", type=float, default=10.0, help="duration of the live and report phases")
    parser.add_argument("--warm-up-s", type=float, default=3.0, help="duration of the traffic before the first phase")
    parser.add_argument("--rounds", type=int, default=1, help="measure the systems in turn this often; report medians")
    parser.add_argument("--alternate", action="store_true", help="keep all systems up between short live phases")
    parser.add_argument("--hosts", type=int, default=50, help="number of monitored hosts")
    parser.add_argument("--days", type=float, default=14.0, help="length of the history")
    parser.add_argument("--address", default="127.0.0.1", help="loopback address on which the servers listen")
    parser.add_argument("--keep", type=Path, help="directory in which the loaded history is kept for later runs")
    parser.add_argument("--out", type=Path, default=Path("var/bench"), help="directory for the results")
    options = parser.parse_args()
    if min(options.seconds, options.days, options.hosts, options.rounds) <= 0:
        parser.error("--seconds, --days, --hosts and --rounds must be positive")
    if options.alternate and len({LAYOUTS[name].data_name for name in options.systems}) < len(options.systems):
        parser.error("--alternate cannot run two variants of one deployment, which share ports; choose with --systems")
    return options


def _installed_layouts(names: tuple[str, ...]) -> list[Layout]:
    layouts = []
    for name in names:
        if reason := LAYOUTS[name].system.missing():
            print_progress(f"SKIPPED: {reason}")
        else:
            layouts.append(LAYOUTS[name])
    return layouts or sys.exit("none of the systems is installed")


def _fleet(directory: Path, options: argparse.Namespace) -> Fleet:
    """Return the fleet whose history is in ``directory``. For a new directory, the history ends at the current time."""
    path = directory / "fleet.json"
    wanted = {"hosts": options.hosts, "days": options.days, "address": options.address}
    if not path.exists():
        path.write_text(json.dumps(wanted | {"end_ms": int(time.time()) // 10 * 10_000}))
    stored = json.loads(path.read_text())
    end_ms = stored.pop("end_ms")
    if stored != wanted:
        flags = " ".join(f"--{name} {value}" for name, value in stored.items())
        sys.exit(f"{directory} was loaded with {flags}; pass these options, or another directory to --keep")
    return Fleet(options.hosts, options.days, end_ms)


def _load_and_measure(run: Run, layouts: list[Layout], rounds: int) -> list[str]:
    """Load all deployments, then measure them in turn. Return the failures; a deployment that fails is skipped."""
    failures: dict[str, str] = {}
    for step in (run.load, *[run.measure] * rounds):
        for layout in layouts:
            if layout.name in failures:
                continue
            try:
                step(layout)
            except (ServerFailed, OSError, AssertionError) as error:  # wait_until raises AssertionError
                failures[layout.name] = f"{layout.name}: {str(error) or type(error).__name__}"
                print_progress(f"FAILED: {failures[layout.name]}")
    return list(failures.values())


def main() -> None:
    options = _parse_options()
    stop_servers_on_signal()
    layouts = _installed_layouts(options.systems)
    where = machine()
    if options.keep:
        options.keep.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="live-", dir=options.keep) as directory:
        scratch = Path(directory).resolve()
        loaded = options.keep or scratch
        fleet = _fleet(loaded, options)
        run = Run(Plan(fleet, options.phases, options.seconds, options.warm_up_s, options.address, loaded, scratch))
        failures = _load_and_measure(run, layouts, 0 if options.alternate else options.rounds)
        if options.alternate and not failures:
            run.alternate(layouts, options.rounds)
    title = (
        f"{fleet.hosts} hosts, {fleet.days:g} days, {options.rounds} x {options.seconds:g} s; "
        f"{where['processors']} cores, load average {where['load_average']:.1f} before the run, {where['date']}"
    )
    metrics = run.medians()
    document = {"machine": where, "fleet": dataclasses.asdict(fleet), "metrics": metrics, "failures": failures}
    write_results(options.out, "live", document, f"{title}\n\n{tables(metrics)}\n{verdicts(run.compared, failures)}")
    sys.exit(1 if failures else 0)


if __name__ == "__main__":
    main()

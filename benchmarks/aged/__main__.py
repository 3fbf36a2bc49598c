"""Measure how costs grow with ten times the history, for DSDB, Prometheus and VictoriaMetrics.

    python -m benchmarks.aged --only ingestion,lists --systems dsdb --size 0.1
    python -m benchmarks.aged --keep var/aged --build-only
    python -m benchmarks.aged --keep var/aged

Each scenario prints its tables when it ends. Failed requests and wrong results are reported, and the run continues.
The exit status is 1 if DSDB had any, but does not depend on the targets.

Measurements use copies of the histories, so kept histories can be reused until the following Tuesday. Delete KEEP/dsdb
to rebuild DSDB's histories with another version.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from pathlib import Path
from typing import Any

from benchmarks._program import machine, names_from, print_progress, stop_servers_on_signal, write_results
from benchmarks.aged.results import TARGET_HEADER
from benchmarks.aged.scenario import Options, Scenario
from benchmarks.aged.scenarios.chart import Chart
from benchmarks.aged.scenarios.churn import Churn
from benchmarks.aged.scenarios.deletes import Deletes
from benchmarks.aged.scenarios.ingestion import Ingestion
from benchmarks.aged.scenarios.large_shard import LargeShard
from benchmarks.aged.scenarios.lists import Lists
from benchmarks.aged.scenarios.replicas import Replicas
from benchmarks.aged.scenarios.shards import Shards
from benchmarks.aged.scenarios.window import Window
from benchmarks.aged.servers import DSDB, SERVERS
from benchmarks.tsbs.report import markdown
from benchmarks.tsbs.systems import HOST

SCENARIOS: dict[str, type[Scenario]] = {
    kind.name: kind for kind in (Ingestion, Lists, Churn, Chart, Window, Shards, Deletes, Replicas, LargeShard)
}


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", type=names_from(SCENARIOS), default=tuple(SCENARIOS), help=", ".join(SCENARIOS))
    parser.add_argument("--systems", type=names_from(SERVERS), default=tuple(SERVERS), help=", ".join(SERVERS))
    parser.add_argument("--size", type=float, default=1.0, help="factor for the amount of data; the targets assume 1")
    parser.add_argument("--keep", type=Path, help="directory in which the histories are kept for later runs")
    parser.add_argument("--build-only", action="store_true", help="build the histories in --keep, and exit")
    parser.add_argument("--bin", type=Path, help="directory with the dsdbd and dsdb of another installation")
    parser.add_argument("--timeout-s", type=float, default=120.0, help="time after which a request has failed")
    parser.add_argument("--host", default=HOST, help="the loopback address of the servers")
    parser.add_argument("--out", type=Path, default=Path("var/bench"), help="directory for the reports")
    arguments = parser.parse_args()
    if arguments.build_only and not arguments.keep:
        parser.error("--build-only needs --keep, because the histories would otherwise be deleted")
    if arguments.size <= 0:
        parser.error("--size must be positive")
    return arguments


def _report(scenario: Scenario, out: Path, host: dict[str, Any]) -> None:
    """Print the results of a scenario, and save them as ``aged-NAME.md`` and ``aged-NAME.json``."""
    table = scenario.table
    parts = [f"### {scenario.name}", " ".join([scenario.describe(), *scenario.notes]), table.text()]
    if scenario.targets:
        parts.append(markdown([TARGET_HEADER, *map(table.verdict, scenario.targets)]).rstrip())
    results = {f"{system} {age}x": column.cells for (system, age), column in table.columns.items()}
    document = {"machine": host, "size": scenario.options.size, "results": results}
    write_results(out, f"aged-{scenario.name}", document, "\n\n".join(parts) + "\n\n")
    sys.stdout.flush()


def main() -> None:
    arguments = _arguments()
    stop_servers_on_signal()
    host, has_failed = machine(), False
    missing = {name: reason for name in arguments.systems if (reason := SERVERS[name].missing())}
    for reason in missing.values():
        print_progress(f"SKIPPED: {reason}")
    systems = [name for name in arguments.systems if name not in missing]
    for name in arguments.only:
        with tempfile.TemporaryDirectory() as temporary:
            directory = Path(arguments.keep or temporary).resolve()
            options = Options(directory, systems, arguments.size, arguments.host, arguments.bin, arguments.timeout_s)
            scenario = SCENARIOS[name](options)
            if not scenario.cases:
                continue
            scenario.build()
            if arguments.build_only:
                print(f"### {name}\n\n{scenario.table.text()}\n", flush=True)
            else:
                scenario.run()
                _report(scenario, arguments.out, host)
            has_failed |= bool(scenario.table.failures(DSDB))
    sys.exit(int(has_failed))


if __name__ == "__main__":
    main()

"""The phases of the live benchmark, and the comparison of DSDB's results with InfluxDB's."""

from __future__ import annotations

import contextlib
import functools
import json
import shutil
import statistics
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

import numpy as np

from benchmarks._program import print_progress
from benchmarks.live.agents import BATCH_ROWS
from benchmarks.live.deployments import Deployment, Layout
from benchmarks.live.panels import DASHBOARD, REPORT, SMALL_QUERY
from benchmarks.live.traffic import Measurement, Traffic
from benchmarks.tsbs.compare import difference
from benchmarks.tsbs.systems import Dsdb, Influxdb, Influxdb2, ServerFailed

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from benchmarks.live.agents import Fleet

DEFAULT_PHASES = ("live", "report", "queries", "writes")
PHASES = (*DEFAULT_PHASES, "kinds")
KIND_PREFIX = "kind_cpu_ms: "
_TOLERANCE = 1e-9
"""The relative tolerance. A float sum depends on the order of addition, and a derivative magnifies the error."""
_BATCHES_PER_S = 300
"""The size of the ``writes`` phase, in requests per second of ``Plan.seconds``."""

Metrics = dict[str, float]


@dataclass(frozen=True)
class Plan:
    """The settings of a run.

    The directory ``loaded`` holds the loaded histories and InfluxDB's results, and ``scratch`` holds the working
    copies.
    """

    fleet: Fleet
    phases: tuple[str, ...]
    seconds: float
    warm_up_s: float
    host: str
    loaded: Path
    scratch: Path


class Run:
    """Measures deployments one at a time. Measure InfluxDB first, because its results are the reference."""

    def __init__(self, plan: Plan) -> None:
        self._plan = plan
        self._rounds: dict[str, list[Metrics]] = {}
        self.compared: dict[str, int] = {}
        """For each DSDB deployment, the number of results that were compared with InfluxDB's and were equal."""

    def medians(self) -> dict[str, Metrics]:
        """Return the metrics of each deployment, as the median of its rounds."""
        return {
            name: {key: statistics.median(metrics[key] for metrics in rounds) for key in rounds[0]}
            for name, rounds in self._rounds.items()
        }

    @functools.cached_property
    def _history(self) -> list[bytes]:
        return self._plan.fleet.history()

    def load(self, layout: Layout) -> None:
        """Write the history into a new deployment and stop it, unless an earlier run has done so."""
        plan = self._plan
        target = plan.loaded / layout.data_name
        if target.exists():
            return
        print_progress(f"{layout.name}: loading the history")
        root = plan.scratch / f"loading-{layout.name}"
        with Deployment(replace(layout, secured=False), root, plan.host, is_loading=True) as deployment:
            deployment.create_database()
            Traffic(deployment, plan.fleet).write(self._history, connections=2)
            deployment.settle_and_stop()
        root.rename(target)

    def measure(self, layout: Layout) -> None:
        """Run one round of the selected phases. Raise ServerFailed if a request fails or a result differs."""
        plan = self._plan
        root = plan.scratch / f"running-{layout.name}"
        with Deployment.from_copy(layout, plan.loaded / layout.data_name, root, plan.host) as deployment:
            pids = " ".join(str(server.process.pid) for server in deployment.servers if server.process)
            print_progress(f"{layout.name}: measuring (PID {pids})")
            traffic = Traffic(deployment, plan.fleet)
            traffic.run(plan.warm_up_s, DASHBOARD)
            self._verify(layout, traffic)
            metrics = self._run_queries(traffic)
            self._verify(layout, traffic)
            if "writes" in plan.phases:
                bodies = plan.fleet.batches(traffic.now_ms, round(plan.seconds * _BATCHES_PER_S))
                metrics["row_cpu_us"] = traffic.write(bodies).server_cpu_s * 1e6 / (len(bodies) * BATCH_ROWS)
        shutil.rmtree(root)
        self._rounds.setdefault(layout.name, []).append(metrics)

    def alternate(self, layouts: Sequence[Layout], rounds: int) -> None:
        """Start all deployments, and run the live phase on each in turn, so that they see the same host speeds."""
        plan, running = self._plan, []
        with contextlib.ExitStack() as stack:
            for layout in layouts:
                root = plan.scratch / f"running-{layout.name}"
                deployment = Deployment.from_copy(layout, plan.loaded / layout.data_name, root, plan.host)
                running.append((layout, traffic := Traffic(stack.enter_context(deployment), plan.fleet)))
                traffic.run(plan.warm_up_s, DASHBOARD)
            for layout, traffic in running * rounds:
                metrics = _dashboard_metrics("live", traffic.run(plan.seconds, DASHBOARD), plan.seconds)
                self._rounds.setdefault(layout.name, []).append(metrics)
            for layout, traffic in running:
                self._verify(layout, traffic)

    def _run_queries(self, traffic: Traffic) -> Metrics:
        phases, seconds = self._plan.phases, self._plan.seconds
        metrics: Metrics = {}
        if "live" in phases:
            metrics |= _dashboard_metrics("live", traffic.run(seconds, DASHBOARD), seconds)
        if "report" in phases:
            measured = traffic.run(seconds, DASHBOARD, with_report=True)
            metrics |= _dashboard_metrics("report", measured, seconds)
            metrics["report_s"] = statistics.median(measured.reports_s)
        if "queries" in phases:
            measured = traffic.run(seconds / 2, [SMALL_QUERY], with_agents=False)
            metrics["query_cpu_ms"] = measured.server_cpu_s * 1000 / len(measured.panels_s)
        if "kinds" in phases:
            metrics |= _cpu_by_kind(traffic, seconds / 10)
        return metrics

    def _verify(self, layout: Layout, traffic: Traffic) -> None:
        """Store InfluxDB's results, or compare the results of every DSDB node with those for the same rows."""
        path = self._plan.loaded / f"influxdb-results-{traffic.now_ms}.json"
        if layout.system in (Influxdb, Influxdb2):
            path.write_text(json.dumps(traffic.results()[0]))
        elif layout.system is Dsdb:
            count = 0
            if path.exists():
                expected = json.loads(path.read_text())
                for results in traffic.results():
                    require_equal(results, expected)
                    count += len(results)
            self.compared[layout.name] = self.compared.get(layout.name, 0) + count


def require_equal(results: dict[str, str], expected: dict[str, str]) -> None:
    """Raise ServerFailed if the result of a panel differs from InfluxDB's result."""
    for name, result in results.items():
        if found := difference(json.loads(result), json.loads(expected[name]), _TOLERANCE):
            raise ServerFailed(f"the result of '{name}' differs from InfluxDB's at {found}")


def _dashboard_metrics(phase: str, measured: Measurement, seconds: float) -> Metrics:
    metrics = {
        "panels_per_s": len(measured.panels_s) / seconds,
        "panel_cpu_ms": measured.server_cpu_s * 1000 / len(measured.panels_s),
        "cores": measured.server_cpu_s / measured.elapsed_s,
        "client_cores": measured.client_cpu_s / measured.elapsed_s,
    }
    for name, latencies_s in (("panel", measured.panels_s), ("write", measured.writes_s)):
        for percent in (50, 99):
            metrics[f"{name}_p{percent}_ms"] = float(np.percentile(latencies_s, percent)) * 1000
    return {f"{phase}_{key}": value for key, value in metrics.items()}


def _cpu_by_kind(traffic: Traffic, seconds: float) -> Metrics:
    """Return the CPU time of each kind of panel while the agents write, less the CPU time of the agents alone."""
    agents = traffic.run(2 * seconds, [])
    agent_cores = agents.server_cpu_s / agents.elapsed_s
    metrics = {}
    for panel in (*DASHBOARD, REPORT):
        is_report = panel is REPORT
        measured = traffic.run(seconds, [] if is_report else [panel], with_report=is_report)
        count = len(measured.panels_s) + len(measured.reports_s)
        metrics[KIND_PREFIX + panel.name] = (measured.server_cpu_s - agent_cores * seconds) * 1000 / count
    return metrics

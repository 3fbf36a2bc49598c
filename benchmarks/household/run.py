"""Runs the parts of the household benchmark. Each part starts a fresh server for each system in turn."""

from __future__ import annotations

import time
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any

import numpy as np

from benchmarks._program import print_progress
from benchmarks.household.queries import QueryTemplate, household_queries, measurements_queries
from benchmarks.tsbs.compare import difference_of_responses
from benchmarks.tsbs.report import number
from benchmarks.tsbs.run import FAILURES, fresh_server, note_failure
from benchmarks.tsbs.systems import InfluxApi, ServerFailed, System

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from benchmarks.tsbs.generator import Workload
    from benchmarks.tsbs.worker import Worker

PARTS = ("import", "questions", "measurements", "sparse", "agents", "one-point")
_BATCH_ROWS = 5_000
_MB = 1e6


@dataclass(frozen=True)
class Plan:
    """The settings of a benchmark run.

    ``limit_s`` is the timeout for a query or a shutdown, and ``import_limit_s`` is the timeout for an import.
    ``budget_s`` limits the total time for the repetitions of a query, which always runs at least once.
    """

    systems: tuple[str, ...]
    household: Workload
    measurements: Workload
    agents: Workload
    sparse_fields: int
    parts: tuple[str, ...] = PARTS
    connections: int = 2
    one_point_requests: int = 20_000
    one_point_connections: int = 64
    limit_s: float = 60.0
    import_limit_s: float = 600.0
    runs: int = 200
    budget_s: float = 1.0
    quiet_s: float | None = None


@dataclass
class Run:
    """A benchmark run, with its measurements and query responses keyed by name and then by system.

    The responses are compared at the end. ``cpu_figures`` contains the servers' CPU times, which are the results least
    affected by other processes on the host.
    """

    plan: Plan
    root: Path
    worker: Worker
    figures: dict[str, dict[str, float]] = field(default_factory=dict)
    cpu_figures: dict[str, dict[str, float]] = field(default_factory=dict)
    failures: list[str] = field(default_factory=list)
    answers: dict[str, dict[str, bytes]] = field(default_factory=dict)

    def measure(self) -> None:
        """Run every selected part on every system."""
        plan = self.plan
        household, many = plan.household, plan.measurements
        if "import" in plan.parts:
            self._each("household, by series", "household-by-series", household, self._import_and_stop)
        if "questions" in plan.parts:
            self._each(
                "household, by time",
                "household-by-time",
                household,
                self._import_and_query,
                household_queries(household),
            )
        if "measurements" in plan.parts:
            self._each("measurements, by series", "household-by-series", many, self._import_and_stop)
            self._each(
                "measurements, by time", "household-by-time", many, self._import_and_query, measurements_queries()
            )
        if "sparse" in plan.parts:
            fields = replace(plan.household, hosts=plan.sparse_fields, ticks=1)
            self._each("one field per line", "sparse", fields, self._import, rows=plan.sparse_fields)
        if "agents" in plan.parts:
            for rows in (1_000, 100):
                self._each(f"agents, {rows:,} lines per request", "devops", plan.agents, self._import, rows=rows)
        if "one-point" in plan.parts:
            self._each("one point per request", "household-by-time", plan.household, self._one_by_one)

    def _each(
        self, what: str, data: str, workload: Workload, phase: Any, *arguments: Any, rows: int = _BATCH_ROWS
    ) -> None:
        """Generate a data set, and run a phase with it on a fresh server of each system."""
        made = self.worker.make(what, data, workload, rows)
        print_progress(f"{what}: {made['rows']:,} lines, {made['size_bytes'] / _MB:.1f} MB")
        for name in self.plan.systems:
            with fresh_server(name, self.root / "server", self.plan.quiet_s, self.failures) as system:
                phase(system, what, made["rows"], *arguments)
        self.worker.drop(what)

    def _record(self, system: System, name: str, value: float) -> None:
        self.figures.setdefault(name, {})[system.name] = value
        print_progress(f"{system.name}: {name}: {number(value)}")

    def _record_failure(self, system: System, name: str, reason: str) -> None:
        """Record a failed measurement. Its row remains in the table, without a value."""
        self.figures.setdefault(name, {})
        note_failure(self.failures, f"{system.name}: {name}: {reason}")

    def _record_cpu(self, system: System, name: str, since_s: float, unit: float = 1.0) -> None:
        """Record the server's CPU time in excess of ``since_s``, multiplied by ``unit``."""
        self.cpu_figures.setdefault(name, {})[system.name] = (system.usage().cpu_s - since_s) * unit

    # --- phases

    def _import(self, system: System, what: str, rows: int) -> None:
        """Send all request bodies. Raise ServerFailed if the import times out."""
        before = system.usage()
        limit_s = self.plan.import_limit_s
        loaded = self.worker.load(what, system.write_target(), self.plan.connections, limit_s)
        if loaded["rows"] < rows:
            raise ServerFailed(f"{what}: import timed out after {limit_s:g} s: {loaded['rows']:,} of {rows:,} lines")
        more_bytes = system.usage().peak_rss_bytes - before.rss_bytes
        self._record_cpu(system, f"{what}: import, µs per line", before.cpu_s, 1e6 / rows)
        self._record(system, f"{what}: import, s", loaded["elapsed_s"])
        self._record(system, f"{what}: import, lines/s", rows / loaded["elapsed_s"])
        self._record(system, f"{what}: import, memory increase, MB", more_bytes / _MB)

    def _import_and_stop(self, system: System, what: str, rows: int) -> None:
        """Import the data, then restart the server before it has flushed everything."""
        self._import(system, what, rows)
        self._record(system, f"{what}: shutdown after the import, s", system.stop(self.plan.limit_s))
        self._record(system, f"{what}: startup after the import, s", system.start())

    def _import_and_query(self, system: System, what: str, rows: int, questions: Sequence[QueryTemplate]) -> None:
        """Import the data, wait for the flush, run the queries, and repeat the first query after a restart."""
        self._import(system, what, rows)
        before_s = system.usage().cpu_s
        written = f"{what}: flush and compaction, s"
        try:
            self._record(system, written, system.settle(self.plan.import_limit_s))
        except ServerFailed as error:
            self._record_failure(system, written, f"{error}; running the queries anyway")
        self._record_cpu(system, f"{what}: flush and compaction, s", before_s)
        self._record(system, f"{what}: disk, MB", system.data_bytes() / _MB)
        if not isinstance(system, InfluxApi):
            return
        for question in questions:
            self._repeat(system, what, question)
        self._record(system, f"{what}: memory after the queries, MB", system.usage().rss_bytes / _MB)
        self._record(system, f"{what}: shutdown, s", system.stop(self.plan.limit_s))
        self._record(system, f"{what}: startup, s", system.start())
        self._repeat(system, f"{what}: first query after a restart", questions[0], runs=1)

    def _repeat(self, system: InfluxApi, what: str, question: QueryTemplate, runs: int | None = None) -> None:
        """Repeat a query until ``budget_s`` is used up. A timeout or an error is recorded as a failure."""
        name, taken_ms = f"{what}: {question.name}, ms", []
        began_s, began_cpu_s = time.perf_counter(), system.usage().cpu_s
        try:
            with system.connect(self.plan.limit_s) as connection:
                for turn in range(runs or self.plan.runs):
                    path = system.influxql_path(question.text(self.plan.household, turn))
                    asked_s = time.perf_counter()
                    answer = system.get_result(connection, path, name)
                    taken_ms.append((time.perf_counter() - asked_s) * 1e3)
                    if turn == 0:
                        self.answers.setdefault(name, {})[system.name] = question.comparable(answer)
                    if time.perf_counter() - began_s > self.plan.budget_s:
                        break
        except TimeoutError:
            self._record_failure(system, name, f"timed out after {self.plan.limit_s:g} s")
            return
        except FAILURES as error:
            self._record_failure(system, name, str(error))
            return
        self._record(system, name, float(np.median(taken_ms)))
        self._record_cpu(system, name, began_cpu_s, 1e3 / len(taken_ms))

    def _one_by_one(self, system: System, what: str, rows: int) -> None:
        plan = self.plan
        before_s = system.usage().cpu_s
        count = min(rows, plan.one_point_requests)
        loaded = self.worker.one_by_one(what, system.write_target(), plan.one_point_connections, count)
        self._record_cpu(system, f"{what}: µs per request", before_s, 1e6 / count)
        self._record(system, f"{what}: requests/s", count / loaded["elapsed_s"])

    def differences(self) -> list[str]:
        """Describe the query results that differ from the result of the first system that responded."""
        found = []
        for name, answers in self.answers.items():
            (first, left), *others = answers.items()
            for other, right in others:
                if verdict := difference_of_responses(left, right):
                    found.append(f"{name}: {first} and {other} differ: {verdict}")
        return found

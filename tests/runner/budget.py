"""A pytest plugin that reports the CPU time of the fast tier, and lists the tests and modules that exceed their budget.

Times are scaled to a reference host by timing a fixed computation throughout the run. They still vary with the load and
with the test that happens to pay for an import, so an exceeded budget never fails the run. Processes that are forked by
``tests.live.preloaded`` are not children of the test process, and are not counted.
"""

from __future__ import annotations

import os
import statistics
import time
from collections import Counter
from collections.abc import Generator

import pytest

BUDGETS_S = {"test": 5.0, "module": 20.0, "tier": 450.0}
"""CPU seconds on the reference host. A test's budget covers its body; its fixtures count only towards its module."""
_REFERENCE_PROBE_S = 0.004
"""The CPU time of ``_probe_s`` on the reference host, a 2 GHz Xeon."""
_PROBE_INTERVAL_S = 1.0


def pytest_configure(config: pytest.Config) -> None:
    if config.option.markexpr == "not slow":
        config.pluginmanager.register(_Meter())
        config.pluginmanager.register(_Summary())


def _cpu_s() -> float:
    times = os.times()
    return time.process_time() + times.children_user + times.children_system


def _probe_s() -> float:
    """Return the CPU time of a fixed computation."""
    started_s = time.thread_time()
    sorted({str(number): number for number in range(8000)})
    return time.thread_time() - started_s


class _Meter:
    """Adds the CPU time to each report, in the process that runs the test."""

    def __init__(self) -> None:
        self._last_s = self._next_probe_s = 0.0

    def pytest_runtest_logstart(self) -> None:
        self._last_s = _cpu_s()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        now_s = _cpu_s()
        report.cpu_s = now_s - self._last_s
        if report.when == "teardown" and now_s >= self._next_probe_s:
            report.probe_s, self._next_probe_s = _probe_s(), now_s + _PROBE_INTERVAL_S
        self._last_s = now_s
        return report


class _Summary:
    """Adds up the reports of all workers."""

    def __init__(self) -> None:
        self._spent_s: Counter[tuple[str, str]] = Counter()
        self._probes_s: list[float] = []

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        cpu_s = getattr(report, "cpu_s", 0.0)  # The report of a crashed worker has none.
        self._spent_s["tier", ""] += cpu_s
        self._spent_s["module", report.nodeid.partition("::")[0]] += cpu_s
        if report.when == "call":
            self._spent_s["test", report.nodeid] += cpu_s
        if hasattr(report, "probe_s"):
            self._probes_s.append(report.probe_s)

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        if not any(self._probes_s):
            return
        scale = _REFERENCE_PROBE_S / statistics.fmean(self._probes_s)
        total_s = self._spent_s["tier", ""] * scale
        terminalreporter.section(f"{total_s:.0f} of {BUDGETS_S['tier']:.0f} CPU seconds, scaled by {scale:.2f}")
        excess = [
            f"{spent_s * scale:6.1f} s exceeds the {kind} budget of {BUDGETS_S[kind]:g} s  {name}".rstrip()
            for (kind, name), spent_s in self._spent_s.most_common()
            if spent_s * scale > BUDGETS_S[kind]
        ]
        for line in excess:
            terminalreporter.line(line, yellow=True)
        if excess:
            terminalreporter.line('To make these tests cheaper, see "CPU budget" in docs/development/README.md.')

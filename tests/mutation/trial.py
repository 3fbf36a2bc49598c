"""Finds the tests that reach each mutant, and decides whether they catch it."""

from __future__ import annotations

import importlib
import multiprocessing
import sys
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from hypothesis import Phase, settings

from tests.mutation.forked import Run, run_tests
from tests.mutation.mutants import Mutant
from tests.mutation.switches import Switches

_BASELINE_TIMEOUT_S = 300.0
_work: Callable[[Any], Any]


class Verdict(NamedTuple):
    """``outcome`` is "caught", "timeout" or "survived"."""

    mutant: Mutant
    outcome: str
    reason: str


@dataclass(eq=False)
class Trial:
    """A pytest plugin that replaces the test loop. ``budget_s`` limits the CPU time of the tests for one mutant."""

    package: Path
    mutants: Sequence[Mutant]
    report: Callable[[Verdict], None]
    jobs: int
    budget_s: float
    min_timeout_s: float = 30.0
    verdicts: list[Verdict] = field(default_factory=list)
    broken: list[str] = field(default_factory=list)
    """The tests that fail without a mutant, and are therefore not used."""

    def run(self, arguments: Sequence[str]) -> int:
        """Judge all mutants with the fast tests that ``arguments`` select, and return the exit code of pytest."""
        self._switches = Switches(self.package, self.mutants)
        assert not self._switches.modules.keys() & sys.modules.keys(), "the modules must not be imported yet"
        sys.meta_path.insert(0, self._switches)
        options = ["-qq", "-m", "not slow", "--tb=native", "--capture=sys", "--assert=plain", "-pno:cacheprovider"]
        return pytest.main([*options, *arguments], [self])

    def pytest_sessionstart(self) -> None:
        """Do not shrink failing examples, because only the failure matters."""
        settings.register_profile("mutation", settings.default, phases=[Phase.explicit, Phase.generate], database=None)
        settings.load_profile("mutation")

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        for module in self._switches.modules:
            importlib.import_module(module)
        self._items = {item.nodeid: item for item in session.items}
        files: dict[Path, list[str]] = defaultdict(list)
        for item in session.items:
            files[item.path].append(item.nodeid)
        print(f"Running {len(self._items)} tests without mutants.", flush=True)
        self._baseline = list(_in_parallel(self._run_unchanged, list(files.values()), self.jobs))
        self.broken = [run.test for runs in self._baseline for run in runs if run.outcome != "passed"]
        self._confirmed: dict[tuple[str, ...], bool] = {}
        for verdict in _in_parallel(self._judge, self.mutants, self.jobs):
            self.verdicts.append(verdict)
            self.report(verdict)
        return True

    def _run(self, tests: Sequence[str], mutant: str = "", timeout_s: float = _BASELINE_TIMEOUT_S) -> list[Run]:
        return run_tests([self._items[one] for one in tests], self._switches, mutant, timeout_s)

    def _run_unchanged(self, tests: list[str]) -> list[Run]:
        runs: list[Run] = []
        while len(runs) < len(tests):
            runs += self._run(tests[len(runs) :])
        return runs

    def _judge(self, mutant: Mutant) -> Verdict:
        files = [found for runs in self._baseline if (found := [run for run in runs if mutant.name in run.reached])]
        files.sort(key=lambda runs: _rank(mutant, runs))
        passed, spent_s = 0, 0.0
        for expected in files:
            if spent_s > self.budget_s:
                break
            timeout_s = self.min_timeout_s + 5 * max(run.wall_s for run in expected)
            runs = self._run([run.test for run in expected], mutant.name, timeout_s)
            if runs[-1].outcome != "passed" and self._pass_unchanged(tuple(run.test for run in runs)):
                return Verdict(mutant, "caught" if runs[-1].outcome == "failed" else "timeout", runs[-1].test)
            passed += sum(run.outcome == "passed" for run in runs)
            spent_s += sum(run.cpu_s for run in runs)
        reason = f"passed {passed} of the {sum(map(len, files))} tests that reach it" if files else "no test reaches it"
        return Verdict(mutant, "survived", reason)

    def _pass_unchanged(self, tests: tuple[str, ...]) -> bool:
        """Return False if the tests also fail without a mutant, for example because they depend on omitted tests."""
        if tests not in self._confirmed:
            self._confirmed[tests] = self._run(tests)[-1].outcome == "passed"
        return self._confirmed[tests]


def _rank(mutant: Mutant, runs: list[Run]) -> float:
    """Order test modules by cost, with a discount for those whose path suggests that they test the mutated code."""
    words = {mutant.subject.removesuffix("s"), *mutant.path.removesuffix(".py").split("/")}
    path = runs[0].test.partition("::")[0]
    return (0.1 + sum(run.cpu_s for run in runs)) / 10 ** sum(word in path for word in words)


def _in_parallel(work: Callable[[Any], Any], values: Sequence[Any], jobs: int) -> Iterator[Any]:
    global _work
    _work = work  # inherited through the fork, because collected tests cannot be sent to a process
    with ProcessPoolExecutor(jobs, multiprocessing.get_context("fork")) as pool:
        yield from pool.map(_do_work, values)


def _do_work(value: Any) -> Any:
    return _work(value)

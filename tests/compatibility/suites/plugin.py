"""The pytest plugin that runs a release's tests, in the directory that ``tree.py`` has built."""

from __future__ import annotations

import ast
import builtins
import functools
import importlib
import os
import sys
import urllib.request
from collections import Counter
from collections.abc import Generator
from pathlib import Path

import pytest
from _pytest.assertion import rewrite

from tests.compatibility.accepted import accepted
from tests.compatibility.suites import imports, reach, selection, tolerance, verdicts
from tests.compatibility.suites.imports import DRIVERS, ROOT
from tests.live.timing import EAGER_VARIABLE

_reaching_fixtures: set[pytest.FixtureDef] = set()
_USES_BEFORE = pytest.StashKey[int]()
_EXCLUDED = "They start no program of the working tree."


@functools.cache
def _is_released(path: str) -> bool:
    name = path.removeprefix(f"{ROOT}/")
    return name.startswith(("tests/", f"{imports.ALIAS}/")) and not selection.matches(name, DRIVERS)


def _is_helper(path: str) -> bool:
    return _is_released(path) and path.startswith(f"{ROOT}/tests/")


def _rewrite_asserts(module: ast.Module, source: bytes, path: str, config: pytest.Config) -> None:
    if _is_helper(path):
        tolerance.rewrite(module)
    _plain_rewrite(module, source, path, config)


def _setattr(patch: pytest.MonkeyPatch, target: object, *args: object, **kwargs: object) -> None:
    name = target if isinstance(target, str) else getattr(target, "__module__", getattr(target, "__name__", ""))
    if name.startswith(("dsdb", imports.ALIAS)) and _is_helper(sys._getframe(1).f_code.co_filename):
        pytest.skip("They patch internals.")
    _plain_setattr(patch, target, *args, **kwargs)


# The release's conftest.py is imported before any hook runs.
_plain_rewrite, rewrite.rewrite_asserts = rewrite.rewrite_asserts, _rewrite_asserts
_plain_setattr, pytest.MonkeyPatch.setattr = pytest.MonkeyPatch.setattr, _setattr
setattr(builtins, tolerance.NAME, tolerance)
reach.install()
imports.install(_is_released)
_helpers = [path.relative_to(ROOT) for path in ROOT.glob("tests/*/**/*.py") if _is_helper(str(path))]
_helpers = [path for path in _helpers if not path.name.startswith(("test_", "conftest"))]
pytest.register_assert_rewrite(*(".".join(path.with_suffix("").parts) for path in _helpers))
importlib.import_module("tests.live.released").released_environ = lambda *_: pytest.skip("They run an older release.")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--release", required=True)


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(Run(config))


class Run:
    """Selects and judges the tests in the workers, and sums up their reports in the main process."""

    def __init__(self, config: pytest.Config) -> None:
        self.config = config
        release = config.option.release
        self.accepted = accepted("test", release)
        self.entries = self.accepted + [
            one for one in selection.SELECTION.get("harmless", ()) if release in one["releases"]
        ]
        self.excluded: Counter[str] = Counter()
        self.results: dict[str, dict] = {}
        self.unused: list[str] = []

    def pytest_ignore_collect(self, collection_path: Path) -> bool | None:
        name = str(collection_path.relative_to(ROOT))
        if collection_path.is_dir():
            return (
                not any(selection.is_in_scope(str(one.relative_to(ROOT))) for one in collection_path.rglob("test_*.py"))
                or None
            )
        return not selection.is_in_scope(name) or None

    @pytest.hookimpl(tryfirst=True)
    def pytest_collection_modifyitems(self, items: list[pytest.Function]) -> None:
        @functools.cache
        def source_of(*functions: object) -> str:
            return selection.source_of(functions, _is_helper)

        reasons = {
            item: selection.exclusion(item.nodeid, source_of(item.function, *(one.func for one in _fixtures(item))))
            for item in items
        }
        items[:] = [item for item in items if not reasons[item]]
        self.config.hook.pytest_deselected(items=[item for item in reasons if reasons[item]])
        self.excluded.update(filter(None, reasons.values()))
        getattr(self.config, "workeroutput", {})["excluded"] = dict(self.excluded)

    @pytest.hookimpl(optionalhook=True)
    def pytest_testnodedown(self, node: object) -> None:
        self.excluded = Counter(getattr(node, "workeroutput", {}).get("excluded", self.excluded))

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef: pytest.FixtureDef) -> Generator[None]:
        before = reach.uses
        try:
            return (yield)
        finally:
            if reach.uses > before:
                _reaching_fixtures.add(fixturedef)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Function) -> Generator[None]:
        item.stash[_USES_BEFORE] = reach.uses
        tolerance.tolerated.clear()
        is_eager = selection.matches(item.nodeid, selection.SELECTION["eager_summaries"])
        os.environ[EAGER_VARIABLE] = "1" if is_eager else ""
        return (yield)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_call(self, item: pytest.Function) -> Generator[None]:
        """Add the URL parameters that select the behaviour of the release to the test's requests."""
        with pytest.MonkeyPatch.context() as patch:
            for index, entry in enumerate(self.entries):
                if "parameters" in entry and selection.matches(item.nodeid, entry["tests"]):
                    patch.setattr(urllib.request, "urlopen", _with_parameters(entry["parameters"]))
                    item.user_properties.append(("entry", index))
            return (yield)

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self, item: pytest.Function, call: pytest.CallInfo) -> Generator[None]:
        report = yield
        has_reached = (
            reach.uses > item.stash[_USES_BEFORE]
            or not _reaching_fixtures.isdisjoint(_fixtures(item))
            or item.nodeid.startswith("tests/client/")
        )
        report.user_properties += [("reached", has_reached), *(("tolerated", one) for one in tolerance.tolerated)]
        tolerance.tolerated.clear()
        if report.failed and call.excinfo:
            failure = call.excinfo.exconly()
            if found := [n for n, entry in enumerate(self.entries) if verdicts.explains(entry, item.nodeid, failure)]:
                report.user_properties += [("entry", index) for index in found]
                report.outcome, report.wasxfail = "skipped", "accepted difference"
        return report

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        result = self.results.setdefault(report.nodeid, {"entry": set(), "tolerated": set(), "reached": set()})
        for name, value in report.user_properties:
            result.setdefault(name, set()).add(value)
        if report.skipped and not hasattr(report, "wasxfail"):
            result["skipped"] = report.longrepr[2].removeprefix("Skipped: ")

    def pytest_sessionfinish(self, session: pytest.Session, exitstatus: int) -> None:
        option = self.config.option
        is_partial = option.keyword or option.markexpr or option.file_or_dir or option.lf or option.collectonly
        used = {test: result["entry"] for test, result in self.results.items() if "skipped" not in result}
        is_complete = not is_partial and not session.shouldfail and exitstatus <= pytest.ExitCode.TESTS_FAILED
        self.unused = verdicts.unused(self.entries, used, is_complete=is_complete)
        if self.unused and not hasattr(self.config, "workerinput"):
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        write = terminalreporter.write_line
        terminalreporter.section(f"tests of {self.config.option.release}")
        ran = {test: result for test, result in self.results.items() if "skipped" not in result}
        reached = [result for result in ran.values() if True in result["reached"]]
        write(f"{len(reached)} tests reached the working tree.")
        write(
            f"{sum(bool(one['tolerated']) for one in reached)} found other wording or additional keys; -v lists them."
        )
        entries = [min(one["entry"]) for one in reached if one["entry"]]
        write(f"{sum(index < len(self.accepted) for index in entries)} have an entry in accepted.toml.")
        write(f"{sum(index >= len(self.accepted) for index in entries)} fail for a harmless reason in selection.toml.")
        skipped = Counter(result["skipped"] for result in self.results.values() if "skipped" in result)
        for reason, count in (self.excluded + skipped + Counter({_EXCLUDED: len(ran) - len(reached)})).most_common():
            write(f"Not counted: {count} tests. {reason}")
        for test, result in ran.items() if self.config.option.verbose >= 0 else ():
            for difference in sorted(result["tolerated"]):
                write(f"tolerated in {test}: {difference}")
        for pattern in self.unused:
            write(f"FAILED: accepted.toml or selection.toml has an unused entry for {pattern}", red=True)


def _fixtures(item: pytest.Function) -> list[pytest.FixtureDef]:
    return [definitions[-1] for definitions in item._fixtureinfo.name2fixturedefs.values()]


def _with_parameters(parameters: dict[str, str]) -> object:
    urlopen = urllib.request.urlopen

    def open_with_parameters(request: urllib.request.Request, *args: object, **kwargs: object) -> object:
        if added := parameters.get(request.selector.partition("?")[0]):
            request.full_url += ("&" if "?" in request.full_url else "?") + added
        return urlopen(request, *args, **kwargs)

    return open_with_parameters

"""A pytest plugin that turns unexpected skips into failures. ``.ci/run`` enables it."""

from __future__ import annotations

from collections.abc import Generator
from pathlib import Path
from typing import TypeVar

import pytest

_Report = TypeVar("_Report", pytest.TestReport, pytest.CollectReport)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--expected-skips", metavar="FILE", help="fail a skipped test unless its reason starts with a line of FILE"
    )


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    return _checked((yield), item.config)


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(
    collector: pytest.Collector,
) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    return _checked((yield), collector.config)


def _checked(report: _Report, config: pytest.Config) -> _Report:
    name = config.getoption("expected_skips")
    if name and report.skipped and not hasattr(report, "wasxfail"):
        lines = Path(config.invocation_params.dir, name).read_text().splitlines()
        reason = report.longrepr[2].removeprefix("Skipped: ")
        if not any(line and reason.startswith(line) for line in lines):
            report.outcome, report.longrepr = "failed", f"unexpected skip (not listed in {name}): {reason}"
    return report

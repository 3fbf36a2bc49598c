"""A pytest plugin that sets the seeds of a run, and prints the command that repeats each failed test.

A test's own seed is a constant or a parameter, so the test ID and the Hypothesis profile determine it.
"""

from __future__ import annotations

import os
import random
import shlex
import sys
from collections.abc import Generator

import pytest
from hypothesis.internal.conjecture import providers

from tests.live.timing import STALLS_VARIABLE


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--stalls", metavar="SEED", help="stall real daemons and delay their metadata, to expose races")


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    if config.option.hypothesis_profile == "quick":
        # This profile needs no seed. However, Hypothesis also draws constants from the source of all imported modules,
        # so a test would get other examples when it is repeated alone. It has no setting for this.
        providers.is_local_module_file = lambda _: False
    elif config.option.hypothesis_seed is None:
        config.option.hypothesis_seed = str(random.randrange(10**9))
    if config.option.stalls:
        os.environ[STALLS_VARIABLE] = config.option.stalls


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed:
        flags = ("--hypothesis-profile", "--hypothesis-seed", "--stalls")
        options = [f"{flag}={value}" for flag in flags if (value := item.config.getoption(flag))]
        command = [sys.executable, "-m", "pytest", *options, item.config.cwd_relative_nodeid(item.nodeid)]
        section = ("To repeat this test", shlex.join(command))
        if hasattr(report.longrepr, "addsection"):  # --show-capture would hide a section of the report.
            report.longrepr.addsection(*section)
        else:
            report.sections.append(section)
    return report

"""Runs collected tests in a forked process, so that imports and collection are paid for only once."""

from __future__ import annotations

import contextlib
import multiprocessing
import os
import signal
import tempfile
import time
from collections.abc import Iterator, Sequence
from itertools import pairwise
from multiprocessing.connection import Connection
from typing import Any, NamedTuple

import pytest

from tests.mutation.switches import Switches


class Run(NamedTuple):
    """The result of one test. ``outcome`` is "passed", "failed" or "timeout"."""

    test: str
    outcome: str
    cpu_s: float = 0.0
    wall_s: float = 0.0
    reached: frozenset[str] = frozenset()


def run_tests(items: Sequence[pytest.Item], switches: Switches, mutant: str, timeout_s: float) -> list[Run]:
    """Run tests with a mutant switched on, up to the first one that fails or takes longer than ``timeout_s``."""
    receiver, sender = multiprocessing.Pipe(duplex=False)
    runs: list[Run] = []
    with receiver, tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as directory:
        if not (child := os.fork()):
            try:
                receiver.close()
                switches.active = mutant
                _Child(switches, sender).run(items, directory)
            finally:
                os._exit(0)
        sender.close()
        try:
            for item in items:
                try:
                    runs.append(receiver.recv() if receiver.poll(timeout_s) else Run(item.nodeid, "timeout"))
                except EOFError:
                    runs.append(Run(item.nodeid, "failed"))
                if runs[-1].outcome != "passed":
                    break
        finally:
            os.kill(child, signal.SIGKILL)
            with contextlib.suppress(ProcessLookupError):
                os.killpg(child, signal.SIGKILL)
            os.waitpid(child, 0)
    return runs


class _Child:
    """The pytest plugin that reports each test to the parent process."""

    def __init__(self, switches: Switches, sender: Connection) -> None:
        self._switches = switches
        self._sender = sender
        self._by_fixture: dict[str, set[str]] = {}

    def run(self, items: Sequence[pytest.Item], directory: str) -> None:
        os.setsid()
        for stream in (1, 2):
            os.dup2(os.open(os.devnull, os.O_WRONLY), stream)
        os.environ.update(PYTEST_DEBUG_TEMPROOT=directory)
        items[0].config.pluginmanager.register(self)
        for item, following in pairwise([*items, None]):
            self._switches.reached = set()
            cpu_s, wall_s = time.process_time(), os.times().elapsed
            item.config.hook.pytest_runtest_protocol(item=item, nextitem=following)
            shared = (self._by_fixture.get(name, ()) for name in item.fixturenames)
            reached = frozenset(self._switches.reached).union(*shared)
            self._sender.send(
                Run(item.nodeid, "passed", time.process_time() - cpu_s, os.times().elapsed - wall_s, reached)
            )

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef: pytest.FixtureDef[Any]) -> Iterator[None]:
        """Attribute the code that a shared fixture runs to every test that uses the fixture."""
        value = yield
        self._by_fixture[fixturedef.argname] = set(self._switches.reached)
        return value

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed:
            self._sender.send(Run(report.nodeid, "failed"))

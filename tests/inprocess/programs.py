"""Runs DSDB's command-line programs as simulated processes, on the clock of the open in-process cluster."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import io
import os
import signal
import subprocess
import sys
import tempfile
from concurrent.futures import Future
from typing import TYPE_CHECKING, Any

import pytest

import dsdb_cli.main
import dsdb_tools.__main__
import dsdbd.main
from tests.inprocess.scheduler import Process, current
from tests.inprocess.threads import replace_in_fibers
from tests.live import daemons

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

_STREAMS = ("stdin", "stdout", "stderr")
_running: dict[Process, dict[str, Any]] = {}
"""The standard streams of each running program."""
_patch = pytest.MonkeyPatch()


def run_cli(*words: object, stdin: str = "", timeout_s: float = 120.0) -> subprocess.CompletedProcess[str]:
    """Run ``dsdb`` with the test's environment, and capture its output. It also works in ``cluster.background``."""
    return run_program(dsdb_cli.main.run, *words, stdin=stdin, timeout_s=timeout_s)


def run_dsdbd(*words: object) -> subprocess.CompletedProcess[str]:
    """Run a command of ``dsdbd`` that starts no node, such as ``recover``."""
    return run_program(dsdbd.main._dispatch, *words)


def run_program(
    main: Callable[[list[str]], int], *words: object, stdin: str = "", timeout_s: float = 120.0
) -> subprocess.CompletedProcess[str]:
    """Call a program's main function with its arguments, in a simulated process with its own standard streams."""
    scheduler, arguments, process = daemons.timekeeper.scheduler, list(map(str, words)), Process()

    def run(exit_code: Future) -> None:
        try:
            exit_code.set_result(main(arguments))
        except SystemExit as stop:
            exit_code.set_result(stop.code)
        except Exception as error:
            exit_code.set_exception(error)

    def wait() -> subprocess.CompletedProcess[str]:
        with _standard_streams(process, stdin) as outputs:
            exit_code: Future = Future()
            scheduler.spawn(process, lambda: run(exit_code))
            try:
                code = exit_code.result(timeout_s)
            finally:
                process.exit(0)
            for stream in outputs:
                stream.seek(0)
            return subprocess.CompletedProcess(arguments, code, *(stream.read() for stream in outputs))

    return scheduler.run(wait)


class _Stream:
    """A standard stream that belongs to the calling program, or otherwise to the test."""

    def __init__(self, name: str) -> None:
        self._name, self.original = name, getattr(sys, name)

    def __getattr__(self, attribute: str) -> Any:
        streams = _running.get(fiber.process) if (fiber := current()) else None
        return getattr(streams[self._name] if streams else self.original, attribute)

    def __iter__(self) -> Iterator[str]:
        return iter(self.readline, "")


@contextlib.contextmanager
def _standard_streams(process: Process, stdin: str) -> Iterator[list[Any]]:
    with contextlib.ExitStack() as stack:
        outputs = [stack.enter_context(tempfile.TemporaryFile("w+", encoding="utf-8")) for _ in range(2)]
        source = io.TextIOWrapper(io.BufferedReader(io.BytesIO(stdin.encode())), "utf-8")
        if not _running:
            _install()
        _running[process] = dict(zip(_STREAMS, (source, *outputs), strict=True))
        try:
            yield outputs
        finally:
            del _running[process]
            if not _running:
                _uninstall()


def _install() -> None:
    """Keep the programs from changing or replacing the test process."""
    for name in _STREAMS:
        setattr(sys, name, _Stream(name))
    replace_in_fibers(_patch, signal, "signal", lambda *_: signal.SIG_DFL)
    replace_in_fibers(_patch, gc, "set_threshold", lambda *_: None)
    replace_in_fibers(_patch, gc, "freeze", lambda: None)
    replace_in_fibers(_patch, os, "execv", lambda _, words: sys.exit(dsdb_tools.__main__.main(words[1:])))
    replace_in_fibers(_patch, asyncio.events, "new_event_loop", asyncio.SelectorEventLoop)


def _uninstall() -> None:
    _patch.undo()
    for name in _STREAMS:
        if isinstance(stream := getattr(sys, name), _Stream):  # pytest replaces the streams after each test
            setattr(sys, name, stream.original)

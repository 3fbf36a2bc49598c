"""Runs a benchmark in the test process, so that its daemons are forked like other test daemons."""

from __future__ import annotations

import contextlib
import io
import signal
import subprocess
import sys
from collections.abc import Callable

import pytest


def run_main(main: Callable[[], None], *arguments: object) -> subprocess.CompletedProcess[str]:
    """Call a program's ``main`` with a command line, and return its exit code and output."""
    command, output, errors, code = [main.__module__, *map(str, arguments)], io.StringIO(), io.StringIO(), 0
    with contextlib.ExitStack() as stack, contextlib.redirect_stdout(output), contextlib.redirect_stderr(errors):
        stack.enter_context(pytest.MonkeyPatch.context()).setattr(sys, "argv", command)
        for number in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
            stack.callback(signal.signal, number, signal.getsignal(number))
        try:
            main()
        except SystemExit as end:
            code = end.code or 0
    if isinstance(code, str):
        errors.write(code)
        code = 1
    return subprocess.CompletedProcess(command, code, output.getvalue(), errors.getvalue())

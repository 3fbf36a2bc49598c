"""Runs `dsdb backup` and `dsdb restore` in the test process."""

from __future__ import annotations

import contextlib
import io
from dataclasses import dataclass
from typing import TYPE_CHECKING

from dsdb_tools.backup import program
from tests.live import daemons

if TYPE_CHECKING:
    from pathlib import Path


@dataclass
class Run:
    """The exit code and output of a command."""

    code: int
    output: str


def run(*words: str | Path) -> Run:
    """Run ``dsdb backup`` or ``dsdb restore`` in-process; starting a process takes longer than most backups."""
    output = io.StringIO()
    with contextlib.redirect_stderr(output), contextlib.redirect_stdout(output):
        code = daemons.timekeeper.run(lambda: program.run([str(word) for word in words], {}))
    return Run(code, output.getvalue())


def must_run(*words: str | Path) -> str:
    done = run(*words)
    assert done.code == 0, done.output
    return done.output

"""Runs `dsdb backup` and `dsdb restore` in the process of the test."""

from __future__ import annotations

import contextlib
import io
from dataclasses import dataclass
from typing import TYPE_CHECKING

from dsdb_tools.backup import program

if TYPE_CHECKING:
    from pathlib import Path


@dataclass
class Run:
    """What a run of the program gave."""

    code: int
    output: str


def run(*words: str | Path) -> Run:
    """Run ``dsdb backup`` or ``dsdb restore``, in this process: starting another one takes longer than most backups."""
    output = io.StringIO()
    with contextlib.redirect_stderr(output), contextlib.redirect_stdout(output):
        code = program.run([str(word) for word in words], {})
    return Run(code, output.getvalue())


def must_run(*words: str | Path) -> str:
    done = run(*words)
    assert done.code == 0, done.output
    return done.output

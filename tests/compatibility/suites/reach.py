"""Counts the uses of the working tree's programs and client, to find the tests that only exercise their release."""

from __future__ import annotations

import functools
import importlib
import sys
from typing import Any

from tests.compatibility.suites.imports import PROGRAMS
from tests.inprocess import programs
from tests.live import daemons, preloaded

uses = 0


def install() -> None:
    starters = [(daemons.Daemon, "start"), (preloaded.ForkedProcess, "__init__"), (programs, "run_program")]
    for owner, name in starters + [(importlib.import_module(module), name) for module, name in PROGRAMS.items()]:
        setattr(owner, name, _counted(getattr(owner, name)))
    sys.addaudithook(_count_process)


def _counted(function: Any) -> Any:
    @functools.wraps(function)
    def counted(*args: Any, **kwargs: Any) -> Any:
        global uses
        uses += 1
        return function(*args, **kwargs)

    return counted


def _count_process(event: str, arguments: tuple) -> None:
    global uses
    if event == "subprocess.Popen" and any(
        name in str(arguments[1]) for name in ("dsdb_cli.main", "bin/dsdb", "import dsdb")
    ):
        uses += 1

"""Gives a release's tests the internals of that release, and the programs of the working tree.

A test may import a constant or an encoder that the working tree has since moved or removed. In the files of the
release, ``import dsdbd.x`` therefore loads ``released.dsdbd.x``. Everywhere else, including the in-process cluster
and other processes, the name refers to the working tree.
"""

from __future__ import annotations

import builtins
import contextlib
import importlib
import sys
from collections.abc import Callable
from pathlib import Path

ROOT = Path(__file__).parents[3]
"""The working tree or, in the process that runs a release's tests, the extracted release."""
DRIVERS = (
    "tests/compatibility",
    "tests/inprocess",
    "tests/cli/preloaded_cli.py",
    "tests/live/daemons.py",
    "tests/live/preloaded.py",
    "tests/live/sql/preloaded_worker.py",
    "tests/live/timing.py",
    "tests/rules/conftest.py",
    "tests/rules/privileges/roles.py",
)
"""The helpers that start DSDB's programs. They use its internals, so they are copied from the working tree."""
ALIAS = "released"
PACKAGES = ("dsdbd", "dsdb_cli", "dsdb_tools")
PROGRAMS = {
    "dsdb_cli.main": "run",
    "dsdb_cli.commands.node": "run_node",
    "dsdb_tools.backup.program": "run",
    "dsdb_tools.diagnosis.program": "run",
    "dsdb_tools.offline.program": "run",
}
"""The functions that tests call with a command line, by module. They are always the working tree's."""
CURRENT = ("dsdbd.version", "dsdbd.meta.identity")
"""The modules through which tests learn the version and the disk format of the daemon that they run."""


def install(is_released: Callable[[str], bool]) -> None:
    """Redirect the imports in the files for whose path ``is_released`` is true."""
    plain_import, plain_import_module = builtins.__import__, importlib.import_module

    def is_redirected(name: str, scope: dict | None) -> bool:
        if name.partition(".")[0] not in PACKAGES or not is_released((scope or {}).get("__file__") or ""):
            return False
        return name not in CURRENT or scope["__name__"].startswith(ALIAS)

    def redirecting_import(name, globals=None, locals=None, fromlist=(), level=0):  # noqa: A002 - as in the builtin
        if level or not is_redirected(name, globals):
            return plain_import(name, globals, locals, fromlist, level)
        module = plain_import(f"{ALIAS}.{name}", globals, locals, fromlist)
        return module if fromlist else getattr(module, name.partition(".")[0])

    def redirecting_import_module(name, package=None):
        prefix = f"{ALIAS}." if is_redirected(name, sys._getframe(1).f_globals) else ""
        return plain_import_module(prefix + name, package)

    builtins.__import__, importlib.import_module = redirecting_import, redirecting_import_module
    for name, function in PROGRAMS.items():
        with contextlib.suppress(ModuleNotFoundError):  # a program that the release does not have
            setattr(plain_import_module(f"{ALIAS}.{name}"), function, getattr(plain_import_module(name), function))

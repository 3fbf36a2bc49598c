"""Command line and environment for a Python process that imports the same code as the current process."""

from __future__ import annotations

import os
import sys
from pathlib import Path

TOOLS_MODULE = "dsdb_tools"
"""The module that implements ``backup``, ``restore``, ``import``, ``report`` and ``doctor``."""
PARENT_VARIABLE = "DSDBD_PARENT_PID"
"""The variable with the PID of a node that a tool must not outlive."""


def module_command(module: str) -> list[str]:
    """Return the command that runs ``module`` with the options of the current interpreter.

    The Debian package relies on these options to ignore the system's Python packages.
    """
    flags = {"-S": sys.flags.no_site, "-s": sys.flags.no_user_site, "-B": sys.flags.dont_write_bytecode}
    return [sys.executable, "-P", *(option for option, is_set in flags.items() if is_set), "-m", module]


def module_environment(*, hidden_prefixes: tuple[str, ...] = ()) -> dict[str, str]:
    """Return the environment for ``module_command``, without the variables that start with ``hidden_prefixes``."""
    hidden = (*hidden_prefixes, "PYTHON") if sys.flags.ignore_environment else hidden_prefixes
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(hidden)}
    return inherited | {"PYTHONPATH": os.pathsep.join(str(Path(entry).absolute()) for entry in sys.path)}

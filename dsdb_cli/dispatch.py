"""Selects the program that handles a `dsdb` command line, and locates the daemon executable."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Callable, Mapping, Sequence
from enum import Enum
from pathlib import Path
from typing import NoReturn

from dsdb_cli.errors import ShellError
from dsdbd.text.flags import Kind, flag_name

DAEMON = "dsdbd"
START = "start"
"""The Trueno-compatible command that starts a node: ``start -h NAME --cluster FILE``."""
DAEMON_COMMANDS = frozenset({START, "config", "run", "version", "backup", "restore", "report", "doctor", "help"})
DAEMON_FLAGS = frozenset({"config", "join", "hostname", "cluster", "pidfile", "cpuprofile", "memprofile"})

_HOST = re.compile(r"^--?(h|host)(?=$|=)")


class Program(Enum):
    """A program that a `dsdb` command line can select."""

    SHELL = "shell"
    DAEMON = "daemon"
    STATUS = "status"
    TOP = "top"
    DEMO = "demo"
    NODE = "node"
    TOKEN = "token"  # noqa: S105 - the name of a command
    IMPORT = "import"
    EXPORT = "export"


CLI_COMMANDS = frozenset(program.value for program in Program if program not in (Program.SHELL, Program.DAEMON))


def _first_argument(args: Sequence[str], shell_flags: Mapping[str, Kind]) -> int:
    """Return the index of the first argument that is neither a shell flag nor a flag's value."""
    index = 0
    while index < len(args) and (kind := shell_flags.get(flag_name(args[index]) or "")) is not None:
        index += 1 if kind is Kind.SWITCH or "=" in args[index] else 2
    return index


def command_first(args: Sequence[str], shell_flags: Mapping[str, Kind]) -> Sequence[str]:
    """Return the arguments with the command moved to the front: ``-ssl status`` becomes ``status -ssl``."""
    index = _first_argument(args, shell_flags)
    if index < len(args) and args[index] in DAEMON_COMMANDS | CLI_COMMANDS:
        return [args[index], *args[:index], *args[index + 1 :]]
    return args


def choose_program(args: Sequence[str], shell_flags: Mapping[str, Kind]) -> Program:
    """Select the program from the first argument, or from a flag that only the daemon accepts.

    A flag's value is not treated as a flag, so ``-execute -config`` selects the shell.
    """
    first = args[0] if args else ""
    if first in DAEMON_COMMANDS:
        return Program.DAEMON
    if first in CLI_COMMANDS:
        return Program(first)
    index = _first_argument(args, shell_flags)
    if index < len(args) and flag_name(args[index]) in DAEMON_FLAGS:
        return Program.DAEMON
    return Program.SHELL


def daemon_args(args: Sequence[str]) -> list[str]:
    """Translate arguments for the daemon: ``start`` becomes ``run``, and its ``-h`` flag becomes ``-hostname``."""
    if args[:1] != [START]:
        return list(args)
    # As the last argument, -h has no value and requests help.
    named = [_HOST.sub("-hostname", word) for word in args[1:-1]]
    return ["run", *named, *(re.sub(r"^--?h(ost)?=", "-hostname=", word) for word in args[1:][-1:])]


def daemon_candidates(program: str, executable: str, on_path: str | None) -> list[Path]:
    """Return the candidate paths of the daemon executable.

    The candidates are next to this program, next to its symlink target, next to the interpreter, and in PATH.
    """
    candidates = []
    if os.sep in program:
        candidates += [Path(program).absolute().with_name(DAEMON), Path(program).resolve().with_name(DAEMON)]
    candidates.append(Path(executable).with_name(DAEMON))
    if on_path is not None:
        candidates.append(Path(on_path))
    return candidates


def find_daemon(is_program: Callable[[Path], bool] = lambda path: os.access(path, os.X_OK)) -> Path:
    """Return the path of the daemon executable. Raises ShellError if it cannot be found."""
    import shutil  # imported here to keep startup fast

    for candidate in daemon_candidates(sys.argv[0], sys.executable, shutil.which(DAEMON)):
        if is_program(candidate):
            return candidate
    raise ShellError(
        f"Cannot find the daemon {DAEMON} next to {Path(sys.argv[0]).name} or in PATH: install the daemon, or add "
        "its directory to PATH."
    )


def exec_daemon(args: Sequence[str]) -> NoReturn:
    """Replace this process with the daemon, passing on the arguments. Raises ShellError on failure."""
    program = find_daemon()
    sys.stdout.flush()
    sys.stderr.flush()
    try:
        os.execv(program, [DAEMON, *daemon_args(args)])  # noqa: S606 - the user requested this program
    except OSError as error:
        raise ShellError(f"Cannot start {program}: {error.strerror}") from error

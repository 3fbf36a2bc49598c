"""Renders the completion function for zsh."""

from __future__ import annotations

import re
import shlex
from collections.abc import Sequence

from case_statement import case_branches
from commands import Command, Flag

_SCRIPT = r"""
# Completes the arguments of the command $1.
_dsdb_command() {
    local curcontext=$curcontext state state_descr line
    local -a flags subcommands operands
    local -A opt_args
    case $1 in
@CASES@
    *) return 1 ;;
    esac

    # Every flag can also be written with two hyphens.
    (( ${words[(I)--*]} )) && flags+=(-${^flags})
    if (( $#subcommands )); then
        operands=('(-)1: :->subcommand' '(-)*:: :->arguments')
    elif (( ! $#operands )); then
        operands=('*: :_nothing')
    fi
    _arguments -C : $flags $operands && return
    case $state in
    subcommand) _describe command subcommands ;;
    arguments) _dsdb_command "$1 $words[1]" ;;
    *) return 1 ;;
    esac
}

_dsdb_command $service
"""


def zsh_script(programs: Sequence[Command]) -> str:
    """Return the body of the function that completes the given programs."""
    return _SCRIPT.replace("@CASES@", case_branches(programs, _assignments))


def _assignments(command: Command) -> str:
    lines = ["flags=(", *(f"    {shlex.quote(_specification(flag))}" for flag in command.flags), ")"]
    if command.subcommands:
        entries = (shlex.quote(f"{one.name}:{one.summary}") for one in command.subcommands)
        lines += ["subcommands=(", *(f"    {entry}" for entry in entries), ")"]
    elif command.takes_paths:
        lines.append("operands=('*:file:_files')")
    return "\n".join(f"        {line}" for line in (*lines, ";;"))


def _specification(flag: Flag) -> str:
    """Return a flag's specification for ``_arguments``."""
    description = re.sub(r"[][:\\]", r"\\\g<0>", flag.description)
    if not flag.takes_value:
        return f"-{flag.name}[{description}]"
    action = f"({' '.join(flag.choices)})" if flag.choices else " "
    if flag.takes_path:
        action = f"{{compadd {' '.join(flag.choices)}; _files}}" if flag.choices else "_files"
    return f"-{flag.name}=[{description}]:{flag.name}:{action}"

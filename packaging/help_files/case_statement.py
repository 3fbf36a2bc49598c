"""Renders the `case` statement with which the bash and zsh completions select a command."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from commands import Command


def case_branches(programs: Sequence[Command], body_of: Callable[[Command], str]) -> str:
    """Return the branches for all commands. Commands with identical bodies share one branch."""
    patterns: dict[str, list[str]] = {}
    for program in programs:
        for words, command in program.walk():
            patterns.setdefault(body_of(command), []).append(f"'{' '.join(words)}'")
    return "\n".join(f"    {' | '.join(names)})\n{body}" for body, names in patterns.items())

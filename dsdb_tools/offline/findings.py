"""Prints the messages of an offline import, and counts the problems that determine its exit status."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path


class Findings:
    """Prints the messages of an offline import, each distinct message once.

    ``problems`` counts the messages about data that was not imported.
    """

    def __init__(self, show: Callable[[str], None]) -> None:
        self._show = show
        self._shown: set[str] = set()
        self.problems = 0

    def note(self, message: str) -> None:
        """Print a message that does not affect the exit status."""
        if message not in self._shown:
            self._shown.add(message)
            self._show(message)

    def problem(self, message: str) -> None:
        """Report data that the import could not read or store. Such a problem makes the exit status nonzero."""
        line = f"error: {message}"
        self.problems += line not in self._shown
        self.note(line)

    def dangling(self, path: Path) -> bool:
        """Report a path if it is a link whose target cannot be reached, and return whether it is."""
        is_dangling = os.path.islink(path) and not os.access(path, os.F_OK)  # noqa: PTH114 - never raises
        if is_dangling:
            self.problem(f"{path} was not read: it is a link to {path.readlink()}, which does not exist")
        return is_dangling

    def unreadable(self, path: object, error: OSError) -> None:
        """Report a file or directory that the operating system cannot read."""
        advice = "; run the command with sudo" if isinstance(error, PermissionError) else ""
        self.problem(f"{path} was not read: {error.strerror or error}{advice}")

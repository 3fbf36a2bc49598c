"""Registry of the health checks of this node: each component registers its own.

A check has a name that does not change, so that programs can tell one fault from another; its sentence is for people.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple

PASS, WARN, FAIL = "pass", "warn", "fail"
NOTICE = "notice"
"""The status of an expected condition, such as a consequence of a pause. It does not affect the node's health."""


class Check(NamedTuple):
    """One finding of a health check; ``status`` is NOTICE, WARN or FAIL."""

    name: str
    status: str
    message: str


class HealthRegistry:
    """Collects the failed checks of all components."""

    def __init__(self) -> None:
        self._checks: list[Callable[[], Iterable[Check]]] = []

    def register(self, checks: Callable[[], Iterable[Check]]) -> None:
        """Add the checks of a component; the function gives those that fail now."""
        self._checks.append(checks)

    def register_warnings(self, name: str, problems: Callable[[], Iterable[str]]) -> None:
        """Add a component whose problems are warnings of one check."""
        self.register(lambda: [Check(name, WARN, message) for message in problems()])

    def failed(self) -> list[Check]:
        """The failed checks, failures before warnings; empty when the node is healthy."""
        found = [check for checks in self._checks for check in checks() if check.status != NOTICE]
        return sorted(found, key=lambda check: check.status != FAIL)

    def notices(self) -> list[str]:
        """Return the messages about expected conditions."""
        return [check.message for checks in self._checks for check in checks() if check.status == NOTICE]

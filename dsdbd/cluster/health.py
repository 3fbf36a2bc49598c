"""The registry in which each component of this node registers its health checks.

Each check has a stable name for monitoring tools and a human-readable message.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple

PASS, WARN, FAIL = "pass", "warn", "fail"
NOTICE = "notice"
"""The health check status for an expected condition, such as a node that is paused for maintenance.

This status does not affect the node's health.
"""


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
        """Register a function that returns a component's currently failing checks."""
        self._checks.append(checks)

    def register_warnings(self, name: str, problems: Callable[[], Iterable[str]]) -> None:
        """Register a function whose messages are reported as warnings of the check ``name``."""
        self.register(lambda: [Check(name, WARN, message) for message in problems()])

    def failed(self) -> list[Check]:
        """Return the failed checks, failures before warnings; the list is empty if the node is healthy."""
        found = [check for checks in self._checks for check in checks() if check.status != NOTICE]
        return sorted(found, key=lambda check: check.status != FAIL)

    def notices(self) -> list[str]:
        """Return the informational health messages, which describe expected conditions and are not failures."""
        return [check.message for checks in self._checks for check in checks() if check.status == NOTICE]

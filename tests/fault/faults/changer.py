"""Runs changes of the cluster as faults, one at a time, concurrently with the other faults."""

from __future__ import annotations

import subprocess
import threading
import time
from collections.abc import Callable
from typing import TYPE_CHECKING

from tests.fault.faults.lost_metadata import lose_metadata
from tests.fault.faults.membership import drain, join, replace
from tests.fault.faults.renewals import renew_concurrently, renew_secret

if TYPE_CHECKING:
    from tests.fault.faults.nemesis import Nemesis
    from tests.fault.nodes.node import FaultNode

_DISTURBED_S = 45.0
_FAILURES = (OSError, RuntimeError, subprocess.TimeoutExpired)
"""Errors of a membership change that was not completed; a TimeoutError is an OSError."""
CHANGES: dict[str, Callable[[Nemesis, FaultNode], list[int]]] = {
    "drain": drain,
    "join": join,
    "replace": replace,
    "secret": renew_secret,
    "concurrent_secrets": renew_concurrently,
    "lost_metadata": lose_metadata,
}


class MembershipChanger:
    """Runs one membership change at a time, concurrently with other faults, and records failures in the history."""

    def __init__(self, nemesis: Nemesis) -> None:
        self._nemesis = nemesis
        self._thread: threading.Thread | None = None
        self._deferred: dict[str, int] = {}
        self._started: set[str] = set()
        self._started_s = 0.0

    def request(self, kind: str, pick: int) -> None:
        """Start a change. If a change is running, defer the request if its kind has never run, or skip it."""
        if not self._is_busy() or kind not in self._started:
            self._deferred.setdefault(kind, pick)
        self.start_deferred()

    def start_deferred(self) -> None:
        """Start the oldest deferred change, unless a change is running."""
        if self._deferred and not self._is_busy():
            kind = next(iter(self._deferred))
            self._started.add(kind)
            self._started_s = time.monotonic()
            self._thread = threading.Thread(target=self._run, args=(kind, self._deferred.pop(kind)), daemon=True)
            self._thread.start()

    def finish_if_overdue(self) -> None:
        """Wait for a change that faults keep interrupting, because it prevents other changes, faults and checks."""
        if time.monotonic() - self._started_s > _DISTURBED_S:
            self.end()

    def _is_busy(self) -> bool:
        return self._thread is not None and self._thread.is_alive()

    def end(self) -> None:
        """Wait until the last change is completed or has failed."""
        if self._thread is not None:
            self._thread.join()

    def _run(self, kind: str, pick: int) -> None:
        nemesis, begun_s = self._nemesis, time.monotonic()
        nodes = tuple(nemesis.nodes)
        touched: list[int] = []
        try:
            touched = CHANGES[kind](nemesis, nodes[pick % len(nodes)])
        except _FAILURES as error:
            nemesis.history.add("stuck", why=f"{kind}: {error}")
        nemesis.count(kind)
        ended_s = round(time.monotonic(), 3)
        times = {"begun": round(begun_s, 3), "struck": round(begun_s, 3), "healed": ended_s, "ready_s": 0.0}
        nemesis.history.add("fault", name=kind, nodes=touched, touched=touched, ready=True, **times)

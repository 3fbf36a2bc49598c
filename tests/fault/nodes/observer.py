"""The observer, which continuously polls /health, /ready and /cluster/status (``dsdb status``) on every node.

It records an endpoint's messages in the history whenever they change. ``checks/health.py`` matches them to faults.
"""

from __future__ import annotations

import http.client
import json
import re
import threading
import time
from collections.abc import Sequence
from typing import Any

from tests.fault.nodes.node import HTTP_PORT, FaultNode
from tests.fault.workload.history import History

_POLL_S = 0.2
_STATUS_POLL_S = 0.4
_TIMEOUT_S = 1.5
"""The timeout after which a node is recorded as silent. The cluster status has a longer timeout."""
_STATUS_TIMEOUT_S = 4.0
_CHANGING = re.compile(r"\d+(\.\d+)?(?=s\b| bytes)")
SILENT = "silent"


def messages_of(page: str, document: dict[str, Any]) -> list[str]:
    """Return the problems that an endpoint reports, with durations and sizes replaced by N.

    The result is ``check: message`` for /health, the reason for /ready, and ``down: address`` plus all problems for
    /cluster/status.
    """
    match page:
        case "health":
            found = [f"{one['name']}: {one['message']}" for one in document.get("checks", [])]
        case "ready":
            found = [] if document.get("status") == "ready" else [f"not ready: {document.get('message', '')}"]
        case _:
            found = [f"down: {one['tcp_addr']}" for one in document.get("nodes", []) if one["state"] != "up"]
            found += document.get("problems", [])
    return sorted({_CHANGING.sub("N", one) for one in found})


class Observer:
    """Runs two polling threads per node until ``stop`` is called. ``nodes`` may change in the meantime."""

    def __init__(self, nodes: Sequence[FaultNode], history: History) -> None:
        self._nodes = nodes
        self._history = history
        self._ending = threading.Event()
        self._threads: list[threading.Thread] = []

    def start(self) -> None:
        """Start polling."""
        self._thread = threading.Thread(target=self._follow_members, daemon=True)
        self._thread.start()

    def _follow_members(self) -> None:
        known: set[int] = set()
        while not self._ending.wait(_POLL_S):
            for node in tuple(self._nodes):
                if node.number not in known:
                    known.add(node.number)
                    self._observe(node)

    def _observe(self, node: FaultNode) -> None:
        for pages, period_s in (
            ({"health": "/health", "ready": "/ready"}, _POLL_S),
            ({"status": "/cluster/status"}, _STATUS_POLL_S),
        ):
            thread = threading.Thread(target=self._poll, args=(node, pages, period_s), daemon=True)
            thread.start()
            self._threads.append(thread)

    def stop(self) -> None:
        """Stop all threads."""
        self._ending.set()
        self._thread.join()
        for thread in self._threads:
            thread.join()

    def _poll(self, node: FaultNode, pages: dict[str, str], period_s: float) -> None:
        timeout_s = _STATUS_TIMEOUT_S if "status" in pages else _TIMEOUT_S
        connection = http.client.HTTPConnection(node.host, HTTP_PORT, timeout=timeout_s)
        last: dict[str, list[str]] = {}
        due_s = time.monotonic() + period_s
        # A pause after a slow response would be added to the measured delay of the next report.
        while not self._ending.wait(max(0.0, due_s - time.monotonic())) and node in self._nodes:
            due_s = time.monotonic() + period_s
            for page, path in pages.items():
                asked_s = time.monotonic()
                messages = self._fetch(node, connection, page, path)
                if messages != last.get(page):
                    last[page] = messages
                    self._history.add("page", node=node.number, page=page, asked=round(asked_s, 3), messages=messages)
        connection.close()

    @staticmethod
    def _fetch(node: FaultNode, connection: http.client.HTTPConnection, page: str, path: str) -> list[str]:
        if not node.alive or node.paused:
            connection.close()
            return [SILENT]
        try:
            connection.request("GET", path)
            with connection.getresponse() as answer:
                document = json.loads(answer.read())
        except (OSError, ValueError, http.client.HTTPException):
            connection.close()
            return [SILENT]
        return messages_of(page, document)

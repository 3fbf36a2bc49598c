"""Secret renewals as faults: one renewal, or concurrent renewals on all nodes, while other faults are injected."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from tests.fault.faults.nemesis import Nemesis
    from tests.fault.nodes.node import FaultNode

_AMONG_FAULTS_S = 10.0
"""How long a renewal is retried while faults continue. It needs all nodes, so it is allowed to fail in this time."""
_WITHOUT_FAULTS_S = 30.0
_CONCURRENT_ROUNDS = 3
_PAUSE_S = 0.1


def renew_secret(nemesis: Nemesis, node: FaultNode) -> list[int]:
    """Renew the secret. Raises TimeoutError if that fails even while no fault is injected."""
    if _retry(node, _AMONG_FAULTS_S):
        with nemesis.suspended():
            if error := _retry(node, _WITHOUT_FAULTS_S):
                raise TimeoutError(f"the secret is not renewed within {_WITHOUT_FAULTS_S:g} s without faults: {error}")
    return []


def renew_concurrently(nemesis: Nemesis, node: FaultNode) -> list[int]:
    """Run renewals on all nodes concurrently. A later renewal succeeds only if the nodes still accept each other."""
    nodes = tuple(nemesis.nodes)
    with ThreadPoolExecutor(len(nodes)) as pool:
        for _ in range(_CONCURRENT_ROUNDS):
            nemesis.history.add("renewals", errors=list(pool.map(_renew, nodes)))
        # While faults are active, most renewals fail at their first step, before they can interfere with each other.
        with nemesis.suspended():
            nemesis.history.add("renewals", errors=list(pool.map(_renew, nodes)))
    return renew_secret(nemesis, node)


def _retry(node: FaultNode, timeout_s: float) -> str:
    """Retry a renewal until it succeeds or times out, and return the last error."""
    deadline_s = time.monotonic() + timeout_s
    while (error := _renew(node)) and time.monotonic() < deadline_s:
        time.sleep(_PAUSE_S)
    return error


def _renew(node: FaultNode) -> str:
    """Run the command on a node's host, and return its error message or an empty string."""
    succeeded, output = node.run_dsdb("node", "renew-secret")
    return "" if succeeded else output.strip() or "the command failed without a message"

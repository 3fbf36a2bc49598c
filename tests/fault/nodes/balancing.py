"""Observes automatic balancing and shard transfers."""

from __future__ import annotations

import json
import time
from collections.abc import Iterable
from pathlib import Path

from tests.fault.nodes.members import moves
from tests.fault.nodes.node import FaultNode
from tests.fault.workload.history import History

_POLL_S = 0.5


def completed_moves(logs: Iterable[Path]) -> int:
    """Count the completed shard transfers in daemon logs, which survive crashes, unlike counters."""
    return sum(path.read_bytes().count(b"shard copy complete") for path in logs)


def activity(node: FaultNode) -> str:
    """Return what keeps the cluster from being balanced and idle, or ""."""
    try:
        if under_way := moves(node):
            return f"{len(under_way)} moves are under way, such as {under_way[0]}"
        status = json.loads(node.request("GET", "/cluster/status")[1])["balancing"]
    except (OSError, KeyError, ValueError) as error:
        return f"node {node.number} does not report its moves: {error}"
    return "" if status and status["state"] == "balanced" else f"the state of balancing is {status}"


def watch_until_quiet(nodes: list[FaultNode], history: History, quiet_s: float, until_s: float) -> None:
    """Record the activity until there has been none for ``quiet_s``, or until there is some after ``until_s``."""
    logs = [node.log_path for node in nodes]
    completed, active_s = completed_moves(logs), time.monotonic()
    while True:
        before, completed = completed, completed_moves(logs)
        why = activity(nodes[0]) or ("a move has just completed" if completed > before else "")
        history.add("balancing", activity=why)
        now_s = time.monotonic()
        active_s = now_s if why else active_s
        if now_s > (until_s if why else active_s + quiet_s):
            return
        time.sleep(_POLL_S)

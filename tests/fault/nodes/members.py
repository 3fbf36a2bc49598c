"""Membership commands, sent as ``dsdb node`` sends them."""

from __future__ import annotations

import json
import time
from collections.abc import Sequence
from typing import Any

from tests.fault.nodes.node import FaultNode

_PAUSE_S = 0.3
_SINGLE_ROUND = ("add", "rebalance")
"""The commands whose plan is applied once. While shards grow, every further plan would find something to move."""


def data_ids(nodes: Sequence[FaultNode], asked: FaultNode) -> dict[int, int]:
    """Map node numbers to data node IDs, as reported by ``asked``. Raises OSError."""
    rows = {one["name"]: one.get("values", []) for one in asked.query("SHOW SERVERS")[0]["series"]}
    hosts = {node.host: node.number for node in nodes}
    found = {row[2].partition(":")[0]: row[0] for row in rows["data_nodes"]}
    return {hosts[host]: number for host, number in found.items() if host in hosts}


def change_members(nodes: Sequence[FaultNode], op: str, timeout_s: float, **members: int) -> None:
    """Send a command to the first reachable node until it completes, retrying after errors and timeouts.

    Raises TimeoutError with the last response.
    """
    deadline_s = time.monotonic() + timeout_s
    last, has_started = "no node runs", False
    while time.monotonic() < deadline_s:
        for node in nodes:
            if not node.alive or node.paused:
                continue
            try:
                if has_started and op in _SINGLE_ROUND and not moves(node):
                    return
                answer, last = _send(node, {"op": op, **members})
            except (OSError, ValueError) as error:
                last = str(error)
                continue
            if answer.get("done"):
                return
            has_started = has_started or bool(answer.get("moves"))
            break
        time.sleep(_PAUSE_S)
    raise TimeoutError(f"{op} {members} is not completed within {timeout_s:g} s: {last}")


def _send(node: FaultNode, command: dict[str, Any]) -> tuple[dict[str, Any], str]:
    """Send a command unless shard transfers are running. Return the document if it succeeded, and the response."""
    if under_way := moves(node):
        return {}, f"{len(under_way)} moves under way, such as {under_way[0]}"
    body = json.dumps(command).encode()
    status, answer = node.request("POST", "/cluster/apply", body, timeout_s=15.0)
    text = answer.decode(errors="replace")
    return json.loads(answer) if status == 200 else {}, f"{status}: {text[:300]}"


def moves(node: FaultNode) -> list[dict[str, Any]]:
    """Return the running shard transfers, as reported by ``node``. Raises OSError or ValueError."""
    status, body = node.request("GET", "/cluster/moves")
    if status != 200:
        raise OSError(f"{status}: {body[:200]!r}")
    found = json.loads(body)
    return list(found["moves"] if isinstance(found, dict) else found)

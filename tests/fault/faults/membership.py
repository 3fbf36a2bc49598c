"""Membership changes as faults: nodes join, drain, are removed and replaced while other faults are injected."""

from __future__ import annotations

import contextlib
import json
import time
from typing import TYPE_CHECKING

from tests.fault.nodes.balancing import activity, completed_moves
from tests.fault.nodes.members import change_members, data_ids, moves
from tests.fault.nodes.node import READY_TIMEOUT_S, FaultNode

if TYPE_CHECKING:
    from collections.abc import Callable

    from tests.fault.faults.nemesis import Nemesis

MOVE_TIMEOUT_S = 480.0
"""The timeout for a membership change, which moves shards while other faults are injected."""
_DISTURBED_S = 15.0
REMOVED_CODE = 13
_PAUSE_S = 0.1


def data_id(nemesis: Nemesis, number: int) -> int:
    """Return a node's data node ID, as reported by the first reachable node. Raises TimeoutError."""
    deadline_s = time.monotonic() + READY_TIMEOUT_S
    while time.monotonic() < deadline_s:
        for node in tuple(nemesis.nodes):
            if node.alive and not node.paused:
                with contextlib.suppress(OSError, KeyError, ValueError):
                    return data_ids(nemesis.nodes, node)[number]
        time.sleep(_PAUSE_S)
    raise TimeoutError(f"no node answers with the data id of node {number}")


def drain(nemesis: Nemesis, node: FaultNode) -> list[int]:
    """Drain all shards from a node, then rebalance shards back onto it."""
    number = data_id(nemesis, node.number)
    change_members(nemesis.nodes, "drain", MOVE_TIMEOUT_S, node=number)
    change_members(nemesis.nodes, "cancel", MOVE_TIMEOUT_S, node=number)
    change_members(nemesis.nodes, "rebalance", MOVE_TIMEOUT_S)
    return []


def join(nemesis: Nemesis, _: FaultNode) -> list[int]:
    """Add a node, let automatic balancing fill it, and remove it.

    Balancing pauses during outages, so other faults are suspended until the moves start, and again to let them finish.
    """
    fresh = nemesis.join()

    def has_shards() -> bool:
        return completed_moves([fresh.log_path]) > 0

    try:
        _wait_without_faults(nemesis, fresh, "start", lambda: has_shards() or bool(moves(fresh)))
        time.sleep(_DISTURBED_S)
        _wait_without_faults(nemesis, fresh, "finish", lambda: has_shards() and not activity(fresh))
    finally:
        remove(nemesis, fresh)
    return [fresh.number]


def _wait_without_faults(nemesis: Nemesis, node: FaultNode, step: str, is_done: Callable[[], bool]) -> None:
    with nemesis.suspended():
        deadline_s = time.monotonic() + MOVE_TIMEOUT_S
        while time.monotonic() < deadline_s:
            with contextlib.suppress(OSError, ValueError):
                if is_done():
                    return
            time.sleep(_PAUSE_S)
        raise TimeoutError(
            f"the moves to node {node.number} do not {step}: {activity(node) or 'the state is balanced'}"
        )


def remove(nemesis: Nemesis, node: FaultNode) -> None:
    """Remove a node, which moves its shards away. Its daemon then exits with ``REMOVED_CODE``."""
    nemesis.hold(node)
    node.wanted = False
    change_members(nemesis.nodes, "remove", MOVE_TIMEOUT_S, node=data_id(nemesis, node.number))
    assert node.process is not None
    code = node.process.wait(READY_TIMEOUT_S)
    if code != REMOVED_CODE:
        nemesis.history.add("exit", node=node.number, code=code, log=node.log_tail())
    nemesis.leave(node)


def kill_permanently(nemesis: Nemesis, node: FaultNode) -> None:
    """Kill a node whose vote will not return, once the other voters form a majority. Raises TimeoutError.

    A cluster has only two voters for a moment after a removal or an address change. A loss then needs a recovery.
    """
    deadline_s = time.monotonic() + READY_TIMEOUT_S
    with nemesis.suspended():
        while time.monotonic() < deadline_s:
            with contextlib.suppress(OSError, KeyError, TypeError, ValueError):
                if json.loads(node.request("GET", "/cluster/status")[1])["losses_borne"]["metadata"] > 0:
                    node.kill()
                    return
            time.sleep(_PAUSE_S)
    raise TimeoutError(f"the metadata would not survive the loss of node {node.number}")


def replace(nemesis: Nemesis, lost: FaultNode) -> list[int]:
    """Kill a node permanently and replace it with a new node at a different address."""
    nemesis.hold(lost)
    kill_permanently(nemesis, lost)
    nemesis.history.add("state", node=lost.number, healthy=False)
    try:
        fresh = nemesis.join()
        old, new = data_id(nemesis, lost.number), data_id(nemesis, fresh.number)
        others = [node for node in nemesis.nodes if node is not lost]
        change_members(others, "replace", MOVE_TIMEOUT_S, node=old, to=new)
    finally:
        nemesis.leave(lost)
    return [lost.number, fresh.number]

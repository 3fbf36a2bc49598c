"""Scenarios: fixed sequences of faults, made for broken builds and for membership changes."""

from __future__ import annotations

import time
from collections.abc import Callable

from tests.fault.faults import membership
from tests.fault.faults.nemesis import Nemesis
from tests.fault.faults.schedule import Fault
from tests.fault.nodes.node import READY_TIMEOUT_S

_LOAD_S = 2.5


def _fault(kind: str, length_s: float) -> Fault:
    return Fault(kind, (0, 0), length_s, 0.0, 0.0)


def power(nemesis: Nemesis) -> None:
    """Cut the power to all nodes simultaneously, under load."""
    time.sleep(_LOAD_S)
    nemesis.inject(_fault("power_cut_all", 0.1))
    time.sleep(1.0)


def away(nemesis: Nemesis) -> None:
    """Take one node down, and restart the nodes that hold its hints before it returns."""
    first, second, third = nemesis.nodes
    third.kill()
    nemesis.history.add("state", node=third.number, healthy=False)
    time.sleep(_LOAD_S)
    for node in (first, second):
        node.kill()
        node.start()
    for node in (first, second):
        node.wait_ready(READY_TIMEOUT_S)
    third.start()
    third.wait_ready(READY_TIMEOUT_S)
    nemesis.history.add("state", node=third.number, healthy=True)
    nemesis.faults += 3


def leaders(nemesis: Nemesis) -> None:
    """Isolate two successive Raft leaders."""
    for _ in range(2):
        time.sleep(_LOAD_S / 2)
        nemesis.inject(_fault("isolate_leader", 4.0))


def link(nemesis: Nemesis) -> None:
    """Break one link of a healthy cluster, for long enough that every node responds to several reads."""
    time.sleep(_LOAD_S)
    nemesis.inject(_fault("link", 20.0))


def pause(nemesis: Nemesis) -> None:
    """Pause one node under load."""
    time.sleep(_LOAD_S)
    nemesis.inject(_fault("pause", 3.0))
    time.sleep(_LOAD_S)
    nemesis.revive()


def shrink(nemesis: Nemesis) -> None:
    """Shrink a cluster from five nodes to three under load."""
    for node in list(nemesis.nodes)[:2:-1]:
        membership.remove(nemesis, node)
        nemesis.count("remove")


def replace(nemesis: Nemesis) -> None:
    """Kill a node permanently and replace it under load."""
    time.sleep(_LOAD_S)
    membership.replace(nemesis, nemesis.nodes[-1])
    nemesis.count("replace")


def upgrade(nemesis: Nemesis) -> None:
    """Upgrade nodes from the first release one at a time under load, killing each node to restart it."""
    for node in tuple(nemesis.nodes):
        time.sleep(_LOAD_S)
        node.environ.clear()
        nemesis.inject(_fault("kill", 0.5))
        nemesis.nodes.append(nemesis.nodes.pop(0))
        nemesis.inject(_fault("pause", 1.0))
    time.sleep(_LOAD_S)


SCENARIOS: dict[str, Callable[[Nemesis], None]] = {
    "power": power,
    "away": away,
    "leaders": leaders,
    "link": link,
    "pause": pause,
    "shrink": shrink,
    "replace": replace,
    "upgrade": upgrade,
}

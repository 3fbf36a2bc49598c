"""The schedule of faults: a pure function of the seed, so that a run can be repeated."""

from __future__ import annotations

import random
from collections.abc import Collection, Iterator
from dataclasses import dataclass

WEIGHTS = {
    "kill": 10,
    "kill_leader": 6,
    "pause": 8,
    "pause_leader": 5,
    "power_cut": 7,
    "isolate": 8,
    "isolate_leader": 5,
    "one_way": 6,
    "bridge": 5,
    "link": 5,
    "link_one_way": 5,
    "loss": 6,
    "delay": 5,
    "disk_full": 5,
    "disk_stall": 5,
    "slow_disk": 4,
    "slow_link": 4,
    "clock": 4,
    "clock_leader": 4,
    "unmounted": 4,
    "kill_all": 2,
    "kill_zone": 3,
    "power_cut_all": 3,
    "rolling": 2,
    "join": 2,
    "replace": 2,
    "drain": 4,
    "rename": 4,
    "reload": 3,
    "secret": 2,
    "concurrent_secrets": 3,
    "lost_metadata": 2,
}
KINDS = tuple(WEIGHTS)
MEMBERSHIP = frozenset({"join", "replace", "drain", "secret", "concurrent_secrets", "lost_metadata"})
"""Cluster changes, which run concurrently with other faults.

- ``join``: a node joins, receives its share of the shards from automatic balancing, and is removed.
- ``replace``: a node is lost permanently and replaced.
- ``drain``: a node is drained and then refilled, which requires more nodes than replicas.
- ``secret``, ``concurrent_secrets``: the secret is renewed on one node, or on all nodes concurrently.
- ``lost_metadata``: a node loses its metadata directory and is recovered.
"""
ALONE = frozenset({"kill_all", "kill_zone", "power_cut_all", "rolling"})
"""Faults that affect all nodes or a whole zone. They never overlap other faults."""
RESTARTS = frozenset({"kill", "kill_leader", "power_cut", "rename"})
"""Faults of one node that are healed by starting its daemon."""
LINKS = frozenset({"link", "link_one_way"})
"""Single broken links. They are not paired with other faults, because both ends must still reach a third node."""
CLOCKS = frozenset({"clock", "clock_leader"})
"""Clock faults, during which a write is guaranteed to supersede only writes that are several seconds older."""
LENGTH_S = {
    "kill": (0.2, 3.0),
    "power_cut": (0.2, 2.0),
    "rename": (0.2, 2.0),
    "reload": (0.0, 0.1),
    "secret": (0.0, 0.0),
    "concurrent_secrets": (0.0, 0.0),
    "lost_metadata": (0.0, 0.0),
    "unmounted": (2.0, 4.0),
    "rolling": (0.0, 0.0),
    "join": (0.0, 0.0),
    "replace": (0.0, 0.0),
    "drain": (0.0, 0.0),
    "link": (6.0, 10.0),
    "link_one_way": (6.0, 10.0),
    "disk_stall": (0.5, 3.0),
    "slow_disk": (6.0, 12.0),
    "slow_link": (6.0, 12.0),
}
_LENGTH_S = (0.5, 4.0)
_PAUSE_S = (0.2, 0.8)
_TWO_AT_ONCE = 0.45


@dataclass(frozen=True)
class Fault:
    """One scheduled fault.

    ``victims`` holds random numbers, which are taken modulo the node count when the fault starts. ``pause_s`` is the
    delay before the fault. ``amount`` is its severity from 0 to 1, interpreted according to its kind.
    """

    kind: str
    victims: tuple[int, int]
    length_s: float
    pause_s: float
    amount: float
    with_next: bool = False


def schedule(seed: int, kinds: Collection[str] = KINDS) -> Iterator[Fault]:
    """Yield an endless schedule: each kind once in random order, then weighted random kinds."""
    chance = random.Random(seed)
    first = sorted(kinds)
    chance.shuffle(first)
    names = sorted(kinds)
    weights = [WEIGHTS[name] for name in names]
    while True:
        kind = first.pop() if first else chance.choices(names, weights)[0]
        low, high = LENGTH_S.get(kind, _LENGTH_S)
        yield Fault(
            kind=kind,
            victims=(chance.randrange(1 << 16), chance.randrange(1 << 16)),
            length_s=round(chance.uniform(low, high), 2),
            pause_s=round(chance.uniform(*_PAUSE_S), 2),
            amount=chance.random(),
            with_next=kind not in ALONE | LINKS | MEMBERSHIP and chance.random() < _TWO_AT_ONCE,
        )

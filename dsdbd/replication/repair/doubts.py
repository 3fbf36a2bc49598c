"""The reasons for doubting that a replica is complete, and the purposes that tolerate them. Performs no I/O."""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable


class Doubt(enum.StrEnum):
    """A reason why a replica may lack acknowledged points. Nodes exchange the values, so never change one."""

    CLOSED = "closed"
    """The node is down, or its storage is not open."""
    TAKEOVER = "takeover"
    """The node is a new owner, and is fetching the last writes of the previous owners."""
    STALLED_TAKEOVER = "stalled_takeover"
    MISSED_WRITES = "missed_writes"
    """A coordinator has hints for the node, or may be writing to the other owners without it."""
    PENDING_HINTS = "pending_hints"
    """The same for a shard's only owner, which can miss only the writes at level ``any``."""
    UNCOMPARED = "uncompared"
    """No comparison with a majority has followed a restart, an outage, a rejected write or a corrupt file."""
    STALE_MAJORITY = "stale_majority"
    """Most owners, including this one, missed the writes of a stopped coordinator, so they agree with each other."""
    CRASHED_COORDINATOR = "crashed_coordinator"
    """A coordinator may have crashed between acknowledging a write and storing its hints."""
    CORRUPT = "corrupt"
    """Repair has not restored the rows of a corrupt or missing file."""
    LOST = "lost"
    """The shard's only replica was lost with its disk, possibly on another node, and nobody has acknowledged it."""


class Purpose(enum.Enum):
    """What a replica is needed for. All purposes except the first and the last repair the replica beforehand."""

    DEFAULT_READ = 0
    QUORUM_READ = 1
    BACKUP = 2
    REWRITE = 3
    """A schema change, or the early end of a shard group."""
    DOWNSAMPLING = 4
    """A rewrite after which no missed point can be added."""
    REMOVAL = 5
    """Removing another replica of the shard. Its node keeps the files until an owner has all their rows."""


# fmt: off
TOLERATED: dict[str, tuple[bool, ...]] = {
    #                           default quorum  backup  rewrite down-   removal
    #                           read    read                    sampling
    Doubt.CLOSED:              (False,  False,  False,  False,  False,  False),
    Doubt.TAKEOVER:            (False,  False,  False,  False,  False,  True),
    Doubt.STALLED_TAKEOVER:    (False,  False,  False,  False,  False,  False),
    Doubt.MISSED_WRITES:       (False,  True,   True,   True,   False,  False),
    Doubt.PENDING_HINTS:       (True,   True,   True,   True,   False,  False),
    Doubt.UNCOMPARED:          (False,  True,   True,   True,   False,  False),
    Doubt.STALE_MAJORITY:      (False,  True,   True,   True,   False,  True),
    Doubt.CRASHED_COORDINATOR: (False,  True,   True,   True,   False,  True),
    Doubt.CORRUPT:             (False,  False,  False,  False,  False,  False),
    Doubt.LOST:                (True,   True,   False,  False,  False,  True),
}
# fmt: on

_CATCHING_UP = "may be missing writes until hinted handoff and repair have finished"
TEXTS: dict[str, str] = {
    Doubt.CLOSED: "is not available, because the node is down or its storage is not open",
    Doubt.TAKEOVER: "may be missing writes until it has caught up with the previous owners",
    Doubt.STALLED_TAKEOVER: "may be missing writes, because too few of the previous owners are reachable",
    Doubt.MISSED_WRITES: _CATCHING_UP,
    Doubt.PENDING_HINTS: _CATCHING_UP,
    Doubt.UNCOMPARED: "may be missing writes until it has been compared with the other owners",
    Doubt.STALE_MAJORITY: "may be missing writes that a stopped node could not deliver to most owners",
    Doubt.CRASHED_COORDINATOR: "may be missing writes until the last writes of a failed node have been repaired",
    Doubt.CORRUPT: "has lost points of a quarantined or missing file; resolve the problem that `dsdb status` reports",
    Doubt.LOST: "has lost points, because a disk or a node that once held the shard is gone; restore a backup if you "
    "have one, as `dsdb status` explains",
}


def intolerable(purpose: Purpose, doubts: Iterable[str]) -> list[str]:
    """Return the doubts that a purpose does not tolerate. These include any that only a newer release knows."""
    return [one for one in doubts if one not in TOLERATED or not TOLERATED[one][purpose.value]]


def describe(doubt: str, shard_id: int, owner: int | None) -> str:
    """Return the sentence that explains a doubt in an error or a warning."""
    text = TEXTS.get(doubt, f"may be incomplete for a reason that this release does not know ({doubt}); upgrade it")
    return f"the replica of shard {shard_id} on data node {owner} {text}"

"""When a copied shard counts as a replica: the owners to copy from, and those it has to be compared with. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Collection

    from dsdbd.meta.state import Shard


def copy_sources(shard: Shard, down: Collection[int]) -> list[int]:
    """The owners to copy from, those that are up first, rotated by shard so that not all copies come from one node."""
    turn = shard.id % max(1, len(shard.owners))
    turned = [*shard.owners[turn:], *shard.owners[:turn]]
    return sorted(turned, key=lambda owner: owner in down)


def may_complete(shard: Shard, replaces: int, compared: Collection[int], down: Collection[int], needed: int) -> bool:
    """Whether a copy that holds all rows of the owners in ``compared`` may count as a replica.

    It needs every owner that is up, because a point that a majority acknowledged may be on two of three owners only,
    and one of these may be the one that is replaced. It needs ``needed`` owners at least, whatever this node sees down.

    Points written during the comparison are not lost either. An owner sends everything it holds when it is asked, so
    points of coordinators that did not know of the copy yet are included. Later on, a coordinator that knows of the
    copy writes to this node as well, or stores a hint for it. One that does not know of it, or that wrote between the
    comparison and the change of owners, wrote to owners that stay, with which anti-entropy goes on comparing, and to
    the one that leaves, whose files stay until an owner holds all of their rows (``final_sync``).
    """
    if len({*compared} & {*shard.owners}) < needed:
        return False
    must = {owner for owner in shard.owners if owner not in down}
    if replaces in shard.owners and replaces not in down:
        must.add(replaces)
    return must <= set(compared)


def may_answer(
    shard: Shard,
    replaces: int,
    compared: Collection[int],
    unreachable: Collection[int],
    removed: Collection[int],
    *,
    overdue: bool,
) -> bool:
    """Whether a new owner that synced with the former owners in ``compared`` holds all writes that these confirmed.

    ``unreachable``: former owners that do not answer; ``removed``: those of them that left the cluster, so that nothing
    ever comes from them. ``overdue``: one has failed for long. Writes that it alone confirmed are then not waited for,
    but those of a majority are: each is at one of ``owners_needed`` owners at least.
    """
    needed = owners_needed(shard)
    if may_complete(shard, replaces, compared, unreachable, needed) or {*shard.owners} - {*removed} <= {*compared}:
        return True
    return overdue and len({*compared} & {*shard.owners}) >= needed


def owners_needed(shard: Shard) -> int:
    """How many owners have one in common with every majority.

    A copy compared with fewer may miss acknowledged points, and a quorum read that counted it would be short, silently.
    """
    return _overlapping_every_majority(len(shard.owners))


def owners_needed_for_copy(shard: Shard, replication_factor: int, replaces: int, down: Collection[int]) -> int:
    """Return the number of owners that a new replica must be compared with before it becomes an owner.

    A shard with fewer owners than its replication factor may have lost one. If two of three owners acknowledged a
    point and one of the two was lost, the point can be on either of the remaining owners, so both are needed. An owner
    that is down and is being replaced counts as lost.
    """
    remaining = [owner for owner in shard.owners if owner != replaces or owner not in down]
    return max(owners_needed(shard), min(len(remaining), _overlapping_every_majority(replication_factor)))


def _overlapping_every_majority(replicas: int) -> int:
    return max(1, replicas - replicas // 2)


def too_few_compared(shard: Shard, compared: Collection[int], down: Collection[int], needed: int) -> str:
    """The reason why a copy does not count as a replica yet, for the operator."""
    had = len({*compared} & {*shard.owners})
    unreachable = ", ".join(str(owner) for owner in sorted(shard.owners) if owner in down and owner not in compared)
    return f"shard {shard.id} was compared with {had} of its {len(shard.owners)} owners, {needed} are needed" + (
        f"; data nodes that do not answer: {unreachable}; start them, or remove them from the cluster"
        if unreachable
        else ""
    )

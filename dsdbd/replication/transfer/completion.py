"""Chooses the owners that a new replica is copied from and verified against. Performs no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Collection

    from dsdbd.meta.state import Shard


def copy_sources(shard: Shard, down: Collection[int]) -> list[int]:
    """Return the owners to copy from, reachable owners first, rotated by shard ID to spread the load."""
    turn = shard.id % max(1, len(shard.owners))
    turned = [*shard.owners[turn:], *shard.owners[:turn]]
    return sorted(turned, key=lambda owner: owner in down)


def may_complete(shard: Shard, replaces: int, compared: Collection[int], down: Collection[int], needed: int) -> bool:
    """Return True if a new replica that has all rows of the owners in ``compared`` may become an owner.

    The replica must have been compared with every reachable owner, because a point acknowledged by a majority may be on
    only two of three owners, one of which may be the owner being replaced. It must also have been compared with at
    least ``needed`` owners, regardless of which nodes appear to be down.

    Points written during the comparison are not lost. An owner sends everything it has at the time of the request,
    which includes writes from coordinators that did not yet know about the transfer. A coordinator that knows about the
    transfer also writes to this node or stores a hint for it. Any other write reaches the remaining owners, which
    anti-entropy continues to compare, and the departing owner, whose files are retained until a current owner has all
    their rows (``final_sync``).
    """
    if len({*compared} & {*shard.owners}) < needed:
        return False
    must = {owner for owner in shard.owners if owner not in down}
    if replaces in shard.owners and replaces not in down:
        must.add(replaces)
    return must <= set(compared)


def may_serve(
    shard: Shard,
    replaces: int,
    compared: Collection[int],
    unreachable: Collection[int],
    removed: Collection[int],
    *,
    overdue: bool,
) -> bool:
    """Return True if a new owner may serve a shard after syncing with the previous owners in ``compared``.

    ``unreachable`` lists the previous owners that are unreachable, and ``removed`` lists those that have left the
    cluster and will never respond. ``overdue`` means that a previous owner has been failing for a long time. In that
    case the new owner stops waiting for writes that only that owner acknowledged. It still needs all writes
    acknowledged by a majority, which any ``owners_needed`` owners have between them.
    """
    needed = owners_needed(shard)
    if may_complete(shard, replaces, compared, unreachable, needed) or {*shard.owners} - {*removed} <= {*compared}:
        return True
    return overdue and len({*compared} & {*shard.owners}) >= needed


def owners_needed(shard: Shard) -> int:
    """Return the smallest number of owners that is guaranteed to overlap with every majority.

    A replica that was compared with fewer owners may be missing acknowledged points, so a quorum read that includes it
    could silently return incomplete results.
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
    """Return a message for the operator that explains why a new replica cannot become an owner yet."""
    had = len({*compared} & {*shard.owners})
    unreachable = ", ".join(str(owner) for owner in sorted(shard.owners) if owner in down and owner not in compared)
    return f"shard {shard.id} was compared with {had} of its {len(shard.owners)} owners, but {needed} are required" + (
        f"; unreachable data nodes: {unreachable}; start them" if unreachable else ""
    )

"""Handles an accepted disk loss: this node gives up ownership of every shard that has another owner.

The cluster then assigns new replicas, which are not read until they are complete. Nothing is deleted here: the
remaining files are kept until an owner has pulled their rows (``replication.transfer``). Every step can be repeated
after a crash.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import structlog

from dsdbd.cluster.load.batched import in_groups
from dsdbd.cluster.shard_map import key_of
from dsdbd.errors import DSDBError, MetaRejected
from dsdbd.meta.commands import RemoveShardOwner
from dsdbd.meta.recovery import is_given_up
from dsdbd.meta.state import lookups

if TYPE_CHECKING:
    from collections.abc import Callable

    from dsdbd.cluster.disks.losses import Losses
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.storage import Shard, Store

log = structlog.get_logger("disks")
_MAX_CONCURRENT_DROPS = 64
_BARRIER_TIMEOUT_S = 5.0
_RETRY_DELAY_S = 1.0


async def drop_replicas(node: LocalNode) -> tuple[int, ...]:
    """Give up ownership of every shard that has another owner, and return the IDs of the remaining shards."""
    while True:
        try:
            await node.metadata.barrier(_BARRIER_TIMEOUT_S)
            mine = [
                place.shard
                for place in lookups.stored_shards(node.metadata.state)
                if node.data_id in place.shard.owners
            ]
            shared = [shard.id for shard in mine if len(shard.owners) > 1]
            if not shared:
                return tuple(sorted(shard.id for shard in mine))
            for some in in_groups(shared, _MAX_CONCURRENT_DROPS):
                await asyncio.gather(*(_drop(node, shard_id) for shard_id in some))
            log.warning("replicas dropped, the cluster assigns new ones", shards=len(shared))
        except DSDBError as error:
            log.warning(
                "replicas of the lost disk cannot be dropped yet, nothing is stored here until then",
                reason=error.message,
            )
            await asyncio.sleep(_RETRY_DELAY_S)


async def _drop(node: LocalNode, shard_id: int) -> None:
    assert node.data_id is not None
    try:
        await node.metadata.propose(RemoveShardOwner(shard_id, node.data_id))
    except MetaRejected as error:
        # The shard or its other owners were dropped concurrently; the next metadata read will show it.
        log.info("replica not dropped", shard=shard_id, reason=error.message)


async def inherit_losses(node: LocalNode, losses: Losses, is_down: Callable[[int], bool]) -> None:
    """Store the losses that peers report, and take over those that removed data nodes leave behind, until cancelled.

    These are the shards whose last replica is dropped with ``DROP DATA SERVER … FORCE``, and the unacknowledged losses
    that the nodes have reported. A shard's owners record the loss, or the leader if they are down.
    """
    state = node.metadata.state
    node.metadata.on_change(lambda _: losses.is_due.set())
    losses.is_due.set()
    while await losses.is_due.wait():
        losses.is_due.clear()
        before, state = state, node.metadata.state
        # A restart applies earlier removals again, whose losses may have been acknowledged.
        gone = {one.id for one in state.tombstones if one.removed_at_ns > node.started_ns}
        gone &= {one.id for one in before.data_nodes}
        orphans = {one.shard.id for one in lookups.all_shards(before) if gone >= {*one.shard.owners}} if gone else set()
        removed = {one for one in losses.reported if one <= state.max_node_id} - {one.id for one in state.data_nodes}
        orphans.update(*(losses.reported[one] for one in removed))
        is_leader = node.metadata.leader() == node.addresses.tcp
        places = lookups.all_shards(state) if orphans and node.data_id is not None else ()
        shards = (one.shard for one in places if one.shard.id in orphans)
        lost = [one.id for one in shards if node.data_id in one.owners or (is_leader and all(map(is_down, one.owners)))]
        while losses.is_unsaved or not losses.incomplete.issuperset(lost):
            try:
                await asyncio.to_thread(losses.add, incomplete=lost)
            except OSError:  # The disk check reports the cause.
                await asyncio.sleep(_RETRY_DELAY_S)
        for one in removed:
            losses.note_report(one, frozenset())


def hold_older_copy(node: LocalNode, store: Store, losses: Losses) -> None:
    """Take the shards of an outdated data directory out of service; call this before the store is used.

    Shards that other nodes own wait until an owner has pulled their rows (``replication.transfer.older_copies``).
    Shards that the metadata does not list are set aside, except for shards lost in a metadata recovery, whose points
    are rewritten. Blocks; raises OSError and DSDBError.
    """
    state = node.metadata.state
    waiting: dict[int, tuple[int, ...]] = {}
    dropped: list[Shard] = []
    unknown: list[Shard] = []
    for shard in store.shards():
        place = node.shards.get(shard.shard_id)
        if place is None:
            if not is_given_up(state, shard.shard_id):
                (unknown if shard.shard_id > state.max_shard_id else dropped).append(shard)
        elif not _belongs_to(store, shard, place):
            unknown.append(shard)
        elif node.data_id not in place.shard.owners:
            waiting[shard.shard_id] = place.shard.owners
    losses.add(older=waiting)
    if dropped:
        log.warning("shards of an older copy set aside", directory=str(store.set_aside(dropped)))
    if unknown:
        set_aside_unknown(store, unknown, losses)


def set_aside_unknown(store: Store, shards: list[Shard], losses: Losses) -> None:
    """Set aside and report shards that the metadata never listed. Blocks; raises OSError and DSDBError."""
    directory = str(store.set_aside(shards))
    log.warning("unknown shards set aside", shards=[shard.shard_id for shard in shards], directory=directory)
    losses.add(set_aside=[directory])


def shards_lost_in_recovery(node: LocalNode, store: Store) -> list[Shard]:
    """Return the local shards whose metadata was lost with the voters that ``dsdbd recover`` removed."""
    state = node.metadata.state
    return [shard for shard in store.shards() if is_given_up(state, shard.shard_id)] if state.recoveries else []


def _belongs_to(store: Store, shard: Shard, place: ShardPlace) -> bool:
    """Return True if a local shard matches the retention policy and time range that the metadata has for its ID.

    A mismatch means that the metadata was rolled back and has reused the shard ID.
    """
    if shard.key != key_of(place):
        return False
    replica = store.make_replica(shard.key, place.group.start_ns, place.group.end_ns)
    return not replica.has_rows_outside()

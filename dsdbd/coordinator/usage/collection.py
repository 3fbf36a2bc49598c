"""Collects the reports of all nodes."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from dsdbd.cluster.rpc.gathering import gather
from dsdbd.coordinator.usage.reports import PATH, Report, Request, ShardList, local_report
from dsdbd.coordinator.writes.series_scopes import current_scope
from dsdbd.meta.state import lookups

if TYPE_CHECKING:
    from collections.abc import Callable

    from dsdbd.coordinator.services import Services
    from dsdbd.coordinator.usage.reports import Subject
    from dsdbd.meta.state import Database

_TIMEOUT_S = 5.0
"""The time after which a silent node is left out. A node that is still counting sends keep-alive bytes."""


async def collect(
    services: Services, subject: Subject, may_read: Callable[[str], bool]
) -> tuple[dict[str, Report], list[str]]:
    """Return the reports on the chosen databases by node address, and the sorted addresses that gave none."""
    node, work = services.node, services.reader.work
    state, own, now_ns = node.metadata.state, node.addresses.tcp, node.clock.now_ns()
    chosen = [one for one in state.databases.values() if may_read(one.name)]
    request = Request(subject, await work(lambda: {one.name: _shard_lists(one, now_ns) for one in chosen}))
    addresses = {one.tcp_addr for one in (state.nodes if subject == "disks" else state.data_nodes)}
    # If its storage is not open, this node fails to respond like any other.
    is_local = own in addresses and not services.storage.waiting
    others = gather(node.peers, addresses - {own} if is_local else addresses, PATH, request, Report, _TIMEOUT_S)
    if not is_local:
        return await others
    (reports, missing), report = await asyncio.gather(others, work(local_report, node, services.storage, request))
    return reports | {own: report}, missing


def _shard_lists(database: Database, now_ns: int) -> list[ShardList]:
    current = current_scope(database, now_ns).shard_ids
    found: dict[tuple[frozenset[int], bool, int | None], list[int]] = {}
    for _, _, group, shard in lookups.shards_of(database):
        found.setdefault((frozenset(shard.owners), shard.id in current, group.last_visible_ns), []).append(shard.id)
    return [ShardList(shard_ids, *key[1:]) for key, shard_ids in found.items()]

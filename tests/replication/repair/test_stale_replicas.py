"""Tombstones are kept while a previous owner or an unfinished transfer may hold rows that they delete."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
from msgspec.structs import replace

from dsdbd.cluster.membership.detection.peer_state import UNKNOWN
from dsdbd.meta.state import DataNode, IncomingCopy, Shard
from dsdbd.replication.repair.schedule import MAX_VERSION
from dsdbd.replication.repair.stale_replicas import StaleReplicas, may_forget_tombstones
from dsdbd.storage import ShardKey
from tests.helpers.lone_node import lone_node, services_of, state_of
from tests.replication.repair.owners import simulated
from tests.storage.storage_model import open_store, put

KEY = ShardKey("d", "p", 7)
OTHERS = (DataNode(2, "2" * 32, "127.0.0.1:1", "127.0.0.1:1"),)


@pytest.mark.parametrize(
    ("nodes", "clear", "may"),
    [
        ((), {}, True),
        ((2, 3), {2: 5, 3: 9}, True),
        ((2, 3), {2: 5}, False),  # node 3 is unreachable
        ((2, 3), {2: 5, 3: UNKNOWN}, False),  # node 3 holds a shard that it does not own
        ((2, 3), {2: 5, 3: 4}, False),  # node 3 may still have been an owner when it reported
    ],
)
def test_every_other_node_must_have_reported_no_stale_replica(
    nodes: tuple[int, ...], clear: dict[int, int], may: bool
) -> None:
    assert may_forget_tombstones(nodes, clear, 5) is may


def test_a_node_reports_whether_it_holds_stale_replicas(tmp_path: Path) -> None:
    async def ask() -> None:
        node = lone_node(tmp_path, state_of(Shard(7, (1, 2)), data_nodes=OTHERS))
        storage = services_of(node).storage
        assert StaleReplicas(node, storage).clear_index() == UNKNOWN, "its storage is not open"
        store = storage.opened = open_store(tmp_path)
        try:
            put(store, 1, [("h", 1, {"f": 1.0})], KEY)
            assert StaleReplicas(node, storage).clear_index() == 1
            node.metadata.state = state_of(Shard(7, (2,)), index=2, data_nodes=OTHERS)
            assert StaleReplicas(node, storage).clear_index() == UNKNOWN
            node.metadata.state = state_of(Shard(7, (2,), (IncomingCopy(1),)), index=3, data_nodes=OTHERS)
            assert StaleReplicas(node, storage).clear_index() == 3, "the metadata records a transfer to this node"
            node.metadata.state = state_of(index=4, data_nodes=OTHERS)
            assert StaleReplicas(node, storage).clear_index() == 4, "the shard was dropped"
        finally:
            store.close()
            await node.peers.close()

    asyncio.run(ask())


def test_tombstones_are_kept_while_previous_owner_may_return(tmp_path: Path) -> None:
    async def look() -> None:
        node = lone_node(tmp_path, state_of(Shard(7, (1,)), data_nodes=OTHERS))
        store = open_store(tmp_path)
        services = services_of(node, store)
        detector, repair = services.detector, services.repair
        detector.follow_members()
        other = detector.peer(2)
        other.task.cancel()

        async def settled() -> int:
            async with asyncio.TaskGroup() as group:
                repair._start_rounds(group)
            return repair.settled_tombstone_version(7)

        try:
            put(store, 1, [("h", 1, {"f": 1.0})], KEY)
            assert await settled() == 0, "the other node has not said anything"
            other.report = replace(other.report, clear_index=1)
            assert await settled() == MAX_VERSION
            node.metadata.state = state_of(Shard(7, (1,), (IncomingCopy(2),)), index=2, data_nodes=OTHERS)
            other.report = replace(other.report, clear_index=2)
            assert await settled() == 0, "it takes a copy"
            node.metadata.state = state_of(Shard(7, (1,)), index=3, data_nodes=OTHERS)
            assert await settled() == 0, "what it said is older than the end of that"
            other.report = replace(other.report, clear_index=3)
            assert await settled() == MAX_VERSION
            other.state.is_down = True
            assert await settled() == 0, "it does not answer"
        finally:
            await asyncio.gather(other.task, return_exceptions=True)
            await node.peers.close()
            await asyncio.to_thread(store.close)

    asyncio.run(look())


@simulated
async def test_the_report_is_renewed_once_a_second(owners) -> None:
    owners.assign({7: (1,)})
    owners.write([1], 7, 1)
    stale, index = owners[1].repair.stale_replicas, owners.state.index
    for time_s, expected in ((0, index), (0.9, index), (1.1, UNKNOWN)):
        await owners.until(time_s)
        assert stale.clear_index() == expected
        owners.assign({7: (2,)})

"""Handling of repair and delete requests from peers if the metadata is outdated or a shard is unreadable."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from aiohttp import web

from dsdbd.cluster.rpc.message_codec import decode_response, encode
from dsdbd.coordinator.services import Services
from dsdbd.errors import ShardUnavailable, Unavailable
from dsdbd.meta.state import DataNode, Shard
from dsdbd.replication.handoff.messages import encode_delete_hint
from dsdbd.replication.repair.messages import DIGESTS_PATH, CompleteRequest, SummariesRequest, SummariesResponse
from dsdbd.replication.repair.shard_sync import ShardSync
from dsdbd.storage import ShardKey, Store
from dsdbd.storage.blocks.tombstone import Tombstone, encode_tombstones
from tests.helpers.lone_node import END_NS, lone_node, services_of, state_of
from tests.live.daemons import free_port
from tests.storage.storage_model import MAX_NS, MIN_NS, open_store, put

SHARDS = (7, 8, 9)
STATE = state_of(*(Shard(number, (1,)) for number in SHARDS), index=5)


def key(number: int) -> ShardKey:
    return ShardKey("d", "p", number)


@pytest.fixture
def store(tmp_path: Path) -> Iterator[Store]:
    """Open a store with three shards, of which the second has an unreadable tombstone file."""
    first = open_store(tmp_path)
    for number in SHARDS:
        put(first, 1, [("h", 1, {"f": 1.0})], key(number))
        first.delete(key(number), [Tombstone("m", None, 5, 6, 2)])
    first.flush()
    first.close()
    shutil.rmtree(tmp_path / "wal")  # WAL replay would read the tombstones at startup
    (path,) = (tmp_path / "data").glob("**/8/tombstones*")
    path.unlink()
    path.mkdir()
    again = open_store(tmp_path)
    yield again
    again.close()


def services_with(store: Store, directory: Path) -> Services:
    node = lone_node(directory, STATE)
    node.metadata.stop_waiting()  # fail instead of waiting for newer metadata
    return services_of(node, store)


def test_unreadable_shard_does_not_block_other_shards(store: Store, tmp_path: Path) -> None:
    async def ask() -> SummariesResponse:
        services = services_with(store, tmp_path)
        repair = services.repair
        try:
            with pytest.raises(ShardUnavailable, match="cannot read the local replica of shard 8"):
                await repair.digest_server.totals(services.node.shards.all()[8], 0)
            body = encode(SummariesRequest(5, 2, [(number, 0) for number in SHARDS]))
            return decode_response(await repair.digest_server.summaries(body), SummariesResponse, "a")
        finally:
            repair.digest_server.close()

    answer = asyncio.run(ask())
    assert [one.shard_id for one in answer.summaries] == [7, 9]


def test_node_with_outdated_metadata_does_not_confirm_delete(store: Store, tmp_path: Path) -> None:
    encoded = encode_tombstones([Tombstone("m", None, MIN_NS, MAX_NS, 9)])

    async def ask() -> None:
        services = services_with(store, tmp_path)
        repair, deleter = services.repair, services.deleter
        try:
            for number in (10, 7):
                with pytest.raises(Unavailable, match=r"index 5\) is older .*index 6\)"):
                    await deleter.receive(encode_delete_hint(key(number), encoded, 6))
            await deleter.receive(encode_delete_hint(key(10), encoded, 5))  # dropped
            await deleter.receive(encode_delete_hint(key(7), encoded, 5))
            with pytest.raises(ShardUnavailable, match=r"index 5\) is older"):
                await repair.read_repair.answer(encode(CompleteRequest(6, [10])))
            await repair.read_repair.answer(encode(CompleteRequest(5, [10])))
        finally:
            repair.digest_server.close()

    asyncio.run(ask())
    shard = store.shard(7)
    assert shard is not None and any(one.version == 9 for one in shard.tombstones())


def test_an_old_tombstone_is_pulled_from_a_replica_without_rows(tmp_path: Path) -> None:
    stores = [open_store(tmp_path / name) for name in "ab"]
    for store in stores:
        put(store, 1, [("h", 1, {"f": 1.0})], key(7))
    stores[1].delete(key(7), [Tombstone("m", None, MIN_NS, MAX_NS, 2)])

    async def pull() -> None:
        port = free_port()
        state = state_of(Shard(7, (1, 2)), index=5, data_nodes=(DataNode(2, "2" * 32, "b:1", f"127.0.0.1:{port}"),))
        nodes = [lone_node(tmp_path / name, state) for name in "ab"]
        services = [services_of(node, store) for node, store in zip(nodes, stores, strict=True)]
        repairs = [one.repair for one in services]

        async def answer(request: web.Request) -> web.Response:
            assert request.path == DIGESTS_PATH
            return web.Response(body=await repairs[1].digest_server.digests(await request.read()))

        app = web.Application()
        app.router.add_route("*", "/{path:.*}", answer)
        runner = web.AppRunner(app, shutdown_timeout=0.1)
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", port).start()
        try:
            # Version 2 is so old that no in-flight row can be older.
            pulls = ShardSync(nodes[0], services[0].versions, repairs[0].puller)
            await pulls.pull(nodes[0].shards.all()[7], 2)
        finally:
            await nodes[0].peers.close()
            await runner.cleanup()
            for repair in repairs:
                repair.digest_server.close()

    asyncio.run(pull())
    shard = stores[0].shard(7)
    assert shard is not None and [one.version for one in shard.tombstones()] == [2]
    grids = [store.make_replica(key(7), 0, END_NS).digests() for store in stores]
    assert grids[0].keys() == grids[1].keys() and not any(len(grid.places) for grid in grids[0].values())
    for store in stores:
        store.close()

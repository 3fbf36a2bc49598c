"""Syncing a shard during writes does not resend rows that the receiver already has."""

from __future__ import annotations

import asyncio
from pathlib import Path

from aiohttp import web

from dsdbd.meta.state import DataNode, Shard
from dsdbd.replication.repair.messages import DIGESTS_PATH, EXPORT_PATH
from dsdbd.replication.repair.service import AntiEntropy
from dsdbd.replication.repair.shard_sync import ShardSync
from dsdbd.storage import ShardKey, Store
from dsdbd.system.clock import SystemClock
from tests.helpers.lone_node import END_NS, lone_node, services_of, state_of
from tests.live.daemons import free_port
from tests.storage.storage_model import Row, open_store, put

KEY = ShardKey("d", "p", 7)


class Owner:
    """Serves repair requests for a store as a node would. ``sent_bytes`` counts the bytes of exported rows."""

    def __init__(self, repair: AntiEntropy, on_digests) -> None:
        self.sent_bytes = 0
        self._repair = repair
        self._on_digests = on_digests

    async def answer(self, request: web.Request) -> web.StreamResponse:
        body = await request.read()
        if request.path == DIGESTS_PATH:
            found = await self._repair.digest_server.digests(body)
            self._on_digests()
            return web.Response(body=found)
        assert request.path == EXPORT_PATH
        pieces = [piece async for piece in self._repair.digest_server.export(body)]
        self.sent_bytes += sum(map(len, pieces))
        return web.Response(body=b"".join(pieces))


async def pull(tmp_path: Path, mine: Store, theirs: Store, on_digests) -> int:
    """Pull a whole shard and return the number of row bytes received."""
    port = free_port()
    state = state_of(Shard(7, (1, 2)), index=5, data_nodes=(DataNode(2, "2" * 32, "b:1", f"127.0.0.1:{port}"),))
    nodes = [lone_node(tmp_path / name, state) for name in "ab"]
    services = [services_of(node, store) for node, store in zip(nodes, (mine, theirs), strict=True)]
    owner = Owner(services[1].repair, on_digests)
    app = web.Application()
    app.router.add_route("*", "/{path:.*}", owner.answer)
    runner = web.AppRunner(app, shutdown_timeout=0.1)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", port).start()
    try:
        pulls = ShardSync(nodes[0], services[0].versions, services[0].repair.puller)
        await pulls.pull(nodes[0].shards.all()[7], 2)
        return owner.sent_bytes
    finally:
        await nodes[0].peers.close()
        await runner.cleanup()
        for one in services:
            one.repair.digest_server.close()


def total(store: Store) -> int:
    return store.make_replica(KEY, 0, END_NS).digests()["m"].total


def test_only_new_rows_of_active_shard_are_sent(tmp_path: Path) -> None:
    """All rows have one series and time range, so they are in one cell, which differs in every comparison."""
    stores = [open_store(tmp_path / name) for name in "ab"]
    now_ns = SystemClock().now_ns()
    old: list[Row] = [("h", END_NS + at, {"f": at / 3}) for at in range(20_000)]
    for store in stores:
        put(store, now_ns - 60 * 10**9, old, KEY)
    put(stores[1], now_ns - 50 * 10**9, [("h", 30_000, {"f": 1.0})], KEY)
    first = asyncio.run(pull(tmp_path / "first", *stores, lambda: None))
    assert first > 20_000 * 8, "the missing rows are old: their cell is sent"
    assert total(stores[0]) == total(stores[1])

    soon_ns = now_ns + 600 * 10**9  # in the future, so that the rows are still recent on a slow host
    written = 0

    def write() -> None:
        nonlocal written
        written += 1
        # Simulate in-flight writes: the owner has all of them, and the receiver has every second write.
        put(stores[1], soon_ns + written, [("h", 40_000 + written, {"f": 2.0})], KEY)
        if written % 2:
            put(stores[0], soon_ns + written, [("h", 40_000 + written, {"f": 2.0})], KEY)

    for _ in range(4):
        write()
    second = asyncio.run(pull(tmp_path / "second", *stores, write))
    assert 0 < second < 2_000
    third = asyncio.run(pull(tmp_path / "third", *stores, lambda: None))
    assert third < 2_000
    assert total(stores[0]) == total(stores[1])
    for store in stores:
        store.close()

"""The caching of digests, the threads that compute them, and the export of rows."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import numpy as np
import pytest
from msgspec.structs import replace

from dsdbd.cluster.rpc.message_codec import encode
from dsdbd.errors import ShardUnavailable
from dsdbd.meta.state import Shard
from dsdbd.model.columns import Batch
from dsdbd.model.digest import CELLS
from dsdbd.model.encoding.batch_codec import decode_batch
from dsdbd.replication.repair.messages import ExportRequest, Range
from dsdbd.storage import ShardKey
from dsdbd.storage.blocks.tombstone import Tombstone
from tests.helpers.lone_node import lone_node, services_of, state_of
from tests.replication.repair.owners import simulated
from tests.storage.storage_model import make_points, open_store, put

if TYPE_CHECKING:
    from pathlib import Path

KEY = ShardKey("d", "p", 7)


def test_totals_are_recomputed_only_after_changes_below_bound(tmp_path: Path) -> None:
    store = open_store(tmp_path)
    put(store, 10, [("h", 1, {"f": 1.0})], KEY)

    async def scenario() -> None:
        node = lone_node(tmp_path, state_of(Shard(7, (1,))))
        server = services_of(node, store).repair.digest_server
        place = node.shards.all()[7]
        try:
            first, again = await asyncio.gather(server.totals(place, 50), server.totals(place, 50))
            assert first is again
            put(store, 50, [("h", 2, {"f": 2.0})], KEY)
            assert await server.totals(place, 50) is first
            put(store, 49, [("h", 3, {"f": 3.0})], KEY)
            late = await server.totals(place, 50)
            assert late.total != first.total
            # A row from another replica keeps its version, which may be lower than the version of its batch.
            points = make_points([("h", 4, {"f": 4.0})])
            own = replace(points, versions=np.array([20], dtype=np.int64))
            store.submit(KEY, Batch(60, (own,))).result()
            pulled = await server.totals(place, 50)
            assert pulled.total != late.total
            store.delete(KEY, [Tombstone("m", None, 4, 4, 55)])
            assert (await server.totals(place, 50)).total == late.total
            assert (await server.totals(place, 0)).total not in (late.total, pulled.total)
        finally:
            server.close()
        with pytest.raises(ShardUnavailable, match="shutting down"):
            await server.totals(place, 51)

    asyncio.run(scenario())
    store.close()


@simulated
async def test_cached_totals_of_an_idle_shard_cost_nothing_while_it_is_owned(owners) -> None:
    owners.assign({7: (1,), 8: (1,)})
    server, owners.digest_cost_s = owners[1].repair.digest_server, 2

    async def costs_s(below: int) -> list[float]:
        return [(await server.totals(owners.place(shard), below)).took_s for shard in (7, 8)]

    for shard in (7, 8):
        owners.write([1], shard, 1)
    assert [await costs_s(below) for below in (9, 9, 0, 0)] == [[2, 2], [2, 2], [2, 2], [0, 0]]
    server.forget_except({7})
    assert await costs_s(0) == [0, 2]
    owners[1].storage.opened = None
    with pytest.raises(ShardUnavailable):
        await costs_s(0)


@simulated
async def test_background_digests_do_not_delay_a_read_and_are_computed_once(owners) -> None:
    owners.assign({7: (1,), 8: (1,), 9: (1,)})
    server, store, owners.digest_cost_s = owners[1].repair.digest_server, owners.store(1), 2
    for shard in (7, 8, 9):
        owners.write([1], shard, 1)
    with store.shard(7).state.lock, store.shard(8).state.lock:
        slow = [asyncio.create_task(server.totals(owners.place(shard), 0)) for shard in (7, 8)]
        await owners.until(0.1)
        assert (await asyncio.wait_for(server.content(owners.place(9), Range()), 1)).totals
        server.forget_except({9})
        slow.append(asyncio.create_task(server.totals(owners.place(7), 0)))
        await owners.until(0.2)
    assert [one.took_s > 0 for one in await asyncio.gather(*slow)] == [True, True, False]


@simulated
async def test_a_slow_export_sends_keepalives_and_is_closed_after_its_thread(owners) -> None:
    owners.assign({7: (1,)})
    owners.write([1], 7, 1)
    body = encode(ExportRequest(0, 7, "m", np.arange(CELLS, dtype="<u2").tobytes()))
    server = owners[1].repair.digest_server
    with owners.store(1).shard(7).state.lock:
        export = server.export(body)
        assert [(await anext(export), owners.now_s) for _ in range(2)] == [(b"\0", 1), (b"\0", 2)]
        closing = asyncio.ensure_future(export.aclose())
        await owners.until(3)
        assert not closing.done()
    await closing
    export = server.export(body)
    assert decode_batch((await anext(export))[5:]).version == 5
    server.close()
    (error,) = [frame async for frame in export]
    assert b"shutting down" in error

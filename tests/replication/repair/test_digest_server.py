"""The digest totals of an active replica are computed once for all comparisons with the same version bound."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import numpy as np
import pytest
from msgspec.structs import replace

from dsdbd.errors import ShardUnavailable
from dsdbd.meta.state import Shard
from dsdbd.model.columns import Batch
from dsdbd.storage import ShardKey
from dsdbd.storage.blocks.tombstone import Tombstone
from tests.helpers.lone_node import lone_node, services_of, state_of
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

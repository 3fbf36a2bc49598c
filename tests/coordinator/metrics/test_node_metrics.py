"""Node statistics can be stored as points: names and tags are unique, and field types never change."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from dsdbd.meta.state.meta_state import MetaState, Shard
from dsdbd.storage import ShardKey
from tests.helpers.lone_node import lone_node, services_of, state_of
from tests.storage.storage_model import make_batch, open_store

if TYPE_CHECKING:
    from pathlib import Path

    from dsdbd.cluster.statistics import StatisticsRow


def gathered(tmp_path: Path) -> list[list[StatisticsRow]]:
    """Return the node's statistics before the storage opens, with two series, and after the database is dropped."""

    async def gather() -> list[list[StatisticsRow]]:
        node = lone_node(tmp_path, state_of(Shard(7, (1,))))
        node.statistics.register_tagged("listener", lambda: [({"bind": port}, {"received": 1}) for port in "12"])
        services = services_of(node)
        found = [await services.figures.gather()]
        services.storage.opened = store = open_store(tmp_path)
        try:
            rows = [(host, 1, {"f": 1.0}) for host in ("a", "b")]
            await asyncio.wrap_future(store.submit(ShardKey("d", "p", 7), make_batch(1, rows)))
            found.append(await services.figures.gather())
            node.metadata.state = MetaState()
            found.append(await services.figures.gather())
        finally:
            await node.peers.close()
            await asyncio.to_thread(store.close)
        return found

    return asyncio.run(gather())


def test_database_statistics_require_existing_database_and_open_storage(tmp_path: Path) -> None:
    found = [{one.name: one for one in figures} for figures in gathered(tmp_path)]
    of_storage = {"database", "shard", "tsm1_cache", "tsm1_filestore"}
    assert [of_storage & one.keys() for one in found] == [set(), of_storage, set()]
    assert found[1]["database"][1:] == ({"database": "d"}, {"numMeasurements": 1, "numSeries": 2})
    assert found[1]["shard"].values["writePointsOk"] == 2
    assert found[1]["shard"].tags["id"] == "7"


def test_statistics_have_unique_keys_and_stable_types(tmp_path: Path) -> None:
    types: dict[tuple[str, str], type] = {}
    for figures in gathered(tmp_path):
        things = [(one.name, *sorted(one.tags.items())) for one in figures]
        assert len(set(things)) == len(things)
        assert ("listener", ("bind", "1")) in things
        for one in figures:
            for field, value in one.values.items():
                assert type(value) in (int, float), (one.name, field)
                assert types.setdefault((one.name, field), type(value)) is type(value), (one.name, field)

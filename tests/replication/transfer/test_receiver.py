"""A failed shard transfer is retried as soon as a peer recovers, and /health shows the reason until then."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest
from msgspec.structs import replace

from dsdbd.coordinator.services import Services
from dsdbd.meta.state import Shard
from dsdbd.meta.state.meta_state import IncomingCopy
from dsdbd.replication.transfer.progress import COMPARING, MoveProgress
from dsdbd.storage import Store
from tests.helpers.lone_node import lone_node, services_of, state_of

if TYPE_CHECKING:
    from collections.abc import Callable

NEVER_S = 3600.0
DEADLINE_S = 30.0


async def begin(tmp_path: Path) -> tuple[Store, Services]:
    """Create a node whose incoming shard transfer fails because the only owner is not registered."""
    node: Any = lone_node(tmp_path, state_of(Shard(7, owners=(2,), incoming=(IncomingCopy(1),))))
    pauses = replace(node.config.transfer, retry_interval_s=NEVER_S, retry_max_interval_s=NEVER_S)
    node.config = replace(node.config, transfer=pauses)
    store = Store(data_dir=node.config.data.dir, wal_dir=tmp_path / "wal")
    store.open(lambda _: None)
    return store, services_of(node, store)


async def until(reached: Callable[[], bool]) -> None:
    async with asyncio.timeout(DEADLINE_S):
        while not reached():
            await asyncio.sleep(0.001)


def test_peer_recovery_triggers_immediate_retry(tmp_path: Path) -> None:
    async def act() -> None:
        store, services = await begin(tmp_path)
        transfer = services.transfer
        running = asyncio.create_task(transfer.run())
        await until(lambda: transfer.counters["failures"] == 1)
        (said,) = transfer.problems()
        assert "shard 7 of 'd' cannot be copied to this node yet: " in said
        for times in (2, 3):
            for callback in services.detector.on_serving:
                callback(2)
            await until(lambda times=times: transfer.counters["failures"] == times)  # type: ignore[misc]
            assert len(transfer.problems()) == 1, "it failed once more"
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)
        store.close()

    asyncio.run(act())


def test_peer_recovery_clears_warning_of_transfer_in_comparison_phase(tmp_path: Path) -> None:
    async def act() -> None:
        store, services = await begin(tmp_path)
        transfer = services.transfer
        transfer._running[7] = MoveProgress(7, "d", "p", 1, 0, state=COMPARING, error="a:2 is unreachable")
        assert len(transfer.problems()) == 1
        for callback in services.detector.on_serving:
            callback(2)
        assert transfer.problems() == []
        store.close()

    asyncio.run(act())


@pytest.mark.slow
def test_freed_disk_space_triggers_retry(tmp_path: Path) -> None:
    async def act() -> None:
        store, services = await begin(tmp_path)
        transfer = services.transfer
        progress = MoveProgress(7, "d", "p", 1, 0)
        async with asyncio.timeout(DEADLINE_S):
            assert await transfer._wait_to_retry(asyncio.Event(), NEVER_S, progress, full=True)
        assert not await transfer._wait_to_retry(asyncio.Event(), 0.0, progress, full=True)
        progress.total_bytes = 1 << 60
        assert not await transfer._wait_to_retry(asyncio.Event(), 1.5, progress, full=True), "there is not enough"
        store.close()

    asyncio.run(act())

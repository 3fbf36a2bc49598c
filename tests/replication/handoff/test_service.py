"""Hints that the owner rejects or that cannot be read are retried, quarantined or dropped."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
from aiohttp import web

from dsdbd.errors import DSDBError, NodeRemoved, SecretRejected
from dsdbd.limits import LATE_BATCH_NS
from dsdbd.meta.state import DataNode, Shard
from dsdbd.replication.handoff.service import HintedHandoff
from dsdbd.storage import ShardKey
from tests.helpers.lone_node import lone_node, services_of, state_of
from tests.live.daemons import free_port

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

KEY = ShardKey("d", "p", 7)
STATUS = {"secret_refused": 403, "node_removed": 410, "internal": 500, "invalid_request": 400, "corrupt_data": 500}


async def with_owner(directory: Path, answers: list[str], use: Callable[[HintedHandoff], Awaitable[None]]) -> None:
    """Queue two hints for data node 2, which returns the error codes in ``answers`` and then accepts everything."""

    async def answer(request: web.Request) -> web.Response:
        await request.read()
        if not answers:
            return web.Response(status=204)
        code = answers.pop(0)
        return web.json_response({"error": code, "code": code}, status=STATUS[code])

    await with_server(directory, answer, use)


async def with_server(
    directory: Path,
    answer: Callable[[web.Request], Awaitable[web.Response]],
    use: Callable[[HintedHandoff], Awaitable[None]],
) -> None:
    """Queue two hints for data node 2, whose requests are handled by ``answer``."""
    port = free_port()
    app = web.Application()
    app.router.add_route("*", "/{path:.*}", answer)
    runner = web.AppRunner(app, shutdown_timeout=0.1)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", port).start()
    other = DataNode(2, "2" * 32, "b:1", f"127.0.0.1:{port}")
    node = lone_node(directory, state_of(Shard(7, (1, 2)), data_nodes=(other,)))
    handoff = services_of(node).handoff
    await handoff.open()
    try:
        await handoff.add_hint(2, KEY, b"first")
        await handoff.add_hint(2, KEY, b"second")
        await use(handoff)
    finally:
        await handoff.close()
        await node.peers.close()
        await runner.cleanup()


def test_a_node_excluded_from_the_cluster_keeps_its_hints(tmp_path: Path) -> None:
    async def use(handoff: HintedHandoff) -> None:
        target = handoff._targets[2]
        for refused in (SecretRejected, NodeRemoved) * 10:
            with pytest.raises(refused):
                await handoff._deliver_batch(target)
        assert await handoff._deliver_batch(target) == len(b"firstsecond") and target.queue.empty
        assert handoff.counters["delivered"] == 2 and handoff.counters["refused"] == 0 and handoff.lost_hints() == {}

    asyncio.run(with_owner(tmp_path, ["secret_refused", "node_removed"] * 10, use))


@pytest.mark.parametrize("code", ["invalid_request", "corrupt_data"])
def test_invalid_hint_is_quarantined_immediately(tmp_path: Path, code: str) -> None:
    async def use(handoff: HintedHandoff) -> None:
        target = handoff._targets[2]
        await handoff._deliver_batch(target)
        assert target.queue.empty and target.queue.quarantined == 1
        assert (
            handoff.counters["delivered"] == 1
            and handoff.counters["refused"] == 1
            and handoff.lost_hints()[2].keys() == {KEY}
        )

    asyncio.run(with_owner(tmp_path, [code], use))


def test_retries_after_internal_errors_are_bounded(tmp_path: Path) -> None:
    async def use(handoff: HintedHandoff) -> None:
        target = handoff._targets[2]
        turns = 0
        async with asyncio.timeout(60):
            while not target.queue.empty:
                turns += 1
                try:
                    await handoff._deliver_batch(target)
                except DSDBError as error:
                    assert error.code == "internal" and target.queue.quarantined == 0
        assert turns == 10 and target.queue.quarantined == 1 and handoff.counters["delivered"] == 1

    asyncio.run(with_owner(tmp_path, ["internal"] * 10, use))


def test_unreadable_file_blocks_later_files_for_limited_retries(tmp_path: Path) -> None:
    async def use(handoff: HintedHandoff) -> None:
        target = handoff._targets[2]
        (path,) = target.queue.directory.glob("*.wal")
        target.queue._log.close()
        await handoff.add_hint(2, KEY, b"third")
        path.unlink()
        path.symlink_to("/proc/self/mem")  # reading at offset 0 always fails with EIO
        for _ in range(10):
            with pytest.raises(OSError, match="Input/output error"):
                await handoff._deliver_batch(target)
        assert await handoff._deliver_batch(target) == len(b"third") and target.queue.empty
        assert [kept.name for kept in (target.queue.directory / "corrupt").iterdir()] == [path.name]

    asyncio.run(with_owner(tmp_path, [], use))


def test_unreadable_queue_does_not_block_other_queues(tmp_path: Path) -> None:
    async def use(handoff: HintedHandoff) -> None:
        await handoff.add_hint(3, KEY, b"third")
        (first,) = handoff._targets[2].queue.directory.glob("*.wal")
        first.unlink()
        first.mkdir()  # can neither be read nor removed
        handoff._config = lone_node(tmp_path, state_of(), max_age_s=-10.0).config.hinted_handoff
        await handoff._expire()
        assert handoff.queued_bytes(3) == 0 and handoff.counters["expired"] == 1
        first.rmdir()

    asyncio.run(with_owner(tmp_path, [], use))


@pytest.mark.parametrize("bad", [0, 5, 17, 39])
def test_concurrent_delivery_loses_no_hints_on_failure(tmp_path: Path, bad: int) -> None:
    names = [f"record {number}".encode() for number in range(40)]
    taken: list[bytes] = []
    there = most = 0
    failures = [names[bad]] * 2

    async def answer(request: web.Request) -> web.Response:
        nonlocal there, most
        there, body = there + 1, await request.read()
        most = max(most, there)
        # Yield so that concurrent requests arrive before this request completes.
        for _ in range(20):
            await asyncio.sleep(0)
        there -= 1
        if body in failures:
            failures.remove(body)
            return web.json_response({"error": "busy", "code": "overloaded"}, status=503)
        taken.append(body)
        return web.Response(status=204)

    async def use(handoff: HintedHandoff) -> None:
        target = handoff._targets[2]
        await handoff._deliver_batch(target)
        for name in names:
            await handoff.add_hint(2, KEY, name)
        failed = 0
        async with asyncio.timeout(60):
            while not target.queue.empty:
                try:
                    await handoff._deliver_batch(target)
                except DSDBError as error:
                    failed += 1
                    assert error.code == "overloaded"
        assert failed == 2 and target.queue.quarantined == 0 and handoff.lost_hints() == {}

    asyncio.run(with_server(tmp_path, answer, use))
    assert set(taken) == {b"first", b"second", *names}
    assert 2 < most <= 16
    assert len(taken) <= 42 + 2 * 15, "no more is sent twice than was on its way with the one that failed"


def test_tombstone_grace_period_exceeds_hint_lifetime(tmp_path: Path) -> None:
    async def ask() -> None:
        other = DataNode(2, "2" * 32, "b:1", "b:2")
        ages = {"max_age_s": 7200.0, "purge_interval_s": 1800.0}
        # A file's first hint may be an hour older than its last, and the file is kept until the next expiry run.
        assert (
            services_of(lone_node(tmp_path, state_of(data_nodes=(other,)), **ages)).grace.grace_ns()
            > (7200 + 3600 + 1800) * 10**9
        )
        assert services_of(lone_node(tmp_path, state_of(), **ages)).grace.grace_ns() == LATE_BATCH_NS

    asyncio.run(ask())

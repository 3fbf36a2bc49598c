"""The crash of a coordinator is reported once, and its last writes are pulled from the other owners."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from dsdbd.cluster.local_node import LocalNode
from dsdbd.cluster.membership.detection.heartbeat import ProbeResponse
from dsdbd.cluster.membership.messages import encode as encode_json
from dsdbd.cluster.rpc.channel import PeerUnreachable
from dsdbd.cluster.rpc.message_codec import decode_request, encode
from dsdbd.errors import ShardUnavailable
from dsdbd.meta.state import DataNode, MetaNode, MetaState, Shard, lookups
from dsdbd.replication.repair.coordinator_crash import CrashedCoordinators
from dsdbd.replication.repair.messages import RECENT_WRITES_PATH, Range, RecentWritesRequest, RecentWritesResponse
from tests.helpers.lone_node import lone_node, services_of, state_of
from tests.inprocess.cluster import run_simulated

OTHERS = tuple(DataNode(number, str(number) * 32, f"b:{number}", f"c:{number}") for number in (2, 3, 4))
META = MetaNode(9, "9" * 32, "d:1", "d:2")


@dataclass
class Process:
    """A fake peer process. If ``started_ns`` is None, it refuses connections."""

    uuid: str
    started_ns: int | None = 1
    looks: int = 0

    async def call(self, address: str, *_: Any, **__: Any) -> bytes:
        self.looks += 1
        if self.started_ns is None:
            raise PeerUnreachable(f"cannot reach {address}", sent=False, refused=True)
        return encode_json(ProbeResponse(self.uuid, 0, serves=True, started_ns=self.started_ns))

    async def probed(self, times: int) -> None:
        looks = self.looks
        while self.looks < looks + times:
            await asyncio.sleep(0.01)


def test_crash_is_reported_once_with_or_without_restart(tmp_path: Path) -> None:
    async def check(state: MetaState, other: Process, number: int) -> None:
        node = lone_node(tmp_path / str(number), state)
        node.peers.call = other.call  # type: ignore[method-assign]
        detector = services_of(node).detector
        lost: list[int] = []
        back: list[int] = []
        detector.on_process_lost.append(lambda number, silent_s: lost.append(number) if silent_s >= 0 else None)
        detector.on_up.append(back.append)
        watching = asyncio.create_task(detector.run())
        try:
            async with asyncio.timeout(60):
                await other.probed(3)
                assert (lost, back) == ([], [])
                other.started_ns = 2
                await other.probed(3)
                assert lost == [number]
                other.started_ns = None
                while len(lost) < 2:
                    await asyncio.sleep(0.01)
                await other.probed(3)
                assert lost == [number] * 2
                other.started_ns = 3
                await other.probed(3)
                assert lost == [number] * 2
                assert len(back) in (0, 2), "a node without points has no number as an owner"
        finally:
            watching.cancel()
            await asyncio.gather(watching, return_exceptions=True)
            await node.peers.close()

    async def check_both() -> None:
        await asyncio.gather(
            check(state_of(data_nodes=OTHERS[:1]), Process(OTHERS[0].uuid), 2),
            check(MetaState("c" * 32, 1, meta_nodes=(META,)), Process(META.uuid), 9),
        )

    run_simulated(check_both())


@dataclass
class Owners:
    """Fake owners that report recently written shards, may be unreachable, and record their requests."""

    recent: dict[int, list[int]]
    silent: Collection[int] = ()
    fails: Collection[int] = ()
    go: asyncio.Event = field(default_factory=asyncio.Event)
    pulled: list[tuple[int, int, Range]] = field(default_factory=list)
    doubted: list[tuple[int | None, Any]] = field(default_factory=list)

    async def call(self, address: str, _method: str, path: str, body: bytes, **_: Any) -> bytes:
        assert path == RECENT_WRITES_PATH
        number = next(one.id for one in OTHERS if one.tcp_addr == address)
        asked = decode_request(body, RecentWritesRequest)
        assert asked.data_id == 1
        assert asked.ago_s > 10
        if number in self.silent:
            raise PeerUnreachable(f"cannot reach {address}", sent=False)
        return encode(RecentWritesResponse(1, self.recent.get(number, [])))

    async def pull(self, place: lookups.ShardPlace, from_node: int, part: Range) -> None:
        await self.go.wait()
        self.pulled.append((place.shard.id, from_node, part))
        if from_node in self.fails:
            raise ShardUnavailable("not now")

    def suspect(self, *, node: int | None = None, shards: Collection[int] | None = None) -> None:
        self.doubted.append((node, None if shards is None else set(shards)))


def with_gone(
    tmp_path: Path,
    owners: Owners,
    act: Callable[[LocalNode, CrashedCoordinators], Awaitable[None]],
    timeout_s: float = 60.0,
) -> None:
    """Run ``act`` on a node that shares shards 7 to 9 with nodes 2 and 3, and is the only owner of shard 10.

    A read waits for at most half of ``timeout_s``.
    """

    async def all_of_it() -> None:
        state = state_of(*(Shard(number, (1, 2, 3)) for number in (7, 8, 9)), Shard(10, (1,)), data_nodes=OTHERS)
        node = lone_node(tmp_path, state)
        node.config = replace(node.config, cluster=replace(node.config.cluster, shard_mapper_timeout_s=timeout_s))
        node.peers.call = owners.call  # type: ignore[assignment]
        services = services_of(node)
        clock = services.versions
        clock.next()
        gone = CrashedCoordinators(node, services.detector, clock, owners.pull, owners.suspect)
        work = asyncio.create_task(gone.run())
        try:
            async with asyncio.timeout(60):
                await asyncio.sleep(0)
                await act(node, gone)
        finally:
            work.cancel()
            await asyncio.gather(work, return_exceptions=True)
            await clock.close()
            await node.peers.close()

    asyncio.run(all_of_it())


def places(node: LocalNode, *shards: int) -> list[lookups.ShardPlace]:
    return [place for place in lookups.all_shards(node.metadata.state) if place.shard.id in shards]


def test_reads_wait_for_recently_written_shards_only(tmp_path: Path) -> None:
    owners = Owners({2: [8, 7], 3: [8]})

    async def act(node: LocalNode, gone: CrashedCoordinators) -> None:
        assert not gone.may_miss_writes(7) and not gone._checks
        gone._on_lost(4, 1.4)
        assert gone._checks
        assert gone.may_miss_writes(7) and gone.may_miss_writes(9), "nobody knows yet which"
        await gone.wait_for(places(node, 9, 10))
        assert gone.may_miss_writes(7) and gone.may_miss_writes(8) and not gone.may_miss_writes(9)
        read = asyncio.create_task(gone.wait_for(places(node, 7, 8)))
        await asyncio.sleep(0.05)
        assert not read.done()
        owners.go.set()
        await read
        assert not gone.may_miss_writes(7) and not gone.may_miss_writes(8)
        while gone._checks:
            await asyncio.sleep(0)

    with_gone(tmp_path, owners, act)
    assert sorted(pulled[:2] for pulled in owners.pulled) == [(7, 2), (8, 2), (8, 3)]
    assert all(part.coordinator == 4 and part.since > 0 for *_, part in owners.pulled)


def test_unreachable_owner_triggers_full_comparison(tmp_path: Path) -> None:
    owners = Owners({2: [7]}, silent={3}, fails={2})
    owners.go.set()

    async def act(node: LocalNode, gone: CrashedCoordinators) -> None:
        gone._on_lost(4, 1.4)
        await gone.wait_for(places(node, 7, 8, 9))

    with_gone(tmp_path, owners, act)
    assert (3, None) in owners.doubted
    assert (2, {7}) in owners.doubted


def test_read_wait_is_bounded_and_crash_is_checked_once(tmp_path: Path) -> None:
    owners = Owners({2: [7], 3: [7]})

    async def act(node: LocalNode, gone: CrashedCoordinators) -> None:
        for _ in range(5):
            gone._on_lost(4, 1.4)
        await gone.wait_for(places(node, 7))
        assert gone.may_miss_writes(7)
        assert gone.counters == {"nodes": 1, "shards": 0}, "it goes on without the read"
        owners.go.set()
        while gone._checks:
            await asyncio.sleep(0.01)

    with_gone(tmp_path, owners, act, timeout_s=0.4)
    assert [pulled[:2] for pulled in owners.pulled] == [(7, 2), (7, 3)]

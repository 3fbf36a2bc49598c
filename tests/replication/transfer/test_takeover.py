"""A new owner does not serve a shard until it has every write that the previous owners acknowledged."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, cast

import msgspec
import pytest
from msgspec.structs import replace

from dsdbd.cluster.local_node import LocalNode
from dsdbd.cluster.rpc.message_codec import encode
from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.coordinator.reads.read_options import ReadOptions
from dsdbd.coordinator.reads.scatter_gather import ReadRequest, WhenBehind
from dsdbd.coordinator.services import Services
from dsdbd.errors import ShardUnavailable
from dsdbd.meta.state import DataNode, IncomingCopy, MetaState, Shard, lookups
from dsdbd.replication.repair import messages
from dsdbd.replication.repair.shard_sync import ShardSync
from dsdbd.replication.takeovers import PendingTakeovers
from dsdbd.replication.transfer import takeover
from dsdbd.replication.transfer.takeover import TakeoverRunner
from tests.helpers.lone_node import lone_node, services_of, state_of
from tests.inprocess.cluster import run_simulated
from tests.storage.storage_model import open_store

OTHERS = tuple(DataNode(number, str(number) * 32, "127.0.0.1:1", f"127.0.0.{number}:1") for number in (2, 3))
TAKING = Shard(7, (2, 3), (IncomingCopy(1, 2),))
SINCE = {2: 20, 3: 30}


@dataclass
class Pulls:
    """Fake syncs with previous owners, which complete when the test allows it."""

    let: asyncio.Event
    failures: int = 0
    trickle_bytes: int = 0
    hang: set[int] = field(default_factory=set)
    caught_up: list[tuple[int, int, int]] = field(default_factory=list)
    whole: list[int] = field(default_factory=list)
    index_of: Callable[[], int] = lambda: 0

    async def pull_since(self, _place: Any, owner: int, since: int, progress: Any) -> None:
        self.caught_up.append((owner, since, self.index_of()))
        while owner in self.hang:
            progress.bytes += self.trickle_bytes
            await asyncio.sleep(0.01)
        await self._end()

    async def pull(self, _place: Any, owner: int, _progress: Any) -> None:
        self.whole.append(owner)
        await self._end()

    async def _end(self) -> None:
        await self.let.wait()
        if self.failures:
            self.failures -= 1
            raise ShardUnavailable("not now")


@dataclass
class Moment:
    """A node that copies shard 7 from nodes 2 and 3 in order to replace node 2."""

    services: Services
    pulls: Pulls
    takeover: TakeoverRunner
    pending: PendingTakeovers

    @property
    def node(self) -> LocalNode:
        return self.services.node

    async def now_by(self, *shards: Shard, data_nodes: tuple[DataNode, ...] = OTHERS) -> None:
        self.node.metadata.publish(state_of(*shards, index=2, data_nodes=data_nodes))
        await asyncio.sleep(0)

    async def ended(self) -> None:
        place = lookups.find_shard(state_of(TAKING), 7)
        assert place is not None
        await self.pending.wait_for([place], 60)


def during(tmp_path: Path, act: Callable[[Moment], Awaitable[None]], run: Any = asyncio.run) -> None:
    async def all_of_it() -> None:
        node = lone_node(tmp_path, state_of(TAKING, data_nodes=OTHERS))
        store = open_store(tmp_path)
        services = services_of(node, store)
        pending = services.repair.verdict._takeovers
        pulls = Pulls(asyncio.Event(), index_of=lambda: node.metadata.state.index)
        working = services.transfer._takeover
        working._sync = cast("ShardSync", pulls)
        try:
            async with asyncio.timeout(60):
                await act(Moment(services, pulls, working, pending))
        finally:
            await working.close()
            services.repair.digest_server.close()
            await node.peers.close()
            await asyncio.to_thread(store.close)

    run(all_of_it())


async def read(services: Services) -> None:
    await services.reader.cluster.serve(
        msgspec.msgpack.encode(ReadRequest("schema", "d", "p", [7])), Cancellation(ReadOptions()), WhenBehind.READ
    )


async def digests(services: Services) -> None:
    await services.repair.digest_server.digests(encode(messages.DigestsRequest(2, 7, {}, 0)))


@pytest.mark.parametrize("ask", [read, digests])
def test_requests_to_new_owner_wait_for_sync_with_previous_owners(
    tmp_path: Path, ask: Callable[[Services], Awaitable[None]]
) -> None:
    async def act(moment: Moment) -> None:
        moment.takeover.prepare(TAKING, 2, SINCE)
        await moment.now_by(Shard(7, (1, 3)))
        asked = asyncio.create_task(ask(moment.services))  # type: ignore[arg-type]
        while len(moment.pulls.caught_up) < 2:
            await asyncio.sleep(0.001)
        assert not asked.done()
        assert moment.pulls.caught_up == [(2, 20, 2), (3, 30, 2)], "each by the metadata that made this node an owner"
        moment.pulls.let.set()
        await asked
        assert not moment.pending.is_pending(7)

    during(tmp_path, act)


def test_shard_is_not_read_locally_during_takeover(tmp_path: Path) -> None:
    async def act(moment: Moment) -> None:
        reads, request = moment.services.reader.cluster, ReadRequest("schema", "d", "p", [], names=["m"])

        async def local_schemas() -> object:
            return await reads.local_schemas(request, reads.shards.choose("d", "p", (0, 9)), (0, 9), Cancellation())

        moment.takeover.prepare(TAKING, 2, SINCE)
        await moment.now_by(Shard(7, (1,)))
        assert await local_schemas() is None
        moment.pulls.let.set()
        await moment.ended()
        assert await local_schemas() == {}

    during(tmp_path, act)


def test_a_failed_sync_is_retried(tmp_path: Path) -> None:
    async def act(moment: Moment) -> None:
        moment.pulls.failures = 3
        moment.pulls.let.set()
        moment.takeover.prepare(TAKING, 2, SINCE)
        await moment.now_by(Shard(7, (1, 3)))
        await moment.ended()
        assert len(moment.pulls.caught_up) == 5, "an owner that was synced is not synced again"

    during(tmp_path, act)


def test_previously_down_owner_is_compared_in_full(tmp_path: Path) -> None:
    async def act(moment: Moment) -> None:
        moment.pulls.let.set()
        moment.takeover.prepare(TAKING, 2, {2: 20})
        await moment.now_by(Shard(7, (1, 3)))
        await moment.ended()
        assert (moment.pulls.caught_up, moment.pulls.whole) == ([(2, 20, 2)], [3])

    during(tmp_path, act)


def test_takeover_uses_owners_of_latest_attempt(tmp_path: Path) -> None:
    async def act(moment: Moment) -> None:
        moment.pulls.let.set()
        moment.takeover.prepare(Shard(7, (2,), (IncomingCopy(1, 2),)), 2, {2: 10})
        moment.takeover.prepare(TAKING, 2, SINCE)
        await moment.now_by(Shard(7, (1, 3)))
        await moment.ended()
        assert moment.pulls.caught_up == [(2, 20, 2), (3, 30, 2)]

    during(tmp_path, act)


def test_removed_previous_owner_is_not_awaited(tmp_path: Path) -> None:
    async def act(moment: Moment) -> None:
        moment.pulls.let.set()
        moment.takeover.prepare(TAKING, 2, SINCE)
        await moment.now_by(Shard(7, (1, 3)), data_nodes=OTHERS[1:])
        await moment.ended()
        assert moment.pulls.caught_up == [(3, 30, 2)]

    during(tmp_path, act)


def test_unresponsive_previous_owner_is_skipped_after_timeout(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(takeover, "_PREVIOUS_OWNER_TIMEOUT_S", 0.05)

    async def act(moment: Moment) -> None:
        moment.pulls.let.set()
        moment.pulls.hang = {2}
        moment.takeover.prepare(TAKING, 2, SINCE)
        await moment.now_by(Shard(7, (1, 3)))
        await moment.ended()

    during(tmp_path, act)


def test_a_pull_that_makes_progress_outlasts_the_timeout(tmp_path: Path) -> None:
    async def act(moment: Moment) -> None:
        moment.pulls.let.set()
        moment.pulls.hang, moment.pulls.trickle_bytes = {2}, 1
        moment.takeover.prepare(TAKING, 2, SINCE)
        await moment.now_by(Shard(7, (1, 3)))
        await asyncio.sleep(25)
        assert (moment.pending.is_pending(7), moment.pending.overdue()) == (True, [])
        moment.pulls.hang = set()
        await moment.ended()
        assert len(moment.pulls.caught_up) == 2

    during(tmp_path, act, run_simulated)


def test_takeover_waits_for_possible_quorum_writes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A quorum write may be on only two of three owners, so a sync with one owner may miss it."""
    monkeypatch.setattr(takeover, "_PREVIOUS_OWNER_TIMEOUT_S", 0.05)
    taking = Shard(7, (2, 3, 4), (IncomingCopy(1, 2),))
    nodes = (*OTHERS, DataNode(4, "4" * 32, "127.0.0.1:1", "127.0.0.4:1"))

    async def act(moment: Moment) -> None:
        moment.pulls.let.set()
        moment.pulls.hang = {2, 3}
        moment.takeover.prepare(taking, 2, {2: 20, 3: 30, 4: 40})
        await moment.now_by(Shard(7, (1, 3, 4)), data_nodes=nodes)
        while not moment.pending.overdue():
            assert moment.pending.is_pending(7)
            await asyncio.sleep(0.01)
        assert "this node cannot serve shard 7 yet" in str(moment.services.node.health.failed())
        moment.pulls.hang = {2}
        await moment.ended()
        assert "cannot serve" not in str(moment.services.node.health.failed())
        assert [owner for owner, *_ in moment.pulls.caught_up] == [2, 3, 4], "a needed pull is never restarted"

    during(tmp_path, act)


def test_rows_of_removed_nodes_are_not_waited_for(tmp_path: Path) -> None:
    taking = Shard(7, (2, 3, 4), (IncomingCopy(1, 2),))

    async def act(moment: Moment) -> None:
        moment.pulls.let.set()
        moment.takeover.prepare(taking, 2, {2: 20, 3: 30, 4: 40})
        await moment.now_by(Shard(7, (1, 3)), data_nodes=OTHERS[1:])
        await moment.ended()

    during(tmp_path, act)


@pytest.mark.parametrize("after", [(), (Shard(7, (2, 3)),)], ids=["dropped", "called off"])
def test_takeover_stops_if_node_does_not_become_owner(tmp_path: Path, after: tuple[Shard, ...]) -> None:
    async def act(moment: Moment) -> None:
        moment.takeover.prepare(TAKING, 2, SINCE)
        await moment.now_by(*after)
        await moment.ended()
        assert not moment.pulls.caught_up

    during(tmp_path, act)


def test_request_times_out_with_retry_advice(tmp_path: Path) -> None:
    async def act(moment: Moment) -> None:
        short = replace(moment.node.config.cluster, shard_mapper_timeout_s=0.02)
        moment.node.config = replace(moment.node.config, cluster=short)
        moment.takeover.prepare(TAKING, 2, SINCE)
        await moment.now_by(Shard(7, (1, 3)))
        with pytest.raises(ShardUnavailable, match=r"node 1 has just become an owner of shard 7.*retry later"):
            await read(moment.services)

    during(tmp_path, act)


def test_unrelated_metadata_change_does_not_start_takeover(tmp_path: Path) -> None:
    async def act(moment: Moment) -> None:
        moment.takeover.prepare(TAKING, 2, SINCE)
        later: MetaState = state_of(TAKING, Shard(8, (2,)), index=2, data_nodes=OTHERS)
        moment.node.metadata.publish(later)
        await asyncio.sleep(0)
        assert moment.pending.is_pending(7)
        assert not moment.pulls.caught_up

    during(tmp_path, act)

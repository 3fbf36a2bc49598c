"""A write whose version is far below an owner's latest version gets a new version before it is acknowledged.

The coordinator has just joined, is not an owner, and has seen no versions. Its clock is correct, but other clocks were
ahead.
"""

from __future__ import annotations

import asyncio
import tempfile
from dataclasses import dataclass, field
from itertools import combinations
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdbd.cluster.clocks.hybrid_logical_clock import BEHIND_NS, VersionFloor
from dsdbd.cluster.clocks.version_clock import CeilingFile
from dsdbd.cluster.rpc.channel import PeerUnreachable
from dsdbd.cluster.rpc.client import error_from_body
from dsdbd.coordinator.services import Services
from dsdbd.coordinator.writes.consistency import AckCount, Consistency, Verdict, required_acks
from dsdbd.coordinator.writes.replica_writer import ShardWrite
from dsdbd.errors import DiskFull, DSDBError, OutcomeUnknown, Unavailable, VersionBehind
from dsdbd.http.server.responses import error_body
from dsdbd.meta.state import DataNode, Shard
from dsdbd.model.columns import Batch
from dsdbd.model.encoding.batch_codec import decode_batch, encode_batch
from dsdbd.replication.handoff.service import HintedHandoff
from dsdbd.storage import ShardKey
from tests.helpers.examples import by_profile
from tests.helpers.lone_node import lone_node, services_of, state_of
from tests.storage.storage_model import make_batch, open_store

KEY = ShardKey("d", "p", 7)
OTHERS = tuple(DataNode(number, str(number) * 32, f"{number}:1", f"{number}:2") for number in (2, 3, 4))
LEVELS = (Consistency.ONE, Consistency.QUORUM, Consistency.ALL)


@dataclass
class Owner:
    """A fake owner with a latest observed version and scripted responses to one write.

    ``lately`` is True if the owner observed that version only recently. ``before`` is the number of event loop
    iterations until the owner stores the write, and ``after`` is the number from then until it responds. ``fails``
    lists the outcome of each attempt; the last outcome repeats.
    """

    ahead_s: float
    lately: bool
    before: int
    after: int
    fails: list[str]
    seen: int = 0
    held: list[int] = field(default_factory=list)
    answers: list[str] = field(default_factory=list)
    refusals: int = 0

    def confirmed_ns(self) -> int:
        """Return the version below which this owner rejects new writes."""
        return self.seen - (BEHIND_NS if self.lately else 0)

    async def take(self, version: int, *, compares: bool) -> None:
        known = VersionFloor(0)
        known.note(0.0, self.seen)
        floor = known.look(0.1 if self.lately else BEHIND_NS / 1e9)
        for _ in range(self.before):
            await asyncio.sleep(0)
        how = self.fails.pop(0) if len(self.fails) > 1 else self.fails[0]
        self.answers.append(how)
        if how == "away":
            raise PeerUnreachable("it is down", sent=False)
        if how == "lost":
            raise PeerUnreachable("it went down", sent=True)
        if how == "full":
            raise DiskFull("its disk is full")
        if compares and version < floor:
            self.refusals += 1
            raise VersionBehind("it has seen newer ones", self.seen)
        self.held.append(version)
        for _ in range(self.after):
            await asyncio.sleep(0)
        if how == "silent":
            raise PeerUnreachable("it went down", sent=True)


owners = st.builds(
    Owner,
    ahead_s=st.sampled_from((0.0, 2.9, 60.0, 300.0)),
    lately=st.booleans(),
    before=st.integers(0, 6),
    after=st.integers(0, 6),
    fails=st.lists(st.sampled_from(("", "", "", "away", "lost", "full", "silent")), min_size=1, max_size=3),
)


async def write(services: Services, others: list[Owner], level: Consistency) -> tuple[int, list[int], DSDBError | None]:
    """Write once, and return the initial version, each owner's latest version at response time, and the error."""
    node, clock, path = services.node, services.versions, services.writer.replicas
    first = await clock.next_reserved()
    for one in others:
        one.seen = first + int(one.ahead_s * 1e9)
    by_address = {node.tcp_addr: one for node, one in zip(OTHERS, others, strict=True)}

    async def call(address: str, method: str, path_qs: str, body: bytes, **_: Any) -> bytes:
        assert method == "POST"
        await by_address[address].take(decode_batch(body).version, compares="new=1" in path_qs)
        return b""

    node.peers.call = call  # type: ignore[method-assign, assignment]
    batch = Batch(first, make_batch(1, [("h", 1, {"f": 1.0})]).points)
    error: DSDBError | None = None
    try:
        await path.store([ShardWrite(KEY, Shard(7, (2, 3, 4)), batch, encode_batch(batch))], level, is_new=True)
    except DSDBError as failure:
        error = failure
    told = [max(one.held, default=0) for one in others]
    await path.finish()
    await clock.close()
    assert path.stats.point_req_remote == 3, "what is sent again is counted once"
    return first, told, error


@pytest.mark.slow
@settings(max_examples=by_profile(quick=20, full=50), deadline=None)
@given(st.lists(owners, min_size=3, max_size=3), st.sampled_from(LEVELS))
def test_confirmed_writes_are_newer_than_earlier_confirmed_writes(others: list[Owner], level: Consistency) -> None:
    async def all_of_it(directory: Path) -> None:
        node = lone_node(directory, state_of(Shard(7, (2, 3, 4)), data_nodes=OTHERS))
        node.config.meta.dir.mkdir(parents=True)
        services = services_of(node)
        await services.handoff.open()
        try:
            async with asyncio.timeout(60):
                first, told, error = await write(services, others, level)
            judge(services.handoff, others, level, first, told, error)
        finally:
            await services.handoff.close()
            await node.peers.close()

    with tempfile.TemporaryDirectory() as directory:
        asyncio.run(all_of_it(Path(directory)))


def judge(
    handoff: HintedHandoff,
    others: list[Owner],
    level: Consistency,
    first: int,
    told: list[int],
    error: DSDBError | None,
) -> None:
    newest = max(max(one.held, default=0) for one in others)
    hints = [handoff.queued_bytes(number) > 0 for number in (2, 3, 4)]
    assert all(one.refusals <= 1 for one in others), "who has refused takes the next version"
    if error is None:
        need = required_acks(level, 3)
        assert sum(version == newest for version in told) >= need, "nothing newer of it comes after the answer"
        for before in combinations(range(3), 4 - need):
            confirmed = min(first + int(others[at].ahead_s * 1e9) for at in before)
            assert newest >= confirmed - BEHIND_NS, "those that confirmed a version meet those that confirm this one"
        for one, is_kept in zip(others, hints, strict=True):
            assert is_kept or newest in one.held
    elif isinstance(error, OutcomeUnknown):
        assert any(told) or any(how in ("lost", "silent") for one in others for how in one.answers)
    else:
        assert isinstance(error, Unavailable)
        assert not newest, "nothing is stored"
        assert not any(hints)
    if all(one.confirmed_ns() <= first for one in others):
        assert newest in (0, first), "clocks that are kept cost nothing"
        assert not any(one.refusals for one in others)


@given(st.lists(st.tuples(st.floats(0, 2), st.integers(0, 4 * 10**9)), min_size=1, max_size=40))
def test_version_floor_rejects_only_far_lower_or_long_superseded_versions(steps: list[tuple[float, int]]) -> None:
    floor, seen, now_s, last = VersionFloor(7), [(-10.0, 7)], 0.0, 7
    for pause_s, growth in steps:
        now_s += pause_s
        before = [version for at_s, version in seen if at_s <= now_s - BEHIND_NS / 1e9]
        nearly = [version for at_s, version in seen if at_s <= now_s - BEHIND_NS / 1e9 + 0.25]
        least = max(max(before), last - BEHIND_NS if last > max(before) else 0)
        assert least <= floor.look(now_s) <= max(max(nearly), last - BEHIND_NS)
        last += growth
        floor.note(now_s, last)
        seen.append((now_s, last))


def test_ack_for_earlier_version_makes_outcome_unknown() -> None:
    count = AckCount(owners=2, required=2)
    count.confirm()
    count.restart()
    assert count.verdict() is Verdict.PENDING
    count.refuse(DiskFull("full"))
    count.refuse(DiskFull("full"))
    assert count.verdict() is Verdict.UNKNOWN


def test_rejection_includes_latest_version_of_owner() -> None:
    error = error_from_body(503, error_body(VersionBehind("behind", 1 << 62)), "a:1")
    assert isinstance(error, VersionBehind)
    assert (error.message, error.seen) == ("behind", 1 << 62)
    assert b"seen" not in error_body(DiskFull("full")), "clients see no more than before"


def test_owner_rejects_only_new_writes_and_persists_version_ceiling(tmp_path: Path) -> None:
    """Hints, restored rows and repaired rows legitimately have old versions."""

    async def all_of_it() -> None:
        node = lone_node(tmp_path, state_of(Shard(7, (1, 2)), data_nodes=OTHERS))
        node.config.meta.dir.mkdir(parents=True)
        store = open_store(tmp_path)
        writes = services_of(node, store).writer
        ahead = node.clock.now_ns() + 300 * 10**9
        batch = make_batch(ahead, [("h", 1, {"f": 1.0})])
        old = encode_batch(make_batch(ahead - BEHIND_NS - 1, [("h", 1, {"f": 2.0})]))
        try:
            await writes.receive(7, encode_batch(batch), 1, writes.clock.floor())
            assert CeilingFile(node.config.meta.dir / "versions").load() >= ahead, "before it is confirmed"
            try:
                await writes.receive(7, old, 1, writes.clock.floor())
            except VersionBehind as error:
                assert error.seen == ahead
            else:
                raise AssertionError("it was taken")
            assert services_of(node).versions.floor() >= ahead, "as after a kill"
            await writes.receive(7, old, 1)
            assert writes.clock.last == ahead
        finally:
            await writes.clock.close()
            await node.peers.close()
            await asyncio.to_thread(store.close)

    asyncio.run(all_of_it())

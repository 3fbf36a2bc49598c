"""Tombstones are kept for as long as any node may deliver a hint that they hide."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

from dsdbd.cluster.membership.detection.heartbeat import ProbeResponse
from dsdbd.cluster.membership.messages import encode
from dsdbd.cluster.rpc.channel import PeerUnreachable
from dsdbd.limits import LATE_BATCH_NS
from dsdbd.meta.state.meta_state import DataNode, MetaNode, MetaState
from dsdbd.replication.repair.tombstone_grace import NEVER_NS, hint_lifetime_s
from dsdbd.storage.background.tombstone_gc import ArrivalHorizon
from tests.helpers.lone_node import lone_node, services_of, state_of
from tests.inprocess.cluster import run_simulated

DATA = DataNode(2, "2" * 32, "b:1", "127.0.0.2:1")
META = MetaNode(3, "3" * 32, "c:1", "127.0.0.3:1")
DAY_S, YEAR_NS = 86_400.0, 365 * 86_400 * 10**9


class Others:
    """Fake peers whose probe responses report a hint lifetime. A lifetime of None makes the peer unreachable."""

    def __init__(self, **kept_for_s: float | None) -> None:
        self.kept_for_s = kept_for_s
        self.looks = 0

    async def call(self, address: str, *_: Any, **__: Any) -> bytes:
        self.looks += 1
        one = next(one for one in (DATA, META) if one.tcp_addr == address)
        told = self.kept_for_s["data" if one is DATA else "meta"]
        if told is None:
            raise PeerUnreachable(f"cannot reach {address}", sent=False)
        return encode(ProbeResponse(one.uuid, 0, serves=True, kept_for_s=told))


def late_with(tmp_path: Path, others: Others, state: MetaState) -> tuple[int, int]:
    """Return the grace period of a node with a short hint lifetime, before and after its peers go down."""

    async def all_of_it() -> tuple[int, int]:
        node = lone_node(tmp_path, state, max_age_s=7_200.0)
        node.peers.call = others.call  # type: ignore[method-assign]
        services = services_of(node)
        grace = services.grace
        assert grace.grace_ns() == grace.machine_grace_ns() == NEVER_NS, "nobody has said anything yet"
        watching = asyncio.create_task(services.detector.run())
        try:
            async with asyncio.timeout(60):
                while others.looks < 4:
                    await asyncio.sleep(0.01)
                found = grace.grace_ns()
                assert grace.machine_grace_ns() > found + 50 * YEAR_NS, "this clock is ahead: the others show 1970"
                others.kept_for_s = dict.fromkeys(others.kept_for_s)
                looks = others.looks
                while others.looks < looks + 3:
                    await asyncio.sleep(0.01)
                return found, grace.grace_ns()
        finally:
            watching.cancel()
            await asyncio.gather(watching, return_exceptions=True)
            await node.peers.close()

    return run_simulated(all_of_it())


def test_longest_hint_lifetime_applies_even_while_its_node_is_down(tmp_path: Path) -> None:
    state = state_of(data_nodes=(DATA,))
    found = late_with(tmp_path, Others(data=30 * DAY_S), state)
    assert found == (int(30 * DAY_S * 1e9),) * 2
    own_ns, _ = late_with(tmp_path, Others(data=0.0), state)
    assert own_ns > (7_200 + 3_600) * 10**9


def test_tombstones_are_kept_until_all_nodes_report_hint_lifetime(tmp_path: Path) -> None:
    """This includes meta-only nodes, because they coordinate writes and store hints."""
    state = MetaState("c" * 32, 1, meta_nodes=(META,), data_nodes=state_of(data_nodes=(DATA,)).data_nodes)
    assert late_with(tmp_path, Others(data=DAY_S, meta=None), state) == (NEVER_NS, NEVER_NS)
    assert late_with(tmp_path, Others(data=DAY_S, meta=30 * DAY_S), state)[0] == int(30 * DAY_S * 1e9)
    now_ns = 1_700_000_000 * 10**9
    assert ArrivalHorizon().update([], now_ns, NEVER_NS) < 0, "no deletion has such a version"


def test_single_node_uses_minimum_grace_period(tmp_path: Path) -> None:
    async def ask() -> None:
        node = lone_node(tmp_path, state_of())
        assert services_of(node).grace.grace_ns() == LATE_BATCH_NS
        off = lone_node(tmp_path, state_of(), enabled=False)
        assert hint_lifetime_s(off) == 0.0 < hint_lifetime_s(node)

    asyncio.run(ask())

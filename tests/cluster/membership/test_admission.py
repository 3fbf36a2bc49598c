"""Unit tests for join admission, voter removal, and logging while a node waits to join."""

from __future__ import annotations

import asyncio
import itertools
from typing import TYPE_CHECKING

import structlog
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.cluster.join_progress import JoinProgress
from dsdbd.cluster.membership.admission import refusal, removed_reason, vote_loss, votes_without_registration
from dsdbd.cluster.membership.messages import PROTOCOL, JoinRequest
from dsdbd.errors import MembershipRejected, NodeRemoved
from dsdbd.meta.metadata import Metadata
from dsdbd.meta.state import DataNode, MetaNode, MetaState, Role, Tombstone
from dsdbd.system.clock import SystemClock

if TYPE_CHECKING:
    from collections.abc import Callable

VOTERS = ("a:1", "b:1", "c:1", "d:1", "e:1")


def request(uuid: str, tcp: str = "n:1", meta: str = "n:2", data: str = "n:1") -> JoinRequest:
    return JoinRequest(PROTOCOL, uuid, "", tcp, meta, data)


def stone(number: int, uuid: str, role: Role, tcp: str) -> Tombstone:
    return Tombstone(number, uuid, role, tcp, tcp, 0, "")


def test_address_conflict_lists_all_registrations_to_drop() -> None:
    state = MetaState(meta_nodes=(MetaNode(3, "old", "n:2", "n:1"),), data_nodes=(DataNode(4, "old", "n:1", "n:1"),))
    found = refusal(state, request("new"))
    assert isinstance(found, MembershipRejected)
    assert "DROP META SERVER 3 and DROP DATA SERVER 4" in found.message
    assert refusal(state, request("old")) is None
    assert refusal(state, request("new", "m:1", "m:2", "m:1")) is None


def test_address_conflict_applies_across_roles() -> None:
    state = MetaState(data_nodes=(DataNode(4, "old", "n:1", "n:1"),))
    assert isinstance(refusal(state, request("new", data="")), MembershipRejected)


def test_removed_node_is_rejected_unless_it_has_another_role() -> None:
    state = MetaState(tombstones=(stone(3, "old", Role.META, "n:1"),))
    assert isinstance(refusal(state, request("old")), NodeRemoved)
    assert "meta node 3" in removed_reason(state, "old")
    hybrid = MetaState(tombstones=state.tombstones, data_nodes=(DataNode(4, "old", "n:1", "n:1"),))
    assert removed_reason(hybrid, "old") == ""
    assert removed_reason(state, "other") == ""


@given(
    voters=st.integers(1, 5).map(lambda n: VOTERS[:n]),
    connected=st.sets(st.sampled_from(VOTERS)),
    leaving=st.sampled_from(VOTERS),
)
def test_voter_can_be_removed_if_remaining_majority_is_reachable(
    voters: tuple[str, ...], connected: set[str], leaving: str
) -> None:
    rest = set(voters) - {leaving}
    loss = vote_loss(voters, frozenset(connected), leaving)
    assert (loss is None) == (2 * len(rest & connected) > len(rest))
    if loss is not None:
        assert all(silent in loss for silent in rest - connected)


def test_unregistered_voters_are_classified_as_removed_or_joining() -> None:
    state = MetaState(
        meta_nodes=(MetaNode(1, "a", "a:2", "a:1"), MetaNode(9, "c2", "c:2", "c:1")),
        tombstones=(
            stone(3, "b", Role.META, "b:1"),
            stone(5, "c", Role.META, "c:1"),
            stone(6, "d", Role.DATA, "d:1"),
        ),
    )
    assert votes_without_registration(state, ["a:1", "b:1", "c:1", "d:1", "e:1"]) == {
        "b:1": True,
        "d:1": False,
        "e:1": False,
    }


def waiting(clock: Callable[[], float], sentences: list[str]) -> list[str]:
    """Return the reasons that a joining node logs when it waits for each of ``sentences`` in turn."""

    class Loop(asyncio.SelectorEventLoop):
        def time(self) -> float:
            return clock()

    loop = Loop()
    told: list[str] = []

    async def talk() -> None:
        progress = JoinProgress(on_change=None)
        with structlog.testing.capture_logs() as logs:
            for sentence in sentences:
                progress.say(sentence)
                assert progress.waiting == sentence
        told.extend(line["reason"] for line in logs)

    try:
        loop.run_until_complete(talk())
    finally:
        loop.close()
    return told


def test_each_reason_is_logged_once_even_when_several_alternate() -> None:
    loop_free = itertools.count()
    told = waiting(lambda: next(loop_free) * 1e-3, ["a", "b", "c"] * 50)
    assert told == ["a", "b", "c"]


def test_reason_is_logged_again_after_interval() -> None:
    ticks = itertools.count(step=7)
    told = waiting(lambda: float(next(ticks)), ["a"] * 30)
    assert 2 <= len(told) <= 8


def test_number_of_remembered_reasons_is_bounded() -> None:
    async def talk() -> int:
        progress = JoinProgress()
        for number in range(1000):
            progress.say(f"reason {number}")
        return len(progress._said_s)

    assert asyncio.run(talk()) <= 64


def test_index_waiters_are_released_at_shutdown() -> None:
    async def scene() -> tuple[bool, bool]:
        metadata = Metadata(SystemClock())
        early = asyncio.create_task(metadata.wait_index(5, 60))
        await asyncio.sleep(0)
        metadata.stop_waiting()
        return await asyncio.wait_for(early, 5), await asyncio.wait_for(metadata.wait_index(5, 60), 5)

    assert asyncio.run(scene()) == (False, False)

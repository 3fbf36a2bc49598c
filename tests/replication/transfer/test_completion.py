"""The conditions for completing a shard transfer, and the choice of its sources."""

from __future__ import annotations

from itertools import combinations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.meta.state import Shard
from dsdbd.meta.state.meta_state import IncomingCopy
from dsdbd.replication.transfer.completion import (
    copy_sources,
    may_complete,
    owners_needed,
    owners_needed_for_copy,
    too_few_compared,
)

NODES = st.sets(st.integers(1, 9))


@given(st.integers(1, 100), st.sets(st.integers(1, 9), min_size=1), NODES)
def test_sources_include_all_owners_with_live_owners_first(shard_id: int, owners: set[int], down: set[int]) -> None:
    sources = copy_sources(Shard(shard_id, tuple(owners)), down)
    assert set(sources) == owners
    up = [owner not in down for owner in sources]
    assert up == sorted(up, reverse=True)


def test_transfers_are_spread_across_sources() -> None:
    firsts = {copy_sources(Shard(shard_id, (2, 4, 6)), ())[0] for shard_id in range(3)}
    assert firsts == {2, 4, 6}


@given(st.sets(st.integers(1, 5), min_size=1), NODES, NODES, st.integers(0, 9))
def test_completion_requires_comparison_with_every_live_owner(
    owners: set[int], compared: set[int], down: set[int], replaces: int
) -> None:
    shard = Shard(1, tuple(owners), (IncomingCopy(99, replaces),))
    compared &= owners
    counts = may_complete(shard, replaces, compared, down, owners_needed(shard))
    assert counts == (owners - down <= compared and len(compared) >= owners_needed(shard))
    if counts:
        # Every write acknowledged by a majority is on at least one compared owner.
        assert len(owners) - len(compared) < len(owners) // 2 + 1


def test_too_few_comparisons_block_completion_and_list_missing_owners() -> None:
    assert [owners_needed(Shard(1, tuple(range(n)))) for n in range(1, 6)] == [1, 1, 2, 2, 3]
    shard = Shard(7, (2, 4, 6), (IncomingCopy(8, 2),))
    assert not may_complete(shard, 2, {4}, {2, 6}, 2)
    assert may_complete(shard, 2, {4, 6}, {2}, 2)
    told = too_few_compared(shard, {4}, {2, 6}, 2)
    assert "shard 7 was compared with 1 of its 3 owners, but 2 are required" in told
    assert "2, 6" in told


def test_completion_requires_at_least_one_comparison() -> None:
    assert not may_complete(Shard(1, (2, 4)), 2, (), {2, 4}, 1)


@pytest.mark.parametrize("factor", range(2, 8))
def test_new_replica_gets_every_quorum_write_that_a_remaining_owner_has(factor: int) -> None:
    for remaining in range(1, factor + 1):
        shard = Shard(1, tuple(range(1, remaining + 1)))
        needed = owners_needed_for_copy(shard, factor, 0, ())
        assert needed <= remaining
        for acknowledged in combinations(range(1, factor + 1), factor // 2 + 1):
            holders = {*acknowledged} & {*shard.owners}
            assert not holders or all(holders & {*compared} for compared in combinations(shard.owners, needed))


def test_lost_owner_of_an_under_replicated_shard_can_be_replaced() -> None:
    shard = Shard(1, (2, 4))
    assert owners_needed_for_copy(shard, 3, 0, {2}) == 2
    assert owners_needed_for_copy(shard, 3, 2, {2}) == 1

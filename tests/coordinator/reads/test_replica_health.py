"""Selection of the replica from which a shard is read."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.coordinator.reads.replica_health import best_by_rank, fewest_owners

OWNERS = st.lists(st.integers(1, 9), min_size=1, max_size=6, unique=True)
SOME = st.sets(st.integers(1, 9))


@given(OWNERS, st.lists(st.integers(0, 3), min_size=10, max_size=10), SOME, SOME)
def test_available_clean_and_nearest_owners_are_preferred(
    owners: list[int], distances: list[int], dirty: set[int], down: set[int]
) -> None:
    best = best_by_rank(
        owners,
        distance=distances.__getitem__,
        is_clean=lambda owner: owner not in dirty,
        is_unavailable=lambda owner: owner in down,
    )
    up = [owner for owner in owners if owner not in down]
    clean = [owner for owner in up if owner not in dirty]
    wanted = clean or up or owners
    nearest = min(distances[owner] for owner in wanted)
    assert list(best) == [owner for owner in wanted if distances[owner] == nearest]


def test_reads_are_spread_over_equal_owners() -> None:
    assert {fewest_owners([(shard_id, [1, 3])])[0] for shard_id in range(10)} == {1, 3}


@given(st.lists(OWNERS, max_size=12))
def test_each_shard_gets_one_of_its_candidates(candidates: list[list[int]]) -> None:
    chosen = fewest_owners(list(enumerate(candidates)))
    assert all(owner in owners for owner, owners in zip(chosen, candidates, strict=True))


@pytest.mark.parametrize("nodes", [3, 4, 5])
def test_a_ring_of_two_replicas_is_covered_by_half_of_its_nodes(nodes: int) -> None:
    for first_id in range(nodes):
        ring = [[node, (node + 1) % nodes] for node in range(nodes)]
        shards = [(first_id + at, [0] if 0 in owners else owners) for at, owners in enumerate(ring)]
        assert len(set(fewest_owners(shards))) == (nodes + 1) // 2


def test_owner_of_most_shards_is_chosen() -> None:
    assert all(fewest_owners([(shard_id, [1, 2]), (9, [2, 3])]) == [2, 2] for shard_id in range(2))

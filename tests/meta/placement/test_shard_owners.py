"""Owners of new shard groups are balanced, distinct and deterministic."""

import itertools
import math
import zlib
from collections import Counter

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdbd.meta.placement.shard_owners import choose_new_owner, eligible_nodes, group_seed, plan_group

node_lists = st.lists(st.integers(1, 500), min_size=1, max_size=12, unique=True)


@settings(deadline=None)
@given(node_lists, st.integers(-3, 20), st.integers(0, 10**6))
def test_a_group_is_balanced_and_owners_are_distinct(node_ids, replica_n, seed):
    shards = plan_group(node_ids, replica_n, seed)
    copies = min(max(replica_n, 1), len(node_ids))
    assert all(len(set(owners)) == len(owners) == copies for owners in shards)
    counts = Counter(owner for owners in shards for owner in owners)
    assert set(counts) == set(node_ids)
    assert len(set(counts.values())) == 1
    assert len(shards) * copies % len(node_ids) == 0
    assert all(fewer * copies % len(node_ids) for fewer in range(1, len(shards)))


def test_examples():
    shards = plan_group([1, 2, 3], 2, 0)
    assert len(shards) == 3
    assert {frozenset(owners) for owners in shards} == {frozenset({1, 2}), frozenset({1, 3}), frozenset({2, 3})}
    assert {owners[0] for owners in shards} == {1, 2, 3}
    assert [len(owners) for owners in plan_group([1, 2, 3], 3, 1)] == [3]
    assert plan_group([4], 3, 7) == ((4,),)
    assert plan_group([], 3, 7) == ()


def test_owners_are_deterministic():
    """Each node computes the owners independently, so the result must not depend on the process."""
    assert plan_group([1, 2, 3, 4, 5], 2, 2_600) == ((2, 3), (4, 5), (1, 2), (3, 4), (5, 1))
    assert group_seed("db", "autogen", -5, 10) == zlib.crc32(b"db/autogen") - 1


@settings(deadline=None)
@given(node_lists, st.integers(1, 5), st.integers(-(10**6), 10**6))
def test_first_owner_is_balanced_over_consecutive_groups(node_ids, replica_n, seed):
    turns = math.gcd(len(node_ids), min(replica_n, len(node_ids)))
    aligned = seed - seed % turns
    firsts = Counter(owners[0] for turn in range(turns) for owners in plan_group(node_ids, replica_n, aligned + turn))
    assert len(set(firsts.values())) == 1
    assert set(firsts) == set(node_ids)


@pytest.mark.parametrize(("nodes", "copies"), [(4, 2), (6, 2), (6, 3), (9, 3), (50, 3)])
def test_over_many_groups_every_node_shares_shards_with_every_other(nodes, copies):
    """This spreads a failed node's load, and the reads that restore its replicas, over all remaining nodes."""
    shared = Counter(
        frozenset(pair)
        for seed in range(20 * nodes)
        for owners in plan_group(range(1, nodes + 1), copies, seed)
        for pair in itertools.combinations(owners, 2)
    )
    assert len(shared) == nodes * (nodes - 1) // 2


@settings(deadline=None)
@given(node_lists, st.sets(st.integers(1, 500)), st.sets(st.integers(1, 500)), st.integers(1, 5), st.integers(0, 99))
def test_avoided_and_draining_nodes_are_used_only_as_last_resort(node_ids, avoid, draining, replica_n, seed):
    chosen = eligible_nodes(node_ids, avoid, draining, replica_n, seed)
    wanted = min(replica_n, len(node_ids))
    stay = set(node_ids) - avoid - draining
    assert len(set(chosen)) == len(chosen) >= wanted
    assert stay <= set(chosen) <= set(node_ids)
    if set(chosen) != stay:
        assert len(chosen) == wanted
    if set(chosen) & avoid:
        assert set(node_ids) - avoid <= set(chosen)


def test_draining_and_avoided_nodes_are_rotated():
    firsts = {eligible_nodes([1, 2, 3, 4], [1, 2, 3], [], 2, seed) for seed in range(9)}
    assert firsts == {(4, 1), (4, 2), (4, 3)}


def test_new_owner_is_preferred_or_least_loaded_node():
    assert choose_new_owner([(1,), (1, 2)], (1, 2, 3), None) == 3
    assert choose_new_owner([(1,), (2,), (3,)], (3, 2, 1), None) == 1
    assert choose_new_owner([(1,)], (1, 2), 1) == 1
    assert choose_new_owner([(1,)], (1, 2), 9) == 2
    assert choose_new_owner([], (), 9) is None

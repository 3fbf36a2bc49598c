"""Automatic balancing leaves trifles alone, but not real data, real writes or full disks."""

from collections import Counter

import pytest

from dsdbd.meta.placement.balancing import DiskRoom, plan_balancing, uneven_groups
from dsdbd.meta.placement.worth import MIN_PART_NS, Worth, worth_of
from dsdbd.meta.state import Shard
from tests.meta.placement.test_balancing_rules import WEEK, current, history, state_of

MB = 10**6
QUIET, BUSY = Worth(16 * MB), Worth(16 * MB, frozenset({100}))
ROOMY = DiskRoom(10**13, 2 * 10**13, 10**9)


def moves(groups, size, nodes=2, *, worth=QUIET, now_ns=WEEK, disks=None, replicas=1, **options):
    sizes = {shard.id: size(shard.id) if callable(size) else size for shards in groups for shard in shards}
    disks = dict.fromkeys(range(1, nodes + 1), ROOMY) | (disks or {})
    plan = plan_balancing(state_of(groups, nodes, replicas), sizes, disks, (), now_ns, worth=worth, **options).moves
    assert plan.sizes == tuple(sizes[one.shard_id] for one in plan.moves)
    return plan.moves


def waits(state, now_ns, worth, full=()):
    return [one.wait_s for one, _ in uneven_groups(state, now_ns, (), full, worth)]


def test_a_plan_starts_only_if_it_moves_enough_and_is_then_completed():
    groups = history(*[1] * 8)
    assert [len(moves(groups, size)) for size in (10_000, 4 * MB - 1, 4 * MB)] == [0, 0, 4]
    assert len(moves(groups, MB, has_started=True)) == len(moves(groups, 10, worth=Worth())) == 4


def test_many_small_shards_move_if_they_add_up_but_tiny_ones_never():
    groups = history(*[1] * 600)
    assert len(moves(groups, 62_500)) >= 270
    assert not moves(groups, 62_499)


@pytest.mark.parametrize("tiny_bytes", [1000, MB])
def test_trifles_neither_move_with_large_shards_nor_displace_them(tiny_bytes):
    planned = moves(history(*[2] * 30, *[1] * 8), lambda at: tiny_bytes if at <= 30 else 1000 * MB)
    assert [(one.shard_id > 30, one.node_id) for one in planned] == [(True, 2)] * 4


def test_trifles_leave_a_disk_that_is_filling_up():
    assert len(moves(history(1, 1, 1), 10, disks={1: DiskRoom(1000, 4000, 1000)})) == 3


def test_a_current_shard_moves_for_its_writes_and_takes_no_trifles_along():
    groups = [*history(*[1] * 8), [Shard(30, (1,)), Shard(31, (1,))]]
    assert not moves(groups, 100_000, now_ns=0)
    for size in (0, 100_000):
        assert [one.shard_id for one in moves(groups, size, now_ns=0, worth=BUSY)] == [30]


@pytest.mark.parametrize(("larger_mb", "is_split"), [(160, False), (170, True)])
def test_a_history_is_divided_only_for_a_large_imbalance(larger_mb, is_split):
    groups = [[Shard(2 * week + 1, (1,)), Shard(2 * week + 2, (2,))] for week in range(20)]

    def size(at):
        return (larger_mb if at % 2 else 100) * MB

    assert moves(groups, size, worth=Worth())
    assert bool(moves(groups, size)) == is_split


def test_a_grown_cluster_with_real_data_becomes_even():
    planned = moves([[Shard(at, (1, 2, 3))] for at in range(1, 27)], 780_000, 7, replicas=3)
    counts = Counter({1: 26, 2: 26, 3: 26}) + Counter(one.node_id for one in planned)
    counts -= Counter(one.replaces for one in planned)
    assert list(counts.values()) == pytest.approx([78 / 7] * 7, rel=0.11)


def test_a_group_ends_only_for_enough_writes_and_into_parts_of_ten_minutes():
    state = state_of(current((1,), (2,)), 3)
    assert waits(state, WEEK // 2, QUIET) == []
    times_ns = (30 * 10**9, MIN_PART_NS, WEEK - MIN_PART_NS, WEEK - MIN_PART_NS + 1)
    assert [waits(state, now_ns, BUSY) for now_ns in times_ns] == [[570], [0], [0], []]


def test_any_writes_leave_a_full_node_at_once():
    assert waits(state_of(current((1,), (2,)), 3), 0, QUIET, full=[2]) == [0]


def test_the_writes_of_a_group_are_projected_from_the_busiest_replica_of_each_current_shard():
    state = state_of([[Shard(1, (1, 2)), Shard(2, (1, 2))], [Shard(3, (1, 2))]], 2, 2)

    def busy(now_ns, *rates):
        return worth_of(state, rates, now_ns, 4 * 1000).busy_groups

    rates = {1: 4.0, 2: 1.0}, {1: 0.5, 2: 6.0}
    assert (busy(-101 * 10**9, *rates), busy(-99 * 10**9, *rates)) == ({99, 100}, {100})
    assert busy(-1, {1: 0.001}) == busy(-WEEK, {3: 1e6}) == busy(WEEK, *rates) == set()

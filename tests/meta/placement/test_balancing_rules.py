"""The thresholds and restrictions of automatic balancing, on clusters that are small enough to plan by hand."""

import pytest
from msgspec.structs import replace

from dsdbd.meta.placement.balancing import MIN_REMAINDER_NS, DiskRoom, plan_balancing, uneven_groups
from dsdbd.meta.state import (
    FEATURE_LEVEL,
    Database,
    DataNode,
    IncomingCopy,
    MetaState,
    RetentionPolicy,
    Shard,
    ShardGroup,
)

WEEK, STEP = 604_800 * 10**9, 100


def state_of(groups, nodes, replicas=1, *, pinned=(), zones=""):
    """``groups`` has the shards of each week up to the current one, which starts at 0. Nodes are numbered from 1."""
    members = tuple(
        DataNode(at, f"n{at}", f"n{at}:1", f"n{at}:2", pinned=at in pinned, zone=zones[at - 1 : at])
        for at in range(1, nodes + 1)
    )
    weeks = tuple(
        ShardGroup(100 + at, at * WEEK, (at + 1) * WEEK, tuple(shards))
        for at, shards in enumerate(groups, 1 - len(groups))
    )
    policy = RetentionPolicy("p", 0, WEEK, replicas, weeks)
    return MetaState(
        data_nodes=members, databases={"d": Database("d", "p", {"p": policy})}, feature_level=FEATURE_LEVEL
    )


def current(*owners):
    return [[Shard(at, one) for at, one in enumerate(owners, 1)]]


def avoided(state, now_ns=0, crowded=(), full=()):
    """Return the nodes that the successor of the current group avoids, or None if the group does not end."""
    return next((avoid for _, avoid in uneven_groups(state, now_ns, crowded, full)), None)


def disk(above):
    """Return a disk with that many free bytes above its warning threshold."""
    return DiskRoom(1000 + above, 40 * STEP, 1000)


def planned(groups, above, *, size=10, full=(), now_ns=WEEK, has_started=False, **options):
    """Return the moves as a shard, its new owner and its old owner, and the shortages."""
    sizes = {shard.id: size(shard.id) if callable(size) else size for shards in groups for shard in shards}
    disks = {at: disk(one) for at, one in enumerate(above, 1)}
    started = {"has_started": True} if has_started else {}
    plan = plan_balancing(state_of(groups, len(above), **options), sizes, disks, full, now_ns, **started)
    return [(one.shard_id, one.node_id, one.replaces) for one in plan.moves.moves], plan.shortages


def history(*owners, **options):
    """Return a group of one shard for each owner, oldest first."""
    return [[Shard(at, (owner,), **options)] for at, owner in enumerate(owners, 1)]


def test_a_disk_fills_up_two_steps_above_its_warning_and_has_spare_space_above_four():
    assert [disk(above).is_filling for above in (2 * STEP - 1, 2 * STEP)] == [True, False]
    assert disk(4 * STEP + 7).spare == 7
    assert DiskRoom(50 * 10**9, 10**15, 0).spare == 10**10


def test_a_group_ends_if_a_new_node_can_take_writes_for_at_least_a_minute():
    state = state_of(current((1,), (2,)), 3)
    assert avoided(state) == avoided(state, WEEK - MIN_REMAINDER_NS) == ()
    assert avoided(state, WEEK - MIN_REMAINDER_NS + 1) is avoided(state, WEEK) is None
    assert avoided(state, crowded=[3]) is avoided(state, full=[3]) is None
    assert avoided(state_of(current((1,), (2,)), 2)) is None


@pytest.mark.parametrize(
    "change",
    [
        {"downsampled_ns": 60},
        {"original_end_ns": 2 * WEEK},
        {"shards": (Shard(1, (1,)), Shard(2, (2,), (IncomingCopy(1, 2),)))},
        {"shards": (Shard(1, (1,)), Shard(2, ()))},
        {"end_ns": 1},
    ],
)
def test_a_group_that_cannot_end_does_not_hide_the_next_retention_policy(change):
    state = state_of(current((1,), (2,)), 3)
    policy = state.databases["d"].policies["p"]
    stuck = replace(policy, name="stuck", shard_groups=(replace(policy.shard_groups[0], **change),))
    state = replace(state, databases={"d": Database("d", "p", {"stuck": stuck, "p": policy})})
    assert [one.policy for one, _ in uneven_groups(state, 0, (), ())] == ["p"]


def test_a_pinned_node_keeps_its_writes_but_gets_no_new_ones():
    assert avoided(state_of(current((1,), (2,)), 4, pinned=[1, 4])) == (4,)


def test_writes_leave_a_full_node_but_not_a_crowded_one():
    state = state_of(current((1,), (2,), (3,)), 3)
    assert (avoided(state, full=[3]), avoided(state, crowded=[3])) == ((3,), None)


def test_a_group_does_not_end_for_fewer_zones_or_for_a_small_gain():
    assert avoided(state_of(current((1, 3), (2, 3)), 3, 2, zones="aab"), full=[3]) is None
    for first, second, ends in ((11, 9, False), (12, 8, True)):
        assert (avoided(state_of(current(*[(1,)] * first, *[(2,)] * second), 2)) is not None) == ends


def test_a_group_ends_if_fewer_nodes_would_share_its_writes_more_evenly():
    assert avoided(state_of(current(*[(1,)] * 18, (2,), (3,)), 3), crowded=[3]) == (3,)


def test_the_shard_with_the_fewest_zones_decides_whether_a_group_would_lose_zones():
    assert avoided(state_of(current((1, 3), (1, 2)), 3, 2, zones="aab"), full=[3]) == (3,)


def test_balancing_starts_at_a_larger_deviation_than_it_ends():
    def moves(first, **options):
        return len(planned(history(*[1] * first, *[2] * (40 - first)), [9000, 9000], **options)[0])

    assert moves(23) == 0 < moves(23, has_started=True)
    assert moves(24) > 0


def test_moves_for_balance_respect_spare_space_former_owners_and_pinned_nodes():
    groups = history(*[1] * 8)
    assert [len(planned(groups, [9000, 4 * STEP + spare])[0]) for spare in (0, 19, 20, 9000)] == [0, 1, 2, 4]
    assert planned(history(*[1] * 8, former_owners=(2,)), [9000, 9000])[0] == []
    assert planned(groups, [9000, 9000], pinned=[1])[0] == planned(groups, [9000, 9000], pinned=[2])[0] == []
    assert {node for _, node, _ in planned(groups, [9000, 9000, 9000], full=[2])[0]} == {3}


def test_running_moves_count_against_the_space_of_their_target():
    groups = [*history(*[1] * 9), [Shard(10, (1,), (IncomingCopy(2, 1),))]]
    assert [len(planned(groups, [9000, 4 * STEP + spare])[0]) for spare in (19, 20)] == [0, 1]
    assert planned(groups, [3 * STEP - 120, 9000], size=60)[0] == [(1, 2, 1)]


def test_a_node_without_room_does_not_lower_the_shares_of_the_others():
    moves, _ = planned(history(*[1] * 12), [9000, 9000, 4 * STEP])
    assert [node for _, node, _ in moves] == [2] * 6


def test_the_oldest_shards_leave_a_filling_disk_until_it_is_three_steps_above_its_warning():
    groups = history(1, 1, 1, 1, 1, 2, 2, 2, 2, 2)
    assert planned(groups, [2 * STEP, 9000], size=60) == ([], {})
    assert planned(groups, [3 * STEP - 120, 9000], size=60) == ([(1, 2, 1), (2, 2, 1)], {})
    assert planned(groups, [3 * STEP - 121, 9000], size=lambda at: 60 * (at > 1))[0] == [
        (2, 2, 1),
        (3, 2, 1),
        (4, 2, 1),
    ]
    assert planned(groups, [0, 9000], pinned=[1]) == ([], {})


def test_a_shortage_is_reported_only_while_shards_remain_that_no_node_has_room_for():
    assert planned(history(1, 1), [0, 3 * STEP + 10]) == ([(1, 2, 1)], {1: 3 * STEP - 10})
    assert planned(history(1, 1), [0, 3 * STEP + 20]) == ([(1, 2, 1), (2, 2, 1)], {})
    assert planned(history(1, 2), [3 * STEP - 110, 0, 3 * STEP + 150], size=150) == ([(2, 3, 2)], {1: 110})


def test_a_filling_disk_returns_shards_to_former_owners_only_as_a_last_resort():
    groups = [[Shard(1, (1,), former_owners=(2,))], [Shard(2, (1,))]]
    assert planned(groups, [3 * STEP - 110, 9000], size=110)[0] == [(2, 2, 1)]
    assert planned(groups, [3 * STEP - 111, 9000], size=110)[0] == [(2, 2, 1), (1, 2, 1)]


def test_the_current_shards_leave_first_only_if_the_node_rejects_writes():
    groups = history(1, 1, 1)
    assert planned(groups, [3 * STEP - 110, 9000], size=110, now_ns=0)[0] == [(1, 2, 1)]
    assert planned(groups, [3 * STEP - 220, 9000], size=110, now_ns=0, full=[1])[0] == [(3, 2, 1), (1, 2, 1)]
    assert planned(groups, [9000, 9000], now_ns=0, full=[1]) == ([(3, 2, 1)], {})


def test_a_full_node_that_must_own_every_shard_is_no_reason_to_end_a_group():
    assert avoided(state_of(current((1, 2)), 2, 2), full=[2]) is None


def test_an_uneven_number_of_replicas_starts_balancing_although_the_bytes_are_even():
    moves, _ = planned(history(*[1] * 12, 2, 2), [9000, 9000], size=lambda at: 1000 * (at in (1, 2, 13, 14)))
    assert moves and {(node, old) for _, node, old in moves} == {(2, 1)}


def test_the_current_shards_are_spread_although_the_totals_are_even():
    groups = [*history(*[2] * 11, *[1] * 9), [Shard(30, (1,)), Shard(31, (1,))]]
    assert [(shard >= 30, node) for shard, node, _ in planned(groups, [9000, 9000], now_ns=0)[0]] == [(True, 2)]

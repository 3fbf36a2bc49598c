"""Move plans keep a position's recent shards on one node, and distribute the active shard groups evenly."""

import random
from functools import partial
from unittest.mock import patch

import pytest

from dsdbd.meta import commands as c
from dsdbd.meta.placement import move_plans
from dsdbd.meta.state.shard_group_times import DAY_NS
from tests.meta.placement.test_move_plans import MIB, carry_out, check_even, join
from tests.meta.placement.test_new_groups import create, machine_of, owners, submit

DAYS = 30
NOW_NS = (DAYS - 2) * DAY_NS


def filled(nodes, seed, **options):
    """Return a cluster and its shard sizes. The last two groups are the current one and an empty future one."""
    machine, rng = machine_of(nodes, **options), random.Random(seed)
    sizes = {
        shard.id: int(MIB * fill * rng.uniform(0.9, 1.1))
        for day, fill in enumerate([1] * (DAYS - 2) + [rng.random(), 0])
        for shard in create(machine, day).shards
    }
    return machine, sizes


def groups(machine):
    return machine.state.databases["d"].policies["p"].shard_groups


def check_layout(machine):
    for history in zip(*map(owners, groups(machine)[-8:]), strict=True):
        assert set.intersection(*map(set, history)), history
    for group in groups(machine)[-2:]:
        counts = [sum(node.id in shard.owners for shard in group.shards) for node in machine.state.data_nodes]
        assert max(counts) - min(counts) <= 1, owners(group)


@pytest.mark.slow_except(nodes=[2])
@pytest.mark.parametrize("nodes", [*range(2, 14), 23, 24])
@pytest.mark.parametrize("operation", ["add", "rebalance", "drain"])
def test_one_node_still_has_the_last_week_of_each_position(nodes, operation):
    for seed in range(3):
        machine, sizes = filled(nodes + (operation == "drain"), seed)
        if operation == "drain":
            carry_out(machine, move_plans.plan_drain(machine.state, sizes, (), seed + 1, now_ns=NOW_NS))
            submit(machine, c.DropDataNode(seed + 1))
            check_layout(machine)
        else:
            new = join(machine, "new")
        if operation == "add":
            carry_out(machine, move_plans.plan_add(machine.state, sizes, (), new, now_ns=NOW_NS))
        else:
            carry_out(machine, move_plans.plan_rebalance(machine.state, sizes, (), now_ns=NOW_NS))
            assert not move_plans.plan_rebalance(machine.state, sizes, (), now_ns=NOW_NS).moves
        check_layout(machine)
        check_even(machine.state, sizes)


@pytest.mark.parametrize("nodes", range(3, 12))
def test_lower_replication_factor_keeps_histories_together(nodes):
    machine, sizes = filled(nodes, nodes)
    submit(machine, c.UpdateRetentionPolicy("d", "p", replica_n=1))
    carry_out(machine, move_plans.plan_surplus(machine.state, sizes, range(1, nodes + 1)))
    check_layout(machine)


@pytest.mark.slow_except(nodes=[11])
@pytest.mark.parametrize("nodes", range(3, 12))
def test_next_group_with_equally_many_shards_inherits_the_moved_owners(nodes):
    machine, sizes = filled(nodes, nodes, shard_count=13)
    new = join(machine, "new")
    carry_out(machine, move_plans.plan_add(machine.state, sizes, (), new, now_ns=NOW_NS))
    moved = owners(groups(machine)[-1])
    assert owners(create(machine, DAYS)) == moved


@pytest.mark.slow
@pytest.mark.parametrize(("nodes", "spread"), [(2, 0), (3, 0.1), (5, 1.5)])
@pytest.mark.parametrize("operation", ["add", "rebalance"])
def test_several_moves_per_search_are_as_good_as_one(nodes, spread, operation, monkeypatch):
    def run():
        machine, rng = machine_of(nodes), random.Random(nodes)
        shards = [shard for day in range(400) for shard in create(machine, day).shards]
        sizes, new = {shard.id: int(MIB * rng.lognormvariate(0, spread)) for shard in shards}, join(machine, "new")
        planner = partial(move_plans.plan_add, node_id=new) if operation == "add" else move_plans.plan_rebalance
        with patch.object(move_plans, "_move_best_copy", wraps=move_plans._move_best_copy) as search:
            plan = planner(machine.state, sizes, (), now_ns=398 * DAY_NS)
        carry_out(machine, plan)
        check_layout(machine)
        check_even(machine.state, sizes)
        return plan.size_bytes, search.call_count

    size_bytes, searches = run()
    monkeypatch.setattr(move_plans, "_SHARE_PER_SEARCH", 0)
    plain_bytes, plain_searches = run()
    assert size_bytes <= 1.05 * plain_bytes and searches < plain_searches / 2

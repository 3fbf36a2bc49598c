"""Replica move plans on random clusters: the invariants of all plans, and the goal of each kind of plan."""

from __future__ import annotations

import random
from collections import Counter
from typing import TYPE_CHECKING

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdbd.meta import commands as c
from dsdbd.meta import results
from dsdbd.meta.placement import move_plans
from dsdbd.meta.state import lookups
from tests.helpers.examples import examples
from tests.meta.dialogue import Machine

if TYPE_CHECKING:
    from dsdbd.meta.state import MetaState

HOUR_NS = 3_600 * 10**9
MIB = 1 << 20


def cluster(nodes: int, groups: int, copies: int) -> Machine:
    """Build a cluster with data nodes 1 to ``nodes`` and one retention policy with ``groups`` shard groups."""
    machine = Machine()
    for number in range(nodes):
        join(machine, f"n{number}")
    machine.submit(c.CreateDatabase("d", c.PolicySpec(replica_n=copies, shard_group_duration_ns=HOUR_NS)))
    assert machine.submit(c.CreateShardGroups("d", "autogen", tuple(hour * HOUR_NS for hour in range(groups)))).ok
    return machine


def join(machine: Machine, name: str) -> int:
    answer = machine.submit(c.CreateDataNode(name, f"{name}:1", f"{name}:2"))
    assert isinstance(answer.value, results.NodeRegistered)
    return answer.value.id


def begin(machine: Machine, plan: move_plans.MovePlan) -> None:
    for command in plan.commands():
        answer = machine.submit(command)
        assert answer.ok, answer
    for shard_id, node_id in plan.removals:
        assert machine.submit(c.RemoveShardOwner(shard_id, node_id)).ok


def complete(machine: Machine) -> None:
    for place in list(lookups.all_shards(machine.state)):
        for arrival in place.shard.incoming:
            assert machine.submit(c.CompleteMove(place.shard.id, arrival.node)).ok


def carry_out(machine: Machine, plan: move_plans.MovePlan) -> None:
    begin(machine, plan)
    complete(machine)


def owners(state: MetaState) -> dict[int, tuple[int, ...]]:
    return {place.shard.id: place.shard.owners for place in lookups.all_shards(state)}


def loads(state: MetaState, sizes: dict[int, int]) -> dict[int, int]:
    found = {node.id: 0 for node in state.data_nodes}
    for shard_id, nodes in owners(state).items():
        for node_id in nodes:
            found[node_id] += sizes[shard_id]
    return found


def check_copies(before: dict[int, tuple[int, ...]], after: dict[int, tuple[int, ...]]) -> None:
    """Check that no shard has lost replicas, and that each shard's replicas are on distinct nodes."""
    assert before.keys() == after.keys()
    for shard_id, nodes in after.items():
        assert len(set(nodes)) == len(nodes) >= len(before[shard_id])


def check_even(state: MetaState, sizes: dict[int, int], among: set[int] | None = None) -> None:
    load = {node: size for node, size in loads(state, sizes).items() if among is None or node in among}
    mean, biggest = sum(load.values()) / len(load), max(sizes.values(), default=0)
    for size in load.values():
        assert abs(size - mean) <= max(mean / 10, biggest), load


shapes = st.tuples(st.integers(1, 9), st.integers(1, 12), st.integers(1, 3))


@settings(max_examples=examples(40), deadline=None)
@given(shapes)
def test_added_node_receives_exactly_its_share(shape):
    machine = cluster(*shape)
    sizes = dict.fromkeys(owners(machine.state), 5 * MIB)
    new = join(machine, "new")
    before, held = owners(machine.state), sum(map(len, owners(machine.state).values()))
    plan = move_plans.plan_add(machine.state, sizes, (), new)
    assert not plan.refusals
    assert {move.node_id for move in plan.moves} <= {new}
    # A node has at most one replica of a shard, so the shard count limits how many it can receive.
    assert abs(len(plan.moves) - min(held / (shape[0] + 1), len(before))) <= 1
    assert plan.size_bytes == 5 * MIB * len(plan.moves)
    carry_out(machine, plan)
    check_copies(before, owners(machine.state))
    check_even(machine.state, sizes)
    assert move_plans.plan_add(machine.state, sizes, (), new).moves == ()


@settings(max_examples=examples(40), deadline=None)
@given(shapes, st.integers(0, 10**6))
def test_drain_spreads_all_replicas_over_remaining_nodes(shape, seed):
    nodes, groups, copies = shape
    machine = cluster(nodes + 1, groups, copies)
    sizes = dict.fromkeys(owners(machine.state), 5 * MIB)
    leaving = random.Random(seed).randint(1, nodes + 1)
    before = owners(machine.state)
    plan = move_plans.plan_drain(machine.state, sizes, (), leaving)
    if copies > nodes:
        assert plan.moves == ()
        assert "retention policy d.autogen would lose replicas" in plan.refusals[0]
        return
    assert machine.submit(c.SetDraining(leaving, draining=True)).ok
    assert move_plans.plan_drain(machine.state, sizes, (), leaving) == plan
    carry_out(machine, plan)
    check_copies(before, owners(machine.state))
    assert lookups.shards_owned(machine.state, leaving) == ()
    assert len(plan.moves) == sum(leaving in nodes for nodes in before.values())
    check_even(machine.state, sizes, {node.id for node in machine.state.data_nodes} - {leaving})
    assert machine.submit(c.DropDataNode(leaving)).ok


@settings(max_examples=examples(40), deadline=None)
@given(shapes, st.booleans())
def test_replace_moves_all_replicas_to_new_node(shape, dead):
    nodes, groups, copies = shape
    machine = cluster(nodes, groups, copies)
    before = owners(machine.state)
    new = join(machine, "new")
    down = (1,) if dead else ()
    plan = move_plans.plan_replace(machine.state, {}, down, 1, new)
    if dead and min(copies, nodes) == 1:
        only = [shard_id for shard_id, nodes in before.items() if nodes == (1,)]
        assert plan.moves == ()
        noun = "shard" if len(only) == 1 else "shards"
        assert plan.refusals[0].startswith(f"every owner of {noun} {', '.join(map(str, only[:10]))}")
        return
    assert not plan.refusals
    carry_out(machine, plan)
    after = owners(machine.state)
    assert after == {shard: tuple(new if node == 1 else node for node in nodes) for shard, nodes in before.items()}


@settings(max_examples=examples(40), deadline=None)
@given(st.integers(2, 9), st.integers(1, 12), st.integers(2, 3), st.data())
def test_restore_replaces_down_owners_if_nodes_are_available(nodes, groups, copies, data):
    machine = cluster(nodes, groups, copies)
    before = owners(machine.state)
    down = data.draw(st.sets(st.integers(1, nodes), max_size=2))
    assert move_plans.plan_restore(machine.state, {}, down).moves == (), "nothing is done for nodes that may come back"
    plan = move_plans.plan_restore(machine.state, {}, down, down)
    carry_out(machine, plan)
    after = owners(machine.state)
    check_copies(before, after)
    lost = []
    for shard_id, now in after.items():
        if down >= set(before[shard_id]):
            assert now == before[shard_id]
            lost.append(shard_id)
            continue
        assert len(set(now) - down) == min(copies, nodes - len(down))
    assert bool(lost) == bool(plan.refusals)
    if lost:
        assert ", ".join(map(str, lost[:10])) in plan.refusals[0]
    assert move_plans.plan_restore(machine.state, {}, down, down).moves == ()


@settings(max_examples=examples(40), deadline=None)
@given(st.integers(2, 9), st.integers(1, 12), st.integers(1, 3), st.booleans())
def test_replicas_are_moved_off_draining_node(nodes, groups, copies, lowered):
    machine = cluster(nodes, groups, copies)
    if lowered:
        machine.submit(c.UpdateRetentionPolicy("d", "autogen", replica_n=1))
    wanted = min(1 if lowered else copies, nodes)
    machine.submit(c.SetDraining(1, draining=True))
    carry_out(machine, move_plans.plan_restore(machine.state, {}, ()))
    for now in owners(machine.state).values():
        if nodes - 1 >= wanted:
            assert 1 not in now
        assert len(now) >= wanted
    assert move_plans.plan_restore(machine.state, {}, ()) == move_plans.MovePlan()


def test_empty_node_does_not_receive_all_replicas_of_lost_node():
    machine = cluster(9, 20, 2)
    join(machine, "empty")
    plan = move_plans.plan_restore(machine.state, {}, (1,), (1,))
    taken = Counter(move.node_id for move in plan.moves)
    assert max(taken.values()) == taken[10] == 8
    assert len(taken) == 9


def test_raising_replication_factor_adds_replicas_to_existing_groups():
    machine = cluster(3, 4, 1)
    machine.submit(c.UpdateRetentionPolicy("d", "autogen", replica_n=2))
    plan = move_plans.plan_restore(machine.state, {}, ())
    assert all(move.replaces == 0 for move in plan.moves)
    carry_out(machine, plan)
    assert {len(nodes) for nodes in owners(machine.state).values()} == {2}
    check_even(machine.state, dict.fromkeys(owners(machine.state), 1))


@settings(max_examples=examples(40), deadline=None)
@given(shapes, st.integers(0, 4), st.sampled_from(["equal", "any", "none"]), st.integers(0, 10**6))
def test_rebalance_evens_load_and_converges(shape, joining, kind, seed):
    machine = cluster(*shape)
    for number in range(joining):
        join(machine, f"new{number}")
    rng = random.Random(seed)
    before = owners(machine.state)
    sizes = {shard: {"equal": 7 * MIB, "any": rng.randint(0, 9 * MIB), "none": 0}[kind] for shard in before}
    plan = move_plans.plan_rebalance(machine.state, sizes, ())
    if joining == 0 and kind != "any":
        assert plan.moves == (), "a cluster whose groups were placed evenly needs no move"
    begin(machine, plan)
    # Pending moves are treated as complete, so a concurrent second plan adds nothing.
    assert move_plans.plan_rebalance(machine.state, sizes, ()).moves == ()
    complete(machine)
    check_copies(before, owners(machine.state))
    if kind != "any":
        check_even(machine.state, dict.fromkeys(sizes, 1))
    assert move_plans.plan_rebalance(machine.state, sizes, ()).moves == ()


@settings(max_examples=examples(30), deadline=None)
@given(st.integers(3, 8), st.integers(2, 10), st.integers(0, 10**6))
def test_no_plan_uses_nodes_that_are_down_or_draining_as_receivers(nodes, groups, seed):
    rng = random.Random(seed)
    machine = cluster(nodes, groups, 2)
    ids = [*range(1, nodes + 1), join(machine, "new")]
    down, draining = rng.sample(ids, 1), rng.choice(ids)
    machine.submit(c.SetDraining(draining, draining=True))
    sizes = {shard: rng.randint(0, 100) for shard in owners(machine.state)}
    a, b = rng.sample(ids, 2)
    for plan in (
        move_plans.plan_add(machine.state, sizes, down, a),
        move_plans.plan_drain(machine.state, sizes, down, a),
        move_plans.plan_replace(machine.state, sizes, down, a, b),
        move_plans.plan_rebalance(machine.state, sizes, down),
        move_plans.plan_restore(machine.state, sizes, (), down),
    ):
        assert not {move.node_id for move in plan.moves} & {*down, draining}
        assert len(plan.sizes) == len(plan.moves)
        trial = Machine()
        trial.state = machine.state
        carry_out(trial, plan)
        assert all(len(set(nodes)) == len(nodes) >= 2 for nodes in owners(trial.state).values())


def test_concurrent_plans_do_not_remove_too_many_replicas():
    machine = cluster(3, 4, 3)
    machine.submit(c.UpdateRetentionPolicy("d", "autogen", replica_n=2))
    planned = machine.state
    first, second = (move_plans.plan_drain(planned, {}, (), node_id).removals for node_id in (1, 2))

    def find(shard_id):
        return next(place for place in lookups.stored_shards(machine.state) if place.shard.id == shard_id)

    for removals in (first[:2], second, first[2:]):
        for shard_id, owner in move_plans.safe_removals(removals, planned, find):
            assert machine.submit(c.RemoveShardOwner(shard_id, owner)).ok
    assert sorted(sorted(nodes) for nodes in owners(machine.state).values()) == [[1, 3], [1, 3], [2, 3], [2, 3]]


def test_drain_removes_surplus_replicas_without_replacement():
    machine = cluster(3, 4, 3)
    assert (
        "but shards 1, 2, 3, 4 need 3 replicas; first add a node, or lower"
        in move_plans.plan_drain(machine.state, {}, (), 2).refusals[0]
    )
    machine.submit(c.UpdateRetentionPolicy("d", "autogen", replica_n=2))
    plan = move_plans.plan_drain(machine.state, {}, (), 2)
    assert (plan.moves, plan.refusals) == ((), ())
    assert [shard_id for shard_id, _ in plan.removals] == [1, 2, 3, 4]
    carry_out(machine, plan)
    assert machine.submit(c.DropDataNode(2)).ok
    # The remaining replica must be on a node that is up.
    machine.submit(c.UpdateRetentionPolicy("d", "autogen", replica_n=1))
    assert move_plans.plan_drain(machine.state, {}, (1,), 3).removals == ()


@given(
    nodes=st.integers(1, 6),
    groups=st.integers(1, 8),
    copies=st.integers(1, 4),
    lowered=st.integers(1, 4),
    data=st.data(),
)
@settings(max_examples=examples(60))
def test_surplus_replicas_are_removed_down_to_replication_factor(nodes, groups, copies, lowered, data):
    machine = cluster(nodes, groups, min(copies, nodes))
    before = owners(machine.state)
    machine.submit(c.UpdateRetentionPolicy("d", "autogen", replica_n=lowered))
    whole = data.draw(st.sets(st.integers(1, nodes)))
    begin(machine, move_plans.plan_surplus(machine.state, dict.fromkeys(before, MIB), whole))
    for shard_id, left in owners(machine.state).items():
        had, kept = {*before[shard_id]}, {*left}
        assert had - whole <= kept, "a node that does not answer, or is not complete, keeps its copy"
        assert len(kept & whole) == min(len(had & whole), lowered)
    assert not move_plans.plan_surplus(machine.state, {}, whole).removals


def test_surplus_replicas_are_removed_from_most_loaded_nodes():
    machine = cluster(3, 6, 3)
    machine.submit(c.UpdateRetentionPolicy("d", "autogen", replica_n=1))
    begin(machine, move_plans.plan_surplus(machine.state, {}, {1, 2, 3}))
    assert Counter(owners(machine.state).values()) == {(1,): 2, (2,): 2, (3,): 2}


def test_rejection_lists_ineligible_nodes_and_remedies():
    machine = cluster(4, 2, 3)
    machine.submit(c.SetDraining(4, draining=True))
    shards = ", ".join(str(shard) for shard, nodes in owners(machine.state).items() if {2, 3} <= {*nodes})
    (refusal,) = move_plans.plan_drain(machine.state, {}, (1,), 2).refusals
    assert refusal == (
        "retention policy d.autogen would lose replicas: 1 data node would remain (not counting data "
        f"node 1, which is unreachable, data node 4, which is draining), but shards {shards} need 3 replicas; first "
        "start the unreachable node, cancel a drain (dsdb node cancel 4), add a node, or lower its REPLICATION"
    )


def test_a_drain_waits_for_shards_that_are_moving():
    machine = cluster(4, 1, 3)
    before = owners(machine.state)
    shard, (first, second, _) = next(iter(before.items()))
    (free,) = {1, 2, 3, 4} - {*before[shard]}
    assert machine.submit(c.BeginMoves((c.ShardMove(shard, free, first),))).ok
    (refusal,) = move_plans.plan_drain(machine.state, {}, (), second).refusals
    assert refusal == (
        f"no node can receive a replica of shard {shard} of d.autogen while transfers between other nodes are in "
        "progress: retry when those transfers have finished"
    )
    complete(machine)
    plan = move_plans.plan_drain(machine.state, {}, (), second)
    assert plan.refusals == ()
    assert c.ShardMove(shard, first, second) in plan.moves


def test_rebalance_evens_bytes_and_shard_counts():
    machine = cluster(2, 12, 1)
    sizes = {
        shard: 100 * MIB if nodes == (1,) and shard < 10 else MIB for shard, nodes in owners(machine.state).items()
    }
    carry_out(machine, move_plans.plan_rebalance(machine.state, sizes, ()))
    load = loads(machine.state, sizes)
    assert abs(load[1] - load[2]) <= 100 * MIB
    counts = Counter(nodes[0] for nodes in owners(machine.state).values())
    assert abs(counts[1] - counts[2]) <= 8


def test_plan_reports_transfer_size():
    machine = cluster(2, 2, 2)
    join(machine, "c")
    plan = move_plans.plan_replace(machine.state, {1: 300, 2: 100}, (), 2, 3)
    assert plan.sizes == (300, 100)
    assert plan.size_bytes == 400
    assert plan.first(1).sizes == (300,)


@pytest.mark.parametrize(
    ("arguments", "sentence"),
    [
        ((move_plans.plan_add, 9), "data node 9 does not exist"),
        ((move_plans.plan_drain, 9), "data node 9 does not exist"),
        ((move_plans.plan_replace, 9, 1), "data node 9 does not exist"),
        ((move_plans.plan_replace, 1, 9), "data node 9 does not exist"),
        ((move_plans.plan_replace, 1, 1), "data node 1 cannot replace itself"),
        ((move_plans.plan_add, 2), "data node 2 is unreachable: start it first"),
        ((move_plans.plan_replace, 1, 3), "data node 3 is draining and does not accept shards"),
    ],
)
def test_invalid_nodes_are_rejected(arguments, sentence):
    machine = cluster(3, 2, 2)
    machine.submit(c.SetDraining(3, draining=True))
    plan = arguments[0](machine.state, {}, (2,), *arguments[1:])
    assert plan == move_plans.MovePlan(refusals=(sentence,))


def test_many_moves_are_assigned_by_several_commands():
    moves = tuple(c.ShardMove(shard, 1) for shard in range(2_500))
    assert [len(command.moves) for command in move_plans.MovePlan(moves).commands()] == [1_000, 1_000, 500]


def test_drain_does_not_count_an_unfinished_replica():
    machine = Machine()
    nodes = {join(machine, name) for name in "abcd"}
    machine.submit(c.CreateDatabase("d", c.PolicySpec(replica_n=2)))
    shard = machine.submit(c.CreateShardGroups("d", "autogen", (0,))).value.groups[0].shards[0]
    stalled, healthy = nodes - {*shard.owners}
    assert machine.submit(c.BeginMoves((c.ShardMove(shard.id, stalled, 0),))).error is None
    plan = move_plans.plan_drain(machine.state, {}, (stalled,), shard.owners[0])
    assert (plan.moves, plan.removals) == ((c.ShardMove(shard.id, healthy, shard.owners[0]),), ())

"""Raising replication factors, detecting missing replicas, and limiting concurrent shard transfers."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from dsdbd.limits import RESTORES_PER_NODE
from dsdbd.meta import commands as c
from dsdbd.meta.placement import move_plans
from dsdbd.meta.state import lookups
from dsdbd.services.placement import replica_counts
from tests.meta.dialogue import Machine

HOUR_NS = 3_600 * 10**9


def cluster(nodes: int, replica_n: int | None, groups: int = 2) -> Machine:
    machine = Machine()
    for number in range(nodes):
        join(machine, number)
    machine.submit(c.CreateDatabase("d", c.PolicySpec(replica_n=replica_n, shard_group_duration_ns=HOUR_NS)))
    assert machine.submit(c.CreateShardGroups("d", "autogen", tuple(hour * HOUR_NS for hour in range(groups)))).ok
    return machine


def join(machine: Machine, number: int) -> None:
    assert machine.submit(c.CreateDataNode(f"n{number}", f"n{number}:1", f"n{number}:2")).ok


def test_automatic_replication_factor_grows_with_nodes_up_to_limit():
    machine = cluster(1, None)
    machine.submit(c.CreateDatabase("_internal"))
    due = []
    for number in range(1, 5):
        due.append(replica_counts.replication_to_raise(machine.state, 3))
        machine.submit(due[-1] or c.RaiseReplication(3))
        join(machine, number)
    assert due == [None, c.RaiseReplication(3), c.RaiseReplication(3), None]
    assert replica_counts.replication_to_raise(machine.state, 0) == c.RaiseReplication(0)
    assert replica_counts.replication_to_raise(machine.state, 1) is None


def test_internal_database_is_replicated_after_feature_level_is_raised():
    machine = cluster(1, 1)
    machine.submit(c.CreateDatabase("_internal"))
    join(machine, 1)
    assert replica_counts.replication_to_raise(machine.state, 3) is None
    machine.submit(c.RaiseFeatureLevel(1))
    assert replica_counts.replication_to_raise(machine.state, 3) == c.RaiseReplication(3)
    machine.submit(c.RaiseReplication(3))
    assert replica_counts.replication_to_raise(machine.state, 3) is None


def test_explicit_replication_factor_is_never_raised():
    machine = cluster(1, 1)
    join(machine, 1)
    assert replica_counts.replication_to_raise(machine.state, 3) is None


def test_replicas_are_missing_after_increase_until_transfers_are_assigned():
    machine = cluster(2, 1)
    assert not replica_counts.has_missing_replicas(machine.state, ())
    machine.submit(c.UpdateRetentionPolicy("d", "autogen", replica_n=3))
    assert replica_counts.has_missing_replicas(machine.state, ())
    moves = tuple(c.ShardMove(place.shard.id, 3 - place.shard.owners[0]) for place in lookups.all_shards(machine.state))
    assert machine.submit(c.BeginMoves(moves[:-1])).ok
    assert replica_counts.has_missing_replicas(machine.state, ())
    assert machine.submit(c.BeginMoves(moves[-1:])).ok
    # The replication factor is 3, but there are only two nodes.
    assert not replica_counts.has_missing_replicas(machine.state, ())


def test_replicas_on_lost_or_draining_node_count_as_missing():
    machine = cluster(3, 2)
    assert not replica_counts.has_missing_replicas(machine.state, ())
    assert replica_counts.has_missing_replicas(machine.state, (2,))
    machine.submit(c.SetDraining(2, draining=True))
    assert replica_counts.has_missing_replicas(machine.state, ())
    for place in lookups.shards_owned(machine.state, 2):
        free = ({1, 3} - {*place.shard.owners}).pop()
        assert machine.submit(c.BeginMoves((c.ShardMove(place.shard.id, free, 2),))).ok
    assert not replica_counts.has_missing_replicas(machine.state, ())
    assert not replica_counts.has_missing_replicas(machine.state, (2,))
    assert replica_counts.dead_receivers(machine.state, (2,)) == []
    assert replica_counts.dead_receivers(machine.state, (1, 2)) == [1]


def test_replica_is_not_missing_if_no_node_can_host_it():
    """If one of three nodes is permanently lost, there is no transfer target until another node joins."""
    machine = cluster(3, 3)
    assert not replica_counts.has_missing_replicas(machine.state, (2,))
    machine.submit(c.SetDraining(2, draining=True))
    assert not replica_counts.has_missing_replicas(machine.state, ())
    join(machine, 3)
    assert replica_counts.has_missing_replicas(machine.state, (2,))
    assert not replica_counts.has_missing_replicas(machine.state, (2, 4))


def test_a_draining_owner_drops_a_surplus_replica():
    machine = cluster(3, 3)
    machine.submit(c.SetDraining(2, draining=True))
    assert not replica_counts.has_missing_replicas(machine.state, ())
    machine.submit(c.UpdateRetentionPolicy("d", "autogen", replica_n=2))
    assert replica_counts.has_missing_replicas(machine.state, ())


@given(st.integers(1, 5), st.integers(1, 4), st.sets(st.integers(1, 6)), st.sets(st.integers(1, 6)), st.booleans())
def test_missing_replica_check_detects_all_plannable_work(nodes, replica_n, gone, draining, joins):
    machine = cluster(nodes, replica_n)
    if joins:
        join(machine, nodes)
    known = {node.id for node in machine.state.data_nodes}
    for node_id in draining & known:
        machine.submit(c.SetDraining(node_id, draining=True))
    plan = move_plans.plan_restore(machine.state, {}, gone, gone)
    if plan.moves or plan.removals:
        assert replica_counts.has_missing_replicas(machine.state, gone)


def test_concurrent_transfers_are_limited():
    machine = cluster(2, 1, groups=40)
    assert replica_counts.free_transfer_slots(machine.state, ()) == 2 * RESTORES_PER_NODE
    assert replica_counts.free_transfer_slots(machine.state, (2,)) == RESTORES_PER_NODE
    moves = [c.ShardMove(place.shard.id, 3 - place.shard.owners[0]) for place in lookups.all_shards(machine.state)]
    machine.submit(c.BeginMoves(tuple(moves[:3])))
    assert replica_counts.free_transfer_slots(machine.state, ()) == 2 * RESTORES_PER_NODE - 3
    machine.submit(c.BeginMoves(tuple(moves[3:30])))
    assert replica_counts.free_transfer_slots(machine.state, ()) == 0


def test_a_lowered_replication_factor_leaves_surplus_replicas():
    machine = cluster(3, 3)
    assert not replica_counts.has_surplus_replicas(machine.state, (1, 2, 3))
    machine.submit(c.UpdateRetentionPolicy("d", "autogen", replica_n=2))
    assert replica_counts.has_surplus_replicas(machine.state, (1, 2, 3))
    assert not replica_counts.has_surplus_replicas(machine.state, (1, 3))


def test_small_transfers_are_assigned_in_larger_batches():
    assert replica_counts.transfers_to_assign([1 << 30] * 50, 4) == 4
    assert replica_counts.transfers_to_assign([1 << 20] * 50, 4) == 40
    assert replica_counts.transfers_to_assign([1 << 20] * 9, 4) == 9
    assert replica_counts.transfers_to_assign([1 << 20] * 50, 0) == 0

"""Retained raw points are purged and renamed together with their summaries, and never without them."""

import pytest

from dsdbd.coordinator.statements.undrop import free_command
from dsdbd.errors import RequestError
from dsdbd.influxql import ast
from dsdbd.meta import commands as c
from dsdbd.meta.state import lookups
from dsdbd.meta.state.downsampling import find_attempt
from tests.meta.dialogue import Machine

DAY_NS = 86_400 * 10**9
DROPS = [lambda keep: c.DropDatabase("d", keep), lambda keep: c.DropRetentionPolicy("d", "p", keep)]


def cluster(nodes=2, level=4):
    machine = Machine()
    for name in "ab"[:nodes]:
        machine.submit(c.CreateDataNode(name, name, name))
    machine.submit(c.RaiseFeatureLevel(level))
    return machine


def downsample(machine, database="d"):
    """Create a downsampled shard group, and return the IDs of its raw shards and of its live shards."""
    machine.submit(c.CreateDatabase(database))
    machine.submit(c.CreateRetentionPolicy(database, "p", 0, 1, DAY_NS, downsample=(DAY_NS, DAY_NS)))
    machine.submit(c.CreateShardGroups(database, "p", (-(9 + machine.state.index) * DAY_NS,)))
    started = machine.submit(c.StartDownsampling(database, "p", machine.state.max_shard_group_id))
    *_, source, target = find_attempt(machine.state, started.index)
    assert machine.submit(c.FinishDownsampling(started.index, source.shards + target.shards, DAY_NS)).ok
    return [one.id for one in source.shards], [one.id for one in target.shards]


def stored(machine):
    return {place.shard.id for place in lookups.stored_shards(machine.state)}


@pytest.mark.parametrize("drop", DROPS)
def test_a_purge_spares_other_objects_and_earlier_ones_of_the_same_name(drop):
    machine = cluster()
    downsample(machine, "other")
    other = stored(machine)
    downsample(machine)
    earlier, before = machine.submit(drop(DAY_NS)), stored(machine)
    machine.submit(c.DropShard(downsample(machine)[1][0], DAY_NS))
    machine.submit(drop(0))
    assert stored(machine) == before
    machine.submit(c.FreeDropped((earlier.index,)))
    assert stored(machine) == other


@pytest.mark.parametrize("drop", DROPS)
def test_raw_points_follow_an_object_that_is_restored_under_another_name(drop):
    machine = cluster()
    downsample(machine)
    assert machine.submit(c.Undrop(machine.submit(drop(DAY_NS)).index, "new")).ok
    (entry,) = machine.state.dropped
    assert lookups.dropped_name(entry) in ("new.p", "d.new")
    assert machine.submit(c.Undrop(entry.id)).ok


@pytest.mark.parametrize("nodes", [1, 2])
@pytest.mark.parametrize("keep_ns", [0, DAY_NS])
def test_a_shard_takes_only_its_own_raw_points(nodes, keep_ns):
    machine = cluster(nodes)
    raw, live = downsample(machine)
    assert len(live) == nodes
    for number, shard in enumerate(live, 1):
        machine.submit(c.FreeDropped((machine.submit(c.DropShard(shard, keep_ns)).index,)))
        assert stored(machine) & set(raw) == set(raw[number:])
    assert machine.state.dropped == ()


def test_the_empty_replacement_of_a_shard_has_no_raw_points():
    machine = cluster()
    raw, live = downsample(machine)
    machine.submit(c.DropShard(live[0], DAY_NS))
    machine.submit(c.DropShard(machine.state.max_shard_id))
    assert stored(machine) >= set(raw)
    with pytest.raises(RequestError, match="part of dropped object"):
        free_command(ast.DropShard(raw[0], now=True), machine.state)


def test_a_mixed_cluster_purges_raw_points_when_the_statement_is_repeated():
    machine = cluster(level=3)
    raw, _ = downsample(machine)
    machine.submit(c.DropDatabase("d"))
    assert stored(machine) == set(raw)
    machine.submit(free_command(ast.DropDatabase("d", now=True), machine.state))
    assert not stored(machine)

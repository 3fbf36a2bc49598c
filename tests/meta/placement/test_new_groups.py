"""The owners and the partition of new shard groups."""

import pytest

from dsdbd.meta import commands as c
from dsdbd.meta.state import Partition
from dsdbd.meta.state.shard_group_times import DAY_NS
from tests.meta.dialogue import Machine

HOST = Partition("host", ("busy",))


def machine_of(nodes, level=5, **options):
    made = Machine()
    submit(made, *(c.CreateDataNode(*[f"n{n}"] * 3) for n in range(nodes)), c.RaiseFeatureLevel(level))
    submit(made, c.CreateDatabase("d"), c.CreateRetentionPolicy("d", "p", 0, 2, DAY_NS, **options))
    return made


def submit(machine, *commands):
    for command in commands:
        assert machine.submit(command).ok


def create(machine, day, **options):
    submit(machine, c.CreateShardGroups("d", "p", (day * DAY_NS,), **options))
    return machine.state.databases["d"].policies["p"].shard_groups[-1]


def owners(group):
    return tuple(shard.owners for shard in group.shards)


@pytest.mark.parametrize("nodes", [3, 6, 7])
def test_owners_stay_the_same_and_return_after_an_outage(nodes):
    machine = machine_of(nodes)
    first = owners(create(machine, 0))
    assert {owners(create(machine, day)) for day in range(1, 8)} == {first}
    assert all(1 not in shard for shard in owners(create(machine, 8, avoid=(1,))))
    assert owners(create(machine, 9)) == first


def test_replacement_node_takes_the_positions_of_its_predecessor():
    machine = machine_of(7)
    before = create(machine, 0)
    moved = [c.AddShardOwner(shard.id, 8) for shard in before.shards if 1 in shard.owners]
    submit(machine, c.CreateDataNode("x", "x", "x"), *moved, c.DropDataNode(1))
    expected = [{8 if node == 1 else node for node in shard} for shard in owners(before)]
    assert list(map(set, owners(create(machine, 1)))) == expected


def test_owners_change_if_they_share_a_zone():
    machine = machine_of(4)
    first = set(owners(create(machine, 0))[0])
    submit(machine, *(c.SetZone(node.uuid, "ab"[node.id in first]) for node in machine.state.data_nodes))
    assert [len(first.intersection(shard)) for shard in owners(create(machine, 1))] == [1, 1]


def test_earlier_feature_level_keeps_its_rules():
    machine = machine_of(7, level=4)
    group = create(machine, 0, partition=HOST, until_ns=5)
    assert (group.partition, group.end_ns) == (None, DAY_NS)
    assert owners(create(machine, 1)) != owners(group)


@pytest.mark.parametrize(
    ("options", "partition", "shards"),
    [
        ({}, HOST, 3),
        ({"partition_by": "host", "shard_count": 5}, HOST, 5),
        ({"partition_by": "site"}, Partition("site"), 3),
        ({"partition_by": False}, None, 3),
        ({"shard_count": 1}, None, 1),
    ],
)
def test_retention_policy_overrides_the_proposal(options, partition, shards):
    group = create(machine_of(3, **options), 0, partition=HOST)
    assert (group.partition, len(group.shards)) == (partition, shards)


@pytest.mark.parametrize(("until_ns", "end_ns"), [(0, DAY_NS), (1, 1), (DAY_NS + 1, DAY_NS)])
def test_group_ends_early_but_still_covers_the_requested_time(until_ns, end_ns):
    assert create(machine_of(3), 0, until_ns=until_ns).end_ns == end_ns

"""Dropped objects: UNDROP restores them unchanged, and the list of them is bounded."""

import msgspec
import pytest
from hypothesis import given, settings

from dsdbd.meta import commands as c
from dsdbd.meta.apply.dropped import SAME_EVENT_NS
from dsdbd.meta.state import Privilege, lookups
from dsdbd.model.field_type import FieldType
from tests.helpers.examples import examples
from tests.meta.apply.test_command import histories
from tests.meta.dialogue import Machine

HOUR_NS = 3600 * 10**9


def settled(database):
    """Return ``database`` without pending shard transfers and previously deleted shard groups."""
    policies = {
        name: msgspec.structs.replace(
            policy,
            deleted_groups=(),
            shard_groups=tuple(
                msgspec.structs.replace(
                    group, shards=tuple(msgspec.structs.replace(shard, incoming=()) for shard in group.shards)
                )
                for group in policy.shard_groups
            ),
        )
        for name, policy in database.policies.items()
    }
    return msgspec.structs.replace(database, policies=policies)


@settings(max_examples=examples(100), deadline=None)
@given(histories)
def test_undrop_restores_every_dropped_object(history):
    machine = Machine()
    for command in [*history, c.CreateDataNode("last", "last", "last"), c.RaiseFeatureLevel(1)]:
        machine.submit(command)
    for name, database in machine.state.databases.items():
        before = machine.state
        dropped = machine.submit(c.DropDatabase(name, HOUR_NS)).index
        assert name not in machine.state.databases
        assert {place.shard.id for place in lookups.stored_shards(machine.state)} == {
            place.shard.id for place in lookups.stored_shards(before)
        }
        assert machine.submit(c.Undrop(dropped)).value.lost == ()
        assert machine.state.databases[name] == settled(database)
        assert machine.state.users == before.users
        for policy in database.policies:
            dropped = machine.submit(c.DropRetentionPolicy(name, policy, HOUR_NS)).index
            assert machine.submit(c.Undrop(dropped)).ok
        assert machine.state.databases[name] == settled(database)
        for place in lookups.shards_of(machine.state.databases[name]):
            dropped = machine.submit(c.DropShard(place.shard.id, HOUR_NS)).index
            assert machine.submit(c.Undrop(dropped, beside=f"since{dropped}")).ok
            assert lookups.find_shard(machine.state, place.shard.id).group.start_ns == place.group.start_ns


@pytest.fixture
def machine():
    machine = Machine()
    machine.submit(c.CreateDataNode("n", "n", "n"))
    machine.submit(c.RaiseFeatureLevel(1))
    return machine


def test_the_oldest_is_freed_when_the_list_is_full(machine, monkeypatch):
    monkeypatch.setattr("dsdbd.meta.apply.dropped.MAX_DROPPED_OBJECTS", 3)
    for number in range(5):
        machine.submit(c.CreateDatabase(f"d{number}"))
        machine.submit(c.DropDatabase(f"d{number}", HOUR_NS))
    assert [entry.content.name for entry in machine.state.dropped] == ["d2", "d3", "d4"]


def test_item_limit_never_frees_most_recently_dropped_object(machine, monkeypatch):
    monkeypatch.setattr("dsdbd.meta.apply.dropped.MAX_DROPPED_OBJECT_ITEMS", 3)
    for name in ("a", "b"):
        machine.submit(c.CreateDatabase(name))
        machine.submit(c.CreateFields(name, "autogen", {"m": dict.fromkeys("xyzuvw", FieldType.FLOAT)}))
        machine.submit(c.DropDatabase(name, HOUR_NS))
    assert [entry.content.name for entry in machine.state.dropped] == ["b"]


def test_groups_dropped_at_the_same_time_are_one_entry(machine):
    machine.submit(c.CreateDatabase("d", c.PolicySpec(shard_group_duration_ns=HOUR_NS)))
    groups = machine.submit(c.CreateShardGroups("d", "autogen", (0, HOUR_NS, 2 * HOUR_NS))).value.groups
    for group in reversed(groups):
        machine.submit(c.DeleteShardGroup("d", "autogen", group.id, HOUR_NS))
    (entry,) = machine.state.dropped
    assert machine.state.index * 10**9 < SAME_EVENT_NS
    assert machine.submit(c.Undrop(entry.id)).ok
    assert machine.state.databases["d"].policies["autogen"].shard_groups == groups


def test_groups_with_same_time_range_are_restored_separately(machine):
    machine.submit(c.CreateDatabase("d"))
    for _ in range(2):
        (group,) = machine.submit(c.CreateShardGroups("d", "autogen", (0,))).value.groups
        machine.submit(c.DeleteShardGroup("d", "autogen", group.id, HOUR_NS))
    for entry in machine.state.dropped:
        assert machine.submit(c.Undrop(entry.id, beside="since")).ok
    policies = machine.state.databases["d"].policies
    assert [len(policies[name].shard_groups) for name in ("autogen", "since")] == [1, 1]


def test_undrop_restores_the_duration_before_several_corrections(machine):
    day_ns = 24 * HOUR_NS
    machine.submit(c.CreateDatabase("d", c.PolicySpec(duration_ns=30 * day_ns, shard_group_duration_ns=HOUR_NS)))
    (group,) = machine.submit(c.CreateShardGroups("d", "autogen", (0,))).value.groups
    for days in (10, 1, 5):
        machine.submit(c.UpdateRetentionPolicy("d", "autogen", duration_ns=days * day_ns))
    machine.submit(c.DeleteShardGroup("d", "autogen", group.id, HOUR_NS))
    (entry,) = machine.state.dropped
    assert machine.submit(c.Undrop(entry.id)).ok
    policy = machine.state.databases["d"].policies["autogen"]
    assert (policy.duration_ns, policy.shard_groups) == (30 * day_ns, (group,))


def test_new_user_does_not_inherit_privileges_of_dropped_user(machine):
    machine.submit(c.CreateDatabase("d"))
    for name in ("root", "reader"):
        machine.submit(c.CreateUser(name, "x", admin=name == "root"))
    machine.submit(c.SetPrivilege("reader", "d", Privilege.READ))
    dropped = machine.submit(c.DropDatabase("d", HOUR_NS)).index
    machine.submit(c.DropUser("reader"))
    machine.submit(c.CreateUser("reader", "y"))
    machine.submit(c.Undrop(dropped))
    assert machine.state.users["reader"].privileges == {}

"""Lookups of retention policies, shard groups, shards, field types and privileges."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdbd.errors import NotFound
from dsdbd.meta import commands as c
from dsdbd.meta.state import Privilege, lookups
from dsdbd.model.field_type import FieldType
from tests.meta.dialogue import Machine

HOUR = 3_600 * 10**9
FLOAT, INTEGER = FieldType.FLOAT, FieldType.INTEGER


@pytest.fixture
def state():
    machine = Machine()
    for node in "ab":
        machine.submit(c.CreateDataNode(node, node, node))
    spec = c.PolicySpec(duration_ns=2 * HOUR, replica_n=2, shard_group_duration_ns=HOUR)
    machine.submit(c.CreateDatabase("d", spec))
    machine.submit(c.CreateDatabase("bare", autocreate=False))
    machine.submit(c.CreateShardGroups("d", "autogen", (0, HOUR, 3 * HOUR)))
    machine.submit(c.CreateFields("d", "autogen", {"cpu": {"idle": FLOAT}}))
    machine.submit(c.CreateUser("u", "h"))
    machine.submit(c.SetPrivilege("u", "d", Privilege.READ))
    return machine.state


def test_policies_are_found_by_name_alias_and_default(state):
    autogen = lookups.policy(state, "d", "autogen")
    assert (
        autogen is lookups.policy(state, "d", "default") is lookups.policy(state, "d") is lookups.policy(state, "d", "")
    )
    for database, policy, text in (
        ("x", None, "database not found: x"),
        ("d", "x", "retention policy not found: x"),
        ("bare", None, "default retention policy not set for: bare"),
    ):
        with pytest.raises(NotFound) as caught:
            lookups.policy(state, database, policy)
        assert caught.value.message == text


def test_error_includes_name_of_dropped_default_policy():
    machine = Machine()
    machine.submit(c.CreateDatabase("d"))
    machine.submit(c.CreateRetentionPolicy("d", "other", 0, 1))
    machine.submit(c.DropRetentionPolicy("d", "autogen"))
    with pytest.raises(NotFound) as caught:
        lookups.policy(machine.state, "d")
    assert caught.value.message == "retention policy not found: autogen"
    machine.submit(c.CreateRetentionPolicy("d", "autogen", 0, 1))
    assert lookups.policy(machine.state, "d").name == "autogen"


def test_a_real_policy_called_default_wins_over_the_alias():
    machine = Machine()
    machine.submit(c.CreateDatabase("d"))
    machine.submit(c.CreateRetentionPolicy("d", "default", 0, 1))
    assert lookups.policy(machine.state, "d", "default").name == "default"
    assert lookups.policy(machine.state, "d").name == "autogen"


def test_groups_by_time(state):
    policy = lookups.policy(state, "d")
    starts = [group.start_ns for group in policy.shard_groups]
    assert starts == [0, HOUR, 3 * HOUR]
    assert lookups.group_for_time(policy, HOUR - 1).start_ns == 0
    assert lookups.group_for_time(policy, HOUR).start_ns == HOUR
    assert lookups.group_for_time(policy, 2 * HOUR) is None
    assert lookups.group_for_time(policy, -1) is None
    assert lookups.missing_groups(policy, [0, 2 * HOUR + 5, 2 * HOUR + 4, -1]) == (-1, 2 * HOUR + 4)
    assert [g.end_ns for g in lookups.expired_groups(policy, 4 * HOUR)] == [HOUR]
    assert [g.end_ns for g in lookups.expired_groups(policy, 4 * HOUR + 1)] == [HOUR, 2 * HOUR]


@settings(deadline=None)
@given(st.integers(-HOUR, 5 * HOUR), st.integers(-HOUR, 5 * HOUR))
def test_overlapping_groups_match_linear_search(low, high):
    machine = Machine()
    machine.submit(c.CreateDataNode("a", "a", "a"))
    machine.submit(c.CreateDatabase("d", c.PolicySpec(shard_group_duration_ns=HOUR)))
    machine.submit(c.CreateShardGroups("d", "autogen", (0, HOUR, 3 * HOUR)))
    policy = lookups.policy(machine.state, "d")
    found = lookups.groups_overlapping(policy, low, high)
    assert list(found) == [g for g in policy.shard_groups if low <= high and g.start_ns <= high and low < g.end_ns]


def test_shards_and_owners(state):
    assert [place.shard.id for place in lookups.all_shards(state)] == [1, 2, 3]
    assert lookups.find_shard(state, 2).group.start_ns == HOUR
    assert lookups.find_shard(state, 9) is None
    assert len(lookups.shards_owned(state, 1)) == 3


def test_unknown_fields(state):
    asked = {"cpu": {"idle": INTEGER, "user": INTEGER}, "mem": {"used": INTEGER}}
    assert lookups.unknown_fields(lookups.policy(state, "d"), asked) == {
        "cpu": {"user": INTEGER},
        "mem": {"used": INTEGER},
    }


def test_privileges(state):
    assert lookups.has_privilege(state, "u", "d", Privilege.READ)
    assert not lookups.has_privilege(state, "u", "d", Privilege.ALL)
    assert not lookups.has_privilege(state, "u", "bare", Privilege.READ)
    assert not lookups.has_privilege(state, "nobody", "d", Privilege.READ)
    assert not lookups.has_admin(state)
    machine = Machine()
    machine.state = state
    machine.submit(c.SetAdminPrivilege("u", True))
    assert lookups.has_privilege(machine.state, "u", "bare", Privilege.ALL)
    assert lookups.has_admin(machine.state)


def test_current_locations_follow_moves_and_drops(state):
    places = [place for place in lookups.all_shards(state) if place.database.name == "d"]
    assert list(lookups.current_places(state, places)) == places
    machine = Machine()
    machine.state = state
    moved, dropped, kept = places
    away, stays = moved.shard.owners
    machine.submit(c.CreateDataNode("z", "z", "z"))
    newcomer = max(node.id for node in machine.state.data_nodes)
    machine.submit(c.BeginMoves((c.ShardMove(moved.shard.id, newcomer, away),)))
    machine.submit(c.CompleteMove(moved.shard.id, newcomer))
    machine.submit(c.DropShard(dropped.shard.id))
    found = list(lookups.current_places(machine.state, places))
    assert [place.shard.id for place in found] == [moved.shard.id, kept.shard.id]
    assert set(found[0].shard.owners) == {stays, newcomer}
    assert found[1].shard == kept.shard
    machine.submit(c.DropDatabase("d"))
    assert list(lookups.current_places(machine.state, places)) == []

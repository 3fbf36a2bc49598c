"""The metadata stored in a backup, and the commands that restore it."""

from __future__ import annotations

import msgspec
import pytest

from dsdbd.coordinator.backup.manifest import Contents, Scope, describe
from dsdbd.coordinator.backup.restore_plan import (
    Preparation,
    field_conflicts,
    missing_queries_and_subscriptions,
    needed_database,
    needed_policy,
    target_name,
    user_commands,
)
from dsdbd.errors import NotFound, RequestError
from dsdbd.meta import commands as c
from dsdbd.meta.state import Privilege, SubscriptionMode, lookups
from dsdbd.model.field_type import FieldType
from tests.meta.dialogue import Machine

HOUR = 3_600 * 10**9
FLOAT, INTEGER = FieldType.FLOAT, FieldType.INTEGER
QUERY = "CREATE CONTINUOUS QUERY q ON d BEGIN SELECT mean(v) INTO d.short.m FROM d.autogen.cpu GROUP BY time(1h) END"


def source() -> Machine:
    machine = Machine()
    for node in "ab":
        machine.submit(c.CreateDataNode(node, node, node))
    machine.submit(c.CreateDatabase("d"))
    machine.submit(c.CreateRetentionPolicy("d", "short", 48 * HOUR, 2, HOUR, default=True))
    machine.submit(c.CreateShardGroups("d", "autogen", (0,)))
    machine.submit(c.CreateShardGroups("d", "short", (0, HOUR)))
    machine.submit(c.CreateFields("d", "autogen", {"cpu": {"idle": FLOAT, "count": INTEGER}}))
    machine.submit(c.CreateContinuousQuery("d", "q", QUERY))
    machine.submit(c.CreateSubscription("d", "short", "s", SubscriptionMode.ALL, ("udp://h:1",)))
    machine.submit(c.CreateDatabase("other", c.PolicySpec("only", 0, 1, HOUR)))
    machine.submit(c.CreateUser("root", "hash-r", admin=True))
    machine.submit(c.CreateUser("reader", "hash-u"))
    machine.submit(c.SetPrivilege("reader", "d", Privilege.READ))
    return machine


EVERYTHING = Scope()


def contents(machine: Machine, scope: Scope = EVERYTHING) -> Contents:
    return describe(machine.state, scope, "1.0", 7)


def bring(machine: Machine, wanted: Preparation) -> int:
    """Apply the commands that a restore would issue, in order, and return their number."""
    count = 0
    for database in wanted.databases:
        name = target_name(wanted, database)
        made = needed_database(machine.state, name, database, 3)
        given = [made] if made is not None else []
        for command in given:
            machine.submit(command)
        for policy in database.policies:
            needed = needed_policy(machine.state, name, policy, fresh=made is not None)
            if needed is not None:
                machine.submit(needed)
                count += 1
            missing = lookups.unknown_fields(lookups.policy(machine.state, name, policy.name), policy.fields)
            if missing:
                machine.submit(c.CreateFields(name, policy.name, missing))
        count += len(given)
        for command, _ in missing_queries_and_subscriptions(machine.state, database) if not wanted.new_database else ():
            machine.submit(command)
            count += 1
    for user in wanted.users:
        for command in user_commands(machine.state, user):
            machine.submit(command)
            count += 1
    return count


def test_restore_is_complete_and_idempotent() -> None:
    described = contents(source())
    target = Machine()
    target.submit(c.CreateDataNode("z", "z", "z"))
    wanted = Preparation(described.databases, described.users)
    assert bring(target, wanted) > 5
    again = contents(target)
    assert [database.name for database in again.databases] == ["d", "other"]
    assert again.users == described.users
    for before, after in zip(described.databases, again.databases, strict=True):
        assert after.continuous_queries == before.continuous_queries
        assert {policy.name for policy in after.policies} == {policy.name for policy in before.policies}
    # A retention policy with an automatic replication factor has one replica per node of the target cluster.
    by_name = {policy.name: policy for policy in again.databases[0].policies}
    assert by_name["autogen"].replica_n == 1
    assert by_name["short"] == described.databases[0].policies[1]
    assert by_name["autogen"].fields == {"cpu": {"idle": FLOAT, "count": INTEGER}}
    assert bring(target, wanted) == 0


def test_restore_under_new_name_skips_continuous_queries_and_subscriptions() -> None:
    machine = source()
    described = contents(machine, Scope("d"))
    wanted = Preparation(described.databases, [], "copy")
    bring(machine, wanted)
    copy = lookups.database(machine.state, "copy")
    assert list(copy.policies) == ["autogen", "short"]
    assert copy.default_rp == "short"
    assert copy.continuous_queries == {}
    assert copy.policies["short"].subscriptions == ()


def test_existing_objects_are_unchanged() -> None:
    described = contents(source())
    target = Machine()
    target.submit(c.CreateDataNode("z", "z", "z"))
    target.submit(c.CreateDatabase("d", c.PolicySpec("short", 96 * HOUR, 1, 2 * HOUR)))
    target.submit(c.CreateUser("reader", "another"))
    bring(target, Preparation(described.databases, described.users))
    database = lookups.database(target.state, "d")
    assert database.default_rp == "short"
    assert database.policies["short"].duration_ns == 96 * HOUR
    assert lookups.user(target.state, "reader").hash == "another"
    assert lookups.user(target.state, "reader").privileges == {}


def test_field_type_conflicts_are_detected_before_restore() -> None:
    (database,) = contents(source(), Scope("d")).databases
    target = source()
    (autogen, _) = database.policies
    assert field_conflicts(target.state, "d", autogen) == []
    assert field_conflicts(target.state, "unknown", autogen) == []
    turned = msgspec.structs.replace(autogen, fields={"cpu": {"idle": INTEGER}, "mem": {"free": FLOAT}})
    (told,) = field_conflicts(target.state, "d", turned)
    assert told == 'field "idle" of measurement "cpu" is float in d.autogen but integer in the backup'


def test_scope_limits_backup_contents() -> None:
    machine = source()
    everything = contents(machine)
    assert [(one.database, one.policy) for one in everything.shards] == [
        ("d", "autogen"),
        ("d", "short"),
        ("d", "short"),
    ]
    assert len(everything.users) == 2
    one = contents(machine, Scope("d", "short"))
    assert [policy.name for policy in one.databases[0].policies] == ["short"]
    assert [shard.policy for shard in one.shards] == ["short", "short"]
    assert one.users == []
    assert one.databases[0].continuous_queries == []
    shard = everything.shards[1]
    alone = contents(machine, Scope(shard=shard.id))
    assert alone.shards == [shard]
    assert [policy.name for policy in alone.databases[0].policies] == ["short"]


def test_missing_objects_are_reported() -> None:
    machine = source()
    with pytest.raises(NotFound, match="database not found: x"):
        contents(machine, Scope("x"))
    with pytest.raises(NotFound, match="retention policy not found: x"):
        contents(machine, Scope("d", "x"))
    with pytest.raises(NotFound, match="shard not found: 99"):
        contents(machine, Scope(shard=99))
    with pytest.raises(NotFound, match="shard not found in database other: 1"):
        contents(machine, Scope("other", shard=1))
    with pytest.raises(RequestError, match="a database must be specified"):
        contents(machine, Scope(retention="short"))
    with pytest.raises(RequestError, match="only when restoring a single database"):
        target_name(Preparation(contents(machine).databases, [], "new"), contents(machine).databases[0])

"""A shard group ends early only if nothing has happened that its successor could have missed."""

import pytest
from msgspec.structs import replace

from dsdbd.meta import commands as c
from dsdbd.meta.state import FEATURE_LEVEL, Rewrite, RewriteKind, SchemaChange, lookups
from dsdbd.meta.state.group_ends import pending_ends, twin_groups
from tests.meta.dialogue import SECOND_NS, Machine

END = 1000 * SECOND_NS


def successor(end_ns=END, database="d"):
    return c.CreateShardGroups(database, "autogen", (end_ns,))


class Ending(Machine):
    def __init__(self, level=FEATURE_LEVEL):
        super().__init__()
        self.accept(c.RaiseFeatureLevel(level), *(c.CreateDataNode(one, f"{one}:1", f"{one}:2") for one in "ab"))
        for name in ("d", "other"):
            self.accept(c.CreateDatabase(name, c.PolicySpec(replica_n=1)), successor(0, name))
        (self.group,) = self.policy.shard_groups

    @property
    def policy(self):
        return lookups.policy(self.state, "d")

    def accept(self, *commands):
        for command in commands:
            assert (result := self.submit(command)).ok, result
        return self.state.index

    def refuses(self, command):
        before = self.policy
        return self.submit(command).error.code == "group_end_cancelled" and self.policy == before

    def prepare(self, end_ns=END):
        """Create a successor, and return the command that ends the group."""
        shards = lookups.group_for_time(self.policy, end_ns).shards
        return c.EndShardGroup(self.accept(c.PrepareSuccessor(successor(end_ns))), shards, successor(end_ns))


@pytest.mark.parametrize("level", [10, 11])
def test_the_hidden_successor_takes_over_the_rest_of_the_time_range(level):
    machine = Ending(level)
    end, group = machine.prepare(), machine.group
    hidden = machine.policy.pending_end.successor
    assert (machine.policy.shard_groups, pending_ends(machine.state)) == ((group,), (("d", "autogen"),))
    assert (hidden.start_ns, hidden.end_ns, list(twin_groups(machine.policy))) == (END, group.end_ns, [(group, hidden)])
    index = machine.accept(end)
    ended = replace(group, end_ns=END, original_end_ns=group.end_ns, ended_index=index * (level >= 11))
    assert machine.policy.shard_groups == (ended, hidden)
    assert (machine.state.dropped, pending_ends(machine.state)) == ((), ())
    machine.accept(successor(group.end_ns))
    assert list(twin_groups(machine.policy)) == [(ended, hidden)]


def test_twins_are_the_raw_groups_within_the_original_range():
    machine = Ending()
    machine.accept(machine.prepare(), successor(machine.group.end_ns))
    machine.accept(machine.prepare(machine.group.end_ns - 1))
    machine.prepare(machine.group.end_ns + END)
    first, second, third, following = machine.policy.shard_groups
    pending = following, machine.policy.pending_end.successor
    assert list(twin_groups(machine.policy)) == [(first, second), (first, third), (second, third), pending]
    groups = first, replace(second, downsampled_ns=1), third, following
    assert list(twin_groups(replace(machine.policy, shard_groups=groups))) == [(first, third), pending]


def test_only_a_part_of_one_unchanged_group_can_get_a_successor():
    machine = Ending()
    assert machine.refuses(c.PrepareSuccessor(successor(machine.group.start_ns)))
    assert machine.refuses(c.PrepareSuccessor(successor(machine.group.end_ns)))
    end = machine.prepare()
    assert machine.refuses(c.PrepareSuccessor(successor(END + 1)))
    machine.accept(end)
    assert machine.refuses(c.PrepareSuccessor(successor(END - 1)))
    machine.accept(c.DropShard(machine.policy.shard_groups[1].shards[0].id, 10 * END))
    assert machine.refuses(c.PrepareSuccessor(successor(END + 1)))


def test_an_end_must_match_its_announcement():
    machine = Ending()
    end = machine.prepare()
    for change in (
        {"held_index": end.held_index - 1},
        {"shards": end.shards[:1]},
        {"successor": successor(END - 1)},
        {"successor": successor(END + 1)},
        {"successor": successor(machine.group.end_ns)},
    ):
        assert machine.refuses(replace(end, **change)), change
    machine.state = replace(machine.state, dropped=())
    assert machine.refuses(end), "the successor has expired"


@pytest.mark.parametrize(
    ("database", "after", "ends"), [("d", 0, True), ("d", 1, False), ("", 1, False), ("x", 1, True)]
)
def test_a_later_rewrite_of_the_database_cancels_the_end(database, after, ends):
    machine = Ending()
    end = machine.prepare()
    rewrite = Rewrite(next(iter(RewriteKind)), database, index=end.held_index + after)
    machine.state = replace(machine.state, rewrites=(rewrite,))
    assert machine.submit(end).ok == ends


def test_a_cancelled_successor_briefly_remains_for_the_writes_in_progress():
    machine = Ending()
    end = machine.prepare()
    machine.accept(c.PrepareSuccessor(successor(END, "other")))
    other = machine.state.dropped[1]
    index = machine.accept(c.HoldWrites((("absent", "autogen"), ("d", "autogen")), None))
    assert [one.until_ns for one in machine.state.dropped] == [(index + 15) * SECOND_NS, other.until_ns]
    assert pending_ends(machine.state) == (("other", "autogen"),)
    assert machine.refuses(end)


def test_an_end_of_feature_level_6_may_be_later_than_announced_but_not_earlier():
    machine = Ending(6)
    index = machine.accept(c.HoldWrites((("d", "autogen"),), END))
    assert machine.refuses(c.EndShardGroup(index, machine.group.shards, successor(END - 1)))
    machine.accept(c.EndShardGroup(index, machine.group.shards, successor(END + 1)))
    assert [one.start_ns for one in machine.policy.shard_groups] == [machine.group.start_ns, END + 1]


def test_no_group_ends_during_a_schema_change():
    machine = Ending()
    end, change = machine.prepare(), SchemaChange("id", "ALTER MEASUREMENT m DROP FIELD v", ("m",), "a")
    changing = {name: replace(one, schema_changes=(change,)) for name, one in machine.state.databases.items()}
    machine.state = replace(machine.state, databases=changing)
    for command in (end, c.PrepareSuccessor(successor(END, "other"))):
        assert machine.submit(command).error.code == "schema_change_running"

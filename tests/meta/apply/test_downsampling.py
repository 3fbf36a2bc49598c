"""The metadata exchange raw points only for the summaries that were verified."""

import pytest
from msgspec.structs import replace

from dsdbd.meta import commands as c
from dsdbd.meta.state.downsampling import closed_shards, due_groups, find_attempt
from tests.meta.dialogue import SECOND_NS, Machine

DAY_NS = 86_400 * SECOND_NS


@pytest.fixture
def machine():
    """Shard groups 1 and 2 are due, and group 3 ends at time 0. Each has two shards."""
    made = Machine()
    for command in (
        *(c.CreateDataNode(name, name, name) for name in "ab"),
        c.RaiseFeatureLevel(4),
        c.CreateDatabase("gone"),
        c.CreateRetentionPolicy("gone", "p", 0, 1, DAY_NS),
        c.DropDatabase("gone", DAY_NS),
        c.CreateDatabase("d"),
        c.CreateRetentionPolicy("d", "p", 0, 1, DAY_NS, downsample=(DAY_NS, 20 * SECOND_NS)),
        c.CreateShardGroups("d", "p", (-3 * DAY_NS, -2 * DAY_NS, -DAY_NS)),
    ):
        assert made.submit(command).ok
    return made


def policy(machine):
    return machine.state.databases["d"].policies["p"]


def start(machine, group):
    """Return the new attempt, or None if it was refused."""
    result = machine.submit(c.StartDownsampling("d", "p", group))
    assert result.ok or result.error.code == "downsampling_cancelled"
    return find_attempt(machine.state, result.index)


def finish(machine, attempt, keep_ns=DAY_NS):
    result = machine.submit(c.FinishDownsampling(attempt.id, attempt.source.shards + attempt.target.shards, keep_ns))
    assert result.ok or result.error.code == "downsampling_cancelled"
    return result.ok


@pytest.mark.parametrize(("keep_ns", "kept_ns"), [(0, 10 * SECOND_NS), (DAY_NS, DAY_NS)])
def test_one_group_at_a_time_is_exchanged_once(machine, keep_ns, kept_ns):
    assert not start(machine, 99)
    attempt = start(machine, 2)
    assert [shard.id for shard in attempt.target.shards] == [7, 8]
    assert closed_shards(machine.state) == {3, 4}
    assert not start(machine, 1)
    assert finish(machine, attempt, keep_ns) and not finish(machine, attempt)
    assert [(one.id, one.downsampled_ns) for one in policy(machine).shard_groups] == [(1, 0), (4, DAY_NS), (3, 0)]
    earlier, raw = machine.state.dropped
    assert (earlier.content.name, raw.until_ns - raw.dropped_ns) == ("gone", kept_ns)
    assert closed_shards(machine.state) == {3, 4}
    assert not start(machine, 4)
    assert [one.id for one in due_groups(policy(machine), 0)] == [1]


def test_a_group_is_due_exactly_at_the_threshold(machine):
    assert [len(due_groups(policy(machine), 20 * SECOND_NS + step)) for step in (-1, 0)] == [2, 3]
    machine.state = replace(machine.state, index=18)
    assert not start(machine, 3)
    assert start(machine, 3)


def test_summaries_that_other_owners_verified_are_refused(machine):
    attempt = start(machine, 1)
    shards = tuple(replace(shard, owners=(9,)) for shard in attempt.target.shards)
    assert not finish(machine, attempt._replace(target=replace(attempt.target, shards=shards)))
    assert finish(machine, attempt)


@pytest.mark.parametrize(
    "change",
    [
        c.UpdateRetentionPolicy("d", "p", downsample=(0, 0)),
        c.UpdateRetentionPolicy("d", "p", downsample=(DAY_NS // 2, DAY_NS)),
        c.DropShard(1),
        c.DeleteShardGroup("d", "p", 1),
        c.DropRetentionPolicy("d", "p", DAY_NS),
        c.DropDatabase("d", DAY_NS),
    ],
)
def test_a_concurrent_change_cancels_the_attempt(machine, change):
    attempt = start(machine, 1)
    assert machine.submit(change).ok
    assert not finish(machine, attempt)

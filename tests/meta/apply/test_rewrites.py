"""The log of rewrites is bounded, forgets nothing, and omits routine changes."""

import pytest

from dsdbd.limits import MAX_REWRITES, MAX_UNDROP_MOVES
from dsdbd.meta import commands as c
from dsdbd.meta.state import lookups
from dsdbd.meta.state.encoding import decode_state, encode_state
from dsdbd.meta.state.rewrites import rewrites_since
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from tests.meta.apply.test_raw_points import DAY_NS, cluster, downsample


def kinds(machine, index=0, database="d", policy="", times=(MIN_TIME_NS, MAX_TIME_NS)):
    return [one.kind.value for one in rewrites_since(machine.state, index, database, policy, times)]


@pytest.mark.parametrize(("level", "expected"), [(3, []), (4, ["downsampling"])])
def test_a_rewrite_has_a_scope_and_needs_feature_level_4(level, expected):
    machine = cluster(level=level)
    downsample(machine)
    assert kinds(machine) == expected
    assert kinds(machine, policy="q") == kinds(machine, times=(0, 1)) == kinds(machine, machine.state.index) == []
    assert decode_state(encode_state(machine.state)).rewrites == machine.state.rewrites


def test_only_unusual_removals_of_shards_are_logged():
    machine = cluster()
    machine.submit(c.CreateDatabase("d"))
    machine.submit(c.CreateRetentionPolicy("d", "p", 0, 1, DAY_NS))
    machine.submit(c.CreateShardGroups("d", "p", (-9 * DAY_NS, -8 * DAY_NS, 0)))
    first, second, _ = lookups.policy(machine.state, "d", "p").shard_groups
    shard = first.shards[0]
    assert machine.submit(c.AddShardOwner(shard.id, 3 - shard.owners[0])).ok
    assert machine.submit(c.RemoveShardOwner(shard.id, shard.owners[0])).ok
    assert machine.submit(c.DeleteShardGroup("d", "p", first.id)).ok
    assert kinds(machine) == []
    assert machine.submit(c.UpdateRetentionPolicy("d", "p", duration_ns=DAY_NS)).ok
    assert machine.submit(c.DeleteShardGroup("d", "p", second.id)).ok
    assert kinds(machine) == ["drop"]
    assert machine.submit(c.DropDataNode(2, force=True)).ok
    assert kinds(machine) == ["drop", "drop"]


@pytest.mark.slow
@pytest.mark.parametrize("databases", [3, 2 * MAX_REWRITES])
def test_a_full_log_forgets_nothing(databases):
    machine = cluster()
    drops = [c.RecordDrop(f"d{number % databases}", (f"m{number}",)) for number in range(MAX_REWRITES + 50)]
    indexes = [machine.submit(drop).index for drop in drops]
    assert len(machine.state.rewrites) == MAX_REWRITES
    for drop, index in zip(drops, indexes, strict=True):
        found = rewrites_since(machine.state, index - 1, drop.database, "", (0, 0))
        assert any(one.measurements in ((), drop.measurements) for one in found)
    assert kinds(machine, database="other") == ([] if databases == 3 else ["several"])


@pytest.mark.parametrize(("level", "expected"), [(3, []), (4, [False] + [True] * (MAX_UNDROP_MOVES - 1))])
def test_the_log_of_undrops_marks_what_it_forgets(level, expected):
    machine = cluster(level=level)
    downsample(machine)
    for _ in range(MAX_UNDROP_MOVES + 2):
        assert machine.submit(c.Undrop(machine.submit(c.DropDatabase("d", DAY_NS)).index, "", "")).ok
    assert [bool(one.shards) for one in decode_state(encode_state(machine.state)).undrops] == expected

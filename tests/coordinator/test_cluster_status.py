"""Clock skew and pending replica counts in the cluster status."""

from __future__ import annotations

import pytest
from msgspec.structs import force_setattr

from dsdbd.cluster.membership.protections import protection_gaps
from dsdbd.coordinator.cluster_status import set_clocks, unassigned_replicas
from dsdbd.coordinator.health_checks import count_shards
from dsdbd.meta import commands as c
from dsdbd.meta.state import lookups
from tests.meta.placement.test_move_plans import cluster, owners


@pytest.mark.parametrize(
    ("ahead_s", "expected"),
    [
        ({"b": 0.0, "c": 60.0}, [0.0, 0.0, 60.0]),
        ({"b": 60.0, "c": 60.0}, [-60.0, 0.0, 0.0]),
        ({"b": -5.0}, [0.0, -5.0, None]),
    ],
)
def test_clock_skew_is_relative_to_majority(ahead_s: dict[str, float], expected: list[float | None]) -> None:
    """``a`` is the reporting node. ``c`` is down if there is no reading of its clock."""
    rows = [{"tcp_addr": name, "state": "up", "clock_ahead_s": None} for name in ("a", "b", "c")]
    if "c" not in ahead_s:
        rows[2]["state"] = "down"
    set_clocks(rows, ahead_s)
    assert [row["clock_ahead_s"] for row in rows] == expected


def test_unassigned_replica_counts_exclude_running_transfers() -> None:
    machine = cluster(3, 4, 2)
    shards = len(owners(machine.state))
    assert unassigned_replicas(machine.state) == (0, 0)
    machine.submit(c.UpdateRetentionPolicy("d", "autogen", replica_n=1))
    assert unassigned_replicas(machine.state) == (0, shards)
    machine.submit(c.UpdateRetentionPolicy("d", "autogen", replica_n=5))
    assert unassigned_replicas(machine.state) == (shards, 0)
    shard, held = next(iter(owners(machine.state).items()))
    (other,) = {1, 2, 3} - {*held}
    assert machine.submit(c.BeginMoves((c.ShardMove(shard, other),))).ok
    assert unassigned_replicas(machine.state) == (shards - 1, 0)


def test_nodes_that_do_not_need_encryption_are_not_reported() -> None:
    assert list(protection_gaps({"a": {"encryption": True, "https": False}, "b": {"https": False}, "c": {}})) == []
    (message,) = protection_gaps({"a": {"encryption": True}, "b": {"encryption": False}, "c": {}})
    assert message.startswith("TLS between nodes is enabled on a but not on b,")


def test_a_replica_that_only_a_paused_node_could_take_is_not_missing() -> None:
    machine = cluster(3, 4, 3)
    first = next(iter(lookups.all_shards(machine.state))).shard
    shard, gone = first.id, first.owners[0]
    force_setattr(first, "owners", first.owners[1:])
    assert count_shards(machine.state, ()).under_replicated == [shard]
    assert count_shards(machine.state, {gone}, {gone}).problems() == []

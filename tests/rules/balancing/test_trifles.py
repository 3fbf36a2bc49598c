"""With the default settings, a growing cluster redistributes real writes and leaves a few points where they are."""

import time

import pytest

from dsdbd.meta.placement.worth import MIN_PART_NS, worth_of
from dsdbd.services.placement import balancer, move_queue
from tests.live.daemons import wait_until
from tests.rules.balancing.growing import Growing, data_id
from tests.rules.balancing.test_survey import ask


@pytest.mark.slow
def test_a_few_points_stay_where_they_are_until_an_operator_moves_them(cluster):
    world = Growing(cluster, 1, "WITH REPLICATION 1", moves_trifles=False)
    world.write_weeks(5)
    world.write(0)
    placed, second = world.groups(), world.join()
    world.wait()
    assert world.groups() == placed
    assert "balancing" not in world.dsdb("status").stdout
    assert world.dsdb("node", "add", data_id(second)).returncode == 0
    assert world.replicas() == [3, 3]


@pytest.mark.slow
def test_real_writes_end_a_group_but_not_again_for_every_further_node(cluster):
    world = Growing(cluster, 1, "WITH REPLICATION 1", moves_trifles=False)

    def write_much():
        now_ns = time.time_ns()
        lines = (f"busy,host=h{at % 200} v=1 {now_ns - at}" for at in range(60_000))
        assert world.first.write("\n".join(lines), db="d").status == 204

    world.write(0)
    world.join()
    world.wait()
    assert len(world.groups()) == 1
    write_much()
    wait_until(lambda: len(world.groups()) == 2, "the group ends", 30, 0.5)
    world.wait()
    world.write(0)
    write_much()
    world.join()
    world.wait("limited")
    assert len(world.groups()) == 2 and "it began only minutes ago" in str(world.status()["notices"])
    cluster.shift_wall_clocks(MIN_PART_NS / 1e9)
    wait_until(lambda: len(world.groups()) == 3, "the group ends again", 120, 0.5)
    world.wait()
    assert world.replicas(world.current().shards) == [1, 1, 1]
    world.check_points()


@pytest.mark.slow
def test_an_interrupted_plan_is_completed_although_the_rest_is_a_trifle(cluster, monkeypatch):
    monkeypatch.setattr(move_queue, "MAX_SMALL_MOVES", 1)
    world = Growing(cluster, 1, "WITH REPLICATION 1", moves_trifles=False)
    world.write_weeks(12)
    shard_bytes = min(ask(world.first, measures=True, flushes=True).sizes.values())
    monkeypatch.setattr(
        balancer, "worth_of", lambda state, rates, now_ns, _: worth_of(state, rates, now_ns, int(5.5 * shard_bytes))
    )
    second = world.join()
    wait_until(lambda: world.replicas()[1] >= 2, "some shards have moved", 60)
    assert world.dsdb("node", "pause", data_id(second)).returncode == 0
    cluster.advance(5)
    assert world.replicas()[1] < 6
    assert world.dsdb("node", "resume", data_id(second)).returncode == 0
    world.wait()
    assert world.replicas() == [6, 6]

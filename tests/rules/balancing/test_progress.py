"""When balancing starts, and what it reports on the way."""

import time
from itertools import groupby

from dsdbd.coordinator.balancing import survey
from dsdbd.meta.commands import SetZone
from tests.live.daemons import wait_until
from tests.rules.balancing.growing import SURVEY, Growing


def progress(world):
    return world.first.call(lambda services: services.status.balancing())


def test_a_join_ends_the_current_group_and_then_moves_half_of_the_shards(cluster):
    world = Growing(cluster, 1, "WITH REPLICATION 1")
    world.write(0, hosts=2)
    world.write(*(-week * 604_800 for week in range(1, 6)), hosts=2)
    assert progress(world).state == "balanced"
    world.join()
    joined_s, seen = cluster.now_s, []
    cluster.network.delay(None, None, 0.3, "/internal/files")
    cluster.advance(8)
    assert (progress(world).state, cluster.network.count(SURVEY)) == ("planning", 0)

    wait_until(lambda: len(world.groups()) == 7, "the group ends", 5, 0.1)
    assert 2 < world.groups()[-1].start_ns / 1e9 - time.time() <= 4
    assert not any(shard.incoming for shard in world.shards())
    wait_until(lambda: seen.append(progress(world)) or seen[-1].state == "balanced", "the shards have moved", 30, 0.2)
    assert cluster.now_s < joined_s + 25
    assert [state for state, _ in groupby(one.state for one in seen)] == ["planning", "moving", "planning", "balanced"]
    moving = [one for one in seen if one.state == "moving"]
    assert (moving[0].moves_done, {one.moves_total for one in moving}) == (0, {3})
    assert moving[0].bytes_left > 0 and (seen[-2].moves_done, seen[-2].bytes_left) == (3, 0)
    stats = world.first.query("SHOW STATS FOR 'balancing'")["results"][0]["series"][0]
    counters = dict(zip(stats["columns"], stats["values"][0], strict=True))
    assert (counters["groupsEnded"], counters["movesStarted"], counters["errors"]) == (1, 3, 0)
    assert [world.first.log.count(f"balancing {event}") for event in ("planned", "finished")] == [1, 1]
    assert world.replicas() == [4, 4]


def test_continual_changes_postpone_balancing_by_at_most_twice_its_delay(cluster):
    world = Growing(cluster, 2)
    for step in range(4):
        assert not cluster.network.count(SURVEY)
        world.first.call(
            lambda services, zone=str(step): services.node.metadata.propose(SetZone(services.node.uuid, zone))
        )
        cluster.advance(6)
    assert cluster.network.count(SURVEY)


def test_sizes_are_measured_again_after_a_minute_only_if_the_shards_have_changed(cluster):
    world = Growing(cluster, 2)
    world.wait()

    def surveys_within(seconds):
        cluster.network.requests.clear()
        cluster.advance(seconds)
        return cluster.network.count(SURVEY, target=world.nodes[1])

    assert surveys_within(65) == 6, "each check asks only for the disks"
    world.write(-604_800, hosts=1)
    assert surveys_within(10) == 2


def test_a_node_that_cannot_report_pauses_balancing_until_it_can(cluster):
    world = Growing(cluster, 2)
    with cluster.network.drop(None, world.nodes[1], SURVEY):
        cluster.advance(23)
        assert progress(world).state == "paused" and "cannot report its shards" in progress(world).message
    assert world.first.log.count("balancing postponed") == 1
    wait_until(lambda: progress(world).state == "balanced", "balancing continues", 12, 0.5)
    assert "balancing finished" not in world.first.log, "nothing was moved"


def test_a_failed_copy_is_reported_and_repeated_after_a_minute(cluster):
    world = Growing(cluster, 1, "WITH REPLICATION 1")
    world.write(600, hosts=8)
    world.join()
    with cluster.network.drop(None, None, "/internal/shards"):
        wait_until(lambda: progress(world).state == "limited", "the attempt fails", 20, 0.5)
    failed_s = cluster.now_s
    assert "could not end early" in str(world.status()["notices"]) and not world.policy().pending_end
    wait_until(lambda: len(world.groups()) == 2, "the group ends", 75, 2)
    assert cluster.now_s > failed_s + 55
    assert world.first.log.count("shard group not ended early") == 1
    assert "could not end early" not in str(world.status()["notices"])
    world.check_points()


def test_nothing_is_planned_while_the_nodes_run_different_versions(cluster, monkeypatch):
    world = Growing(cluster, 2)
    with cluster.network.block(None, world.nodes[1], SURVEY) as fault:
        wait_until(lambda: fault.hits, "the leader asks the nodes", 15, 0.5)
        cluster.advance(0.1)
        monkeypatch.setattr(survey, "VERSION", "99.0.0")  # The leader has already responded to itself.
    wait_until(lambda: "finish the upgrade" in progress(world).message, "balancing pauses", 5, 0.1)


def test_a_plan_is_not_made_from_a_survey_during_which_a_node_joined(cluster):
    world = Growing(cluster, 2)
    second = world.nodes[1]
    cluster.network.delay(None, second, 1, SURVEY)
    wait_until(lambda: cluster.network.count(SURVEY, target=second) == 2, "the leader asks for the sizes", 15, 0.2)
    world.join()
    wait_until(lambda: "the data nodes have just changed" in world.first.log, "the plan is postponed", 2, 0.1)


def test_a_node_that_stops_responding_postpones_the_end_of_a_group(cluster):
    world = Growing(cluster, 1, "WITH REPLICATION 1")
    world.write(0, hosts=2)
    second = world.join()
    with cluster.network.delay(None, second, 1, SURVEY):
        wait_until(lambda: cluster.network.count(SURVEY, target=second), "the leader asks for the disks", 15, 0.2)
        wait_until(lambda: cluster.network.count(SURVEY, target=second) == 2, "the attempt begins", 2, 0.1)
        with cluster.network.drop(None, second, SURVEY):
            wait_until(lambda: "could not end early" in str(world.status()["notices"]), "the attempt fails", 5, 0.2)
    assert len(world.groups()) == 1 and not world.policy().pending_end


def test_a_group_does_not_end_while_hints_are_queued(cluster):
    world = Growing(cluster, 2, "WITH REPLICATION 2")
    world.write(0)
    with cluster.network.drop(None, world.nodes[1], "/internal/shards"):
        world.write(600)
        world.join()
        wait_until(lambda: "hints are waiting" in str(world.status()["notices"]), "the end is postponed", 60, 0.5)
        assert len(world.groups()) == 1
    wait_until(lambda: len(world.groups()) == 2, "the group ends", 60, 1)
    world.check_points()

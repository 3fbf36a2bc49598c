"""Nodes that join receive their share without a command, unless an operator or an outage prevents it."""

import pytest

from dsdbd.cluster.rpc.message_codec import decode_response, encode
from dsdbd.replication.transfer.messages import Listing, ListRequest
from dsdbd.services.placement.move_queue import MAX_SMALL_MOVES
from tests.live.daemons import wait_until
from tests.live.digests import signed_body, signed_request
from tests.rules.balancing.growing import SURVEY, Growing, data_id

FILES = "/internal/files"


@pytest.mark.slow
def test_three_nodes_grow_to_seven_under_writes(cluster):
    world = Growing(cluster, 3)
    world.write_weeks(20)
    world.write(0)
    world.join(4)
    for step in range(180):
        world.write(0, node=world.nodes[step % 7])
        arrivals = [one.node for shard in world.shards() for one in shard.incoming]
        assert all(arrivals.count(one) <= MAX_SMALL_MOVES for one in arrivals)
        assert all(len(shard.incoming) < 2 for shard in world.shards())
        if world.is_in("balanced"):
            break
        cluster.advance(1)
    assert world.replicas(world.current().shards) == [3] * 7
    query = "SELECT count(v) FROM m WHERE host = 'h{}'"
    assert {world.first.rows(query.format(host), db="d")[0][1] for host in range(30)} == {len(world.points) // 30}
    assert world.current().partition.salt
    assert all(10 <= count <= 14 for count in world.replicas())
    world.check_points()


@pytest.mark.slow
def test_the_checks_of_a_balanced_cluster_do_not_write_to_the_raft_log(cluster):
    world = Growing(cluster, 1, "WITH REPLICATION 1")
    world.write_weeks(4)
    world.join()
    world.wait()
    cluster.advance(5)
    before = world.status()["commit_index"]
    cluster.network.requests.clear()
    cluster.advance(100)
    assert world.replicas() == [2, 2]
    assert world.status()["commit_index"] <= before + 2  # Other jobs commit barriers.
    assert 0 < cluster.network.count(SURVEY, target=world.nodes[1]) <= 11


@pytest.mark.slow
def test_replicas_stay_in_different_zones(cluster):
    world = Growing(cluster, 2, "WITH REPLICATION 2", zones="abaa")
    world.write_weeks(9)
    world.write(0)
    world.join(2)
    world.wait()
    assert world.replicas()[1] == len(world.shards())
    assert min(world.replicas()) >= 3
    world.check_points()


@pytest.fixture
def world(cluster):
    found = Growing(cluster, 2, "WITH REPLICATION 2")
    found.write_weeks(6)
    return found


def stall_moves(world):
    fault = world.cluster.network.drop(world.join(), None, FILES)
    wait_until(lambda: fault.hits, "a move starts", 60)


@pytest.mark.slow
def test_one_command_turns_balancing_off_for_good(world, cluster):
    stall_moves(world)
    assert "balancing  moving: 0 of 4 moves complete" in world.dsdb("status").stdout
    assert world.dsdb("node", "balancing", "off").returncode == 0
    cluster.network.heal()
    world.first.stop()
    world.first.start()
    cluster.advance(25)
    assert world.replicas() == [6, 6, 0]
    assert "balancing  off" in world.dsdb("status").stdout
    assert world.dsdb("node", "balancing", "on").returncode == 0
    world.wait()
    assert world.replicas() == [4, 4, 4]


@pytest.mark.slow
def test_a_new_leader_reports_no_progress_before_it_has_a_plan(world, cluster):
    stall_moves(world)
    world.first.stop()
    world.first.start()
    world.wait("moving")
    assert world.status()["balancing"]["bytes_left"] > 0


def test_a_listed_file_of_a_shard_that_has_left_is_not_found(world):
    shard_id = world.shards()[0].id
    listing = decode_response(signed_body(world.first, "POST", FILES, encode(ListRequest(shard_id))), Listing, "")
    world.first.rows(f"DROP SHARD {shard_id} NOW")
    wait_until(lambda: not (world.first.root / f"data/d/autogen/{shard_id}").exists(), "the files are removed", 20)
    response = signed_request(world.first, "GET", f"{FILES}/{listing.token}/0")
    assert (response.status, "has left this node" in response.json["error"]) == (404, True)


@pytest.mark.slow
def test_a_cancelled_add_is_not_resumed(world, cluster):
    stall_moves(world)
    new = data_id(world.nodes[2])
    assert world.dsdb("node", "cancel", new).returncode == 0
    cluster.network.heal()
    world.wait()
    assert world.replicas() == [6, 6, 0]
    assert f"dsdb node add {new}" in str(world.status()["notices"])
    assert world.dsdb("node", "add", new).returncode == 0
    assert "dsdb node add" not in str(world.status()["notices"])


@pytest.mark.slow
def test_a_drain_takes_precedence_and_is_not_undone(world, cluster):
    stall_moves(world)
    old = data_id(world.nodes[1])
    assert world.dsdb("node", "drain", old, "-detach").returncode == 0
    cluster.network.heal()
    world.wait()
    assert world.replicas() == [6, 0, 6]
    assert world.dsdb("node", "cancel", old).returncode == 0
    world.wait()
    assert world.replicas() == [6, 0, 6]


@pytest.mark.slow
def test_nothing_moves_during_an_outage_or_a_pause(world, cluster):
    second = world.nodes[1]
    second.kill()
    world.join()
    cluster.advance(25)
    assert world.status()["balancing"]["message"] == f"waiting for {second.address} to return"
    second.start()
    world.dsdb("node", "pause", data_id(second))
    cluster.advance(25)
    assert (world.is_in("paused"), world.replicas()) == (True, [6, 6, 0])
    world.dsdb("node", "resume", data_id(second))
    world.wait()
    assert world.replicas() == [4, 4, 4]


@pytest.mark.slow
def test_nothing_moves_to_a_slow_node(world, cluster):
    with cluster.network.delay(None, world.join(), 0.6):
        cluster.advance(25)
        assert world.first.status()["balancing"]["message"] == f"{world.nodes[2].address} is slow"
        assert world.replicas() == [6, 6, 0]
    world.wait()
    assert world.replicas() == [4, 4, 4]


@pytest.mark.slow
def test_shrinking_lowers_only_automatic_replication_factors_after_a_confirmation(cluster):
    world = Growing(cluster, 3)
    world.write(0)
    world.first.rows("CREATE DATABASE explicit WITH REPLICATION 3")
    assert world.first.write("m v=1", db="explicit").status == 204
    last = data_id(world.nodes[2])
    assert "explicit.autogen would lose replicas" in world.dsdb("node", "remove", last, "-yes").stdout
    world.first.rows("ALTER RETENTION POLICY autogen ON explicit REPLICATION 2")
    unconfirmed = world.dsdb("node", "remove", last)
    assert (unconfirmed.returncode, world.policy().replica_n) == (1, 3)
    assert "falls from 3 to 2" in unconfirmed.stdout

    world.nodes[1].kill()
    cluster.advance(3)
    assert (world.dsdb("node", "remove", last, "-yes").returncode, world.policy().replica_n) == (1, 3)
    world.nodes[1].start()
    cluster.advance(3)

    assert world.dsdb("node", "drain", last, "-yes").returncode == 0
    cluster.advance(12)
    assert (world.policy().replica_n, world.replicas()) == (2, [1, 1, 0])
    world.dsdb("node", "cancel", last)
    wait_until(lambda: world.replicas() == [1, 1, 1], "the replication factor is raised again", 60)
    world.check_points()


@pytest.mark.slow
def test_a_continuous_query_counts_late_points_across_an_early_end(cluster):
    world = Growing(cluster, 2, "WITH REPLICATION 2")
    world.write(0)
    world.first.rows("CREATE CONTINUOUS QUERY c ON d BEGIN SELECT count(v) INTO n FROM m GROUP BY time(10s), * END")
    cluster.advance(25)
    since_ns = (max(world.points)[0] // 10**10 + 1) * 10**10
    world.join(3)
    for step in range(30):
        world.write(0, -12, node=world.nodes[step % 5], hosts=5)
        cluster.advance(1)
    world.wait()
    assert len(world.groups()) > 1
    query = f"SELECT sum(count) FROM n WHERE time >= {since_ns}"
    wait_until(lambda: world.first.rows(query, db="d")[0][1] == 300, "all points are counted", 300, 2)

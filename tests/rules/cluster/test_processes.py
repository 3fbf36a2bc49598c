"""A host with several processes counts as one server, and follows changes of their number."""

import random
import time

import pytest

from dsdbd.errors import ProcessRetired, RemovedError
from dsdbd.meta.state import lookups
from tests.helpers.examples import by_profile
from tests.inprocess.hosts import Host, start_hosts
from tests.inprocess.programs import run_cli
from tests.live.daemons import free_port, wait_until

SERIES = 40


def points(time_ns=1):
    return "\n".join(f"m,host=h{number} v=1 {time_ns}" for number in range(SERIES))


def fill(node, clause="", time_ns=1):
    node.rows(f"CREATE DATABASE d {clause}")
    assert node.write(points(time_ns), db="d").status == 204
    node.cluster.barrier()


def count(node):
    return node.rows("SELECT count(v) FROM m", db="d")[0][1]


def state_of(node):
    return node.call(lambda services: services.node.metadata.state)


def owners(node):
    return [place.shard.owners for place in lookups.all_shards(state_of(node))]


@pytest.mark.slow
def test_surplus_processes_drain_into_their_siblings_without_balancing(cluster):
    host, other = start_hosts(cluster, 3, 1)
    fill(host.first, "WITH REPLICATION 1")
    last = host.processes[-1]
    host.start(1).wait_retired()
    assert sorted(owners(host.first)) == [(*host.ids,)] * 3 + [(*other.ids,)]
    assert count(other.first) == SERIES
    # The supervisor may crash before it has deleted the directories.
    assert last.start(wait=False).wait_exit() == ProcessRetired.exit_code


def test_new_processes_take_current_writes(cluster):
    (host,) = start_hosts(cluster, 1, balanced=True, settings={"cluster": ["balancing-min-size = 0"]})
    fill(host.first, "WITH SHARD DURATION 5200w", time.time_ns())
    host.start(3)
    wait_until(lambda: {one for (one,) in owners(host.first)} == set(host.ids), "all processes own shards", 120)
    assert count(host.processes[2]) == SERIES


def wait_healthy(node):
    try:
        wait_until(lambda: node.status()["status"] == "pass", "the cluster is healthy", 60, 0.5)
    except AssertionError as error:
        error.add_note(str(node.status()["problems"]))
        raise


def node_command(node, *arguments):
    done = run_cli("node", *map(str, arguments), "-host", node.address)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.slow
@pytest.mark.parametrize("clause", ["", "WITH REPLICATION 3"])
def test_one_host_is_as_healthy_as_one_node(cluster, clause):
    (host,) = start_hosts(cluster, 4, settings={"cluster": ['zone = "a"']})
    fill(host.processes[1], clause)
    cluster.advance(6)
    assert sorted(owners(host.first)) == [(one,) for one in host.ids]
    assert state_of(host.first).databases["d"].policies["autogen"].replica_n == (3 if clause else 1)
    for node in host.processes:
        status = node.status()
        assert (status["status"], status["problems"], status["notices"]) == ("pass", [], [])
        assert status["moves"]["missing"] == 0
        assert node.write(points(), db="d", consistency="all").status == 204


@pytest.mark.slow
def test_status_groups_processes_and_counts_hosts(cluster):
    a, b, c = start_hosts(cluster, 1, 1, 1)
    a.start(3)
    fill(b.first)
    wait_healthy(b.first)
    rows = [(row["host_id"], row["process"], row["votes"]) for row in b.first.status()["nodes"]]
    assert rows == [(2, 1, True), (2, 2, False), (2, 3, False), (*b.ids, 1, True), (*c.ids, 1, True)]
    text = run_cli("status", "-host", b.first.address).stdout
    assert "\n  process 3 " in text
    assert "reads and writes can tolerate 2 host failures" in text
    a.kill()
    for node in a.processes:
        b.first.wait_down(node)
    # Three of five nodes are down, but two of three hosts remain.
    assert not b.first.call(lambda services: services.detector.is_cut_off())
    assert b.first.call(lambda services: services.detector.clocks.agreed_time()).is_certain
    assert sum("is unreachable" in problem for problem in b.first.status()["problems"]) == 1
    assert count(b.first) == SERIES


@pytest.mark.slow
def test_processes_do_not_outvote_other_clocks(cluster):
    a, b, _ = start_hosts(cluster, 3, 1, 1)
    for node in a.processes:
        node.clock_offset_s = 86400
    cluster.advance(5)
    for node in (a.processes[1], b.first):
        assert abs(node.call(lambda services: services.detector.clocks.agreed_now_ns()) / 1e9 - time.time()) < 3600


@pytest.mark.slow
def test_hint_on_a_sibling_does_not_complete_a_quorum(cluster):
    a, b = start_hosts(cluster, 2, 1)
    fill(a.first, "WITH REPLICATION 2")
    b.kill()
    for node in a.processes:
        node.wait_down(b.first)
        assert node.write("m,host=h1 v=2 1", db="d", consistency="quorum").status >= 500


@pytest.mark.slow
@pytest.mark.parametrize("victim", [0, 1])
def test_requests_fail_visibly_while_a_process_restarts(cluster, victim):
    (host,) = start_hosts(cluster, 3)
    fill(host.first)
    client = host.processes[2]
    host.processes[victim].kill()
    for _ in range(2):
        assert client.write(points(2), db="d").status >= 500
        for statement in ("SELECT count(v) FROM m", "SELECT last(v) FROM m GROUP BY *", "SHOW SERIES"):
            answer = client.query(statement, db="d")
            assert "error" in answer or "error" in answer["results"][0], (statement, answer)
        client.wait_down(host.processes[victim])
    host.processes[victim].start()
    wait_until(lambda: client.write(points(2), db="d").status == 204, "the write succeeds")
    assert count(client) == 2 * SERIES


@pytest.mark.slow
def test_surplus_process_delivers_its_hints_first(cluster):
    a, b, _ = start_hosts(cluster, 2, 1, 1)
    fill(a.first, "WITH REPLICATION 1")
    surplus = a.processes[1]
    b.kill()
    surplus.wait_down(b.first)
    assert surplus.write(points(2), db="d", consistency="any").status == 204
    a.start(1)
    wait_until(lambda: "still has hints" in str(a.first.status()["notices"]), "only hints remain", 90, 0.5)
    cluster.advance(3)
    assert surplus.exit_code is None
    b.start(1)
    a.wait_retired()
    assert count(a.first) == 2 * SERIES


@pytest.mark.slow
def test_raising_the_number_again_ends_the_drain(cluster):
    (host,) = start_hosts(cluster, 2)
    fill(host.first)
    before = owners(host.first)
    with cluster.network.drop(None, None, route="/internal/files") as fault:
        host.start(1)
        wait_until(lambda: fault.hits, "a transfer has started")
        host.start(2)
        wait_until(lambda: not host.first.status()["moves"]["draining"], "the drain has ended")
    cluster.advance(6)
    assert owners(host.first) == before
    assert count(host.processes[1]) == SERIES


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(by_profile(quick=1, full=2)))
def test_lowering_survives_crashes_under_writes(cluster, seed):
    rng = random.Random(seed)
    (host,) = start_hosts(cluster, 4)
    fill(host.first)
    host.start(2)
    for time_ns in range(2, 12):
        wait_until(lambda at=time_ns: host.first.write(points(at), db="d").status == 204, "the write succeeds")
        cluster.advance(rng.uniform(0, 2))
        victim = rng.choice(host.processes)
        victim.kill()
        victim.start(wait=not victim.host_process.is_surplus)
    host.wait_retired()
    wait_healthy(host.first)
    assert count(host.processes[1]) == 11 * SERIES


@pytest.mark.slow
@pytest.mark.parametrize("operation", ["remove", "replace", "force"])
def test_removal_applies_to_the_whole_host(cluster, operation):
    a, b, c = start_hosts(cluster, 1, 2, 2)
    fill(a.first, "WITH REPLICATION 2")
    first_id, second_id = c.ids
    assert "is process 2 of" in run_cli("node", "remove", str(second_id), "-host", a.first.address).stderr
    if operation == "force":
        a.first.rows(f"DROP DATA SERVER {first_id} FORCE")
    else:
        node_command(a.first, operation, first_id, *b.ids[: operation == "replace"])
        assert c.first.wait_exit() == RemovedError.exit_code
    assert c.processes[1].wait_exit() == RemovedError.exit_code
    wait_healthy(a.first)
    assert [one.id for one in state_of(a.first).data_nodes] == a.ids + b.ids
    assert {tuple(sorted(pair)) for pair in owners(a.first)} == {(*a.ids, one) for one in b.ids}
    assert count(b.first) == SERIES


@pytest.mark.slow
def test_automatic_replication_follows_the_hosts(cluster):
    (a,) = start_hosts(cluster, 2)
    fill(a.first)
    b = Host(cluster, a).start(2)
    wait_until(lambda: all(len(one) == 2 for one in owners(a.first)), "each host has a replica", 60)
    assert "falls from 2 to 1" in node_command(b.first, "drain", a.ids[0], "-yes")
    assert {one for (one,) in owners(b.first)} <= set(b.ids)
    assert count(b.first) == SERIES


@pytest.mark.slow
@pytest.mark.parametrize("counts", [(3,), (2, 1, 1)])
def test_host_changes_its_address(cluster, counts):
    host, *_ = start_hosts(cluster, *counts)
    fill(host.first, "WITH REPLICATION 1")
    host.kill()
    for node in host.processes:
        node.http_port = free_port()
    for node in host.processes[1:]:
        node.join = [host.first.address]
        node.settings = {**node.settings, "http": [f'advertise-address = "{host.first.address}"']}
    host.start(counts[0])
    wait_healthy(host.first)
    assert count(host.first) == SERIES


@pytest.mark.slow
def test_further_processes_wait_for_the_upgrade(cluster):
    with pytest.MonkeyPatch.context() as patch:
        for module in ("startup.member", "cluster.membership.detection.failure_detector"):
            patch.setattr(f"dsdbd.{module}.FEATURE_LEVEL", 8)
        first, second = Host(cluster).start(2, wait=False).processes
        first.wait_ready()
        assert first.rows("CREATE DATABASE d WITH REPLICATION 2") == []
        assert first.write(points(), db="d").status == 204
        wait_until(lambda: b"finish the upgrade" in second.get("/ready").body, "the process explains its wait")
        assert "finish the upgrade" in str(first.status()["notices"])
        assert len(state_of(first).data_nodes) == 1
    second.wait_ready()
    assert count(second) == SERIES


@pytest.mark.slow
def test_host_with_lost_volume_is_replaced(cluster):
    a, _, c = start_hosts(cluster, 1, 1, 2, settings={"cluster": ["replace-lost-node = true"]})
    fill(a.first, "WITH REPLICATION 2")
    c.kill()
    for node in c.processes:
        node.root = node.root.with_suffix(".new")
    c.start(2)
    wait_healthy(a.first)
    assert [one.process for one in state_of(a.first).data_nodes] == [1, 1, 1, 2]
    assert count(c.processes[1]) == SERIES


@pytest.mark.slow
def test_process_with_lost_directories_waits_until_it_is_dropped(cluster):
    (host,) = start_hosts(cluster, 2)
    second = host.processes[1]
    second.kill()
    second.root = second.root.with_suffix(".new")
    second.start(wait=False)
    wait_until(lambda: "DROP DATA SERVER 3" in second.log, "the process explains its wait")
    with second.frozen():
        host.first.rows("DROP DATA SERVER 3")
        assert "not members of the cluster: 2" in str(host.first.status()["notices"])
    second.wait_ready()
    assert host.ids == [2, 4]


@pytest.mark.slow
def test_summaries_and_dropped_data_survive_lowering(cluster):
    (host,) = start_hosts(cluster, 3)
    fill(host.first, "WITH REPLICATION 2")
    host.first.rows("ALTER RETENTION POLICY autogen ON d DOWNSAMPLE TO 1h AFTER 30d")
    cluster.shift_wall_clocks(7200)
    host.start(2)
    wait_until(lambda: host.first.status()["downsampling"][0]["downsampled"], "the group is downsampled", 200, 1)
    host.wait_retired()
    host.first.rows("DROP DATABASE d")
    host.start(1).wait_retired()
    host.first.rows("UNDROP DATABASE d")
    assert count(host.first) == SERIES


@pytest.mark.slow
@pytest.mark.parametrize("is_current", [False, True])
def test_the_series_limit_applies_to_the_whole_host(cluster, is_current):
    (host,) = start_hosts(cluster, 3, settings={"data": [f"series-limit = {SERIES + 1}"]})
    cluster.advance(6)
    time_ns = time.time_ns() if is_current else 1
    fill(host.first, time_ns=time_ns)
    for node in host.processes:
        answer = node.write(points(time_ns).replace("=h", "=new"), db="d")
        assert answer.status == 400
        assert f"limit of {SERIES + 1} series on the host of data node" in answer.json["error"]
        assert node.write(points(time_ns), db="d").status == 204
    assert count(host.first) == SERIES + 1


@pytest.mark.slow
def test_a_surplus_process_gets_time_to_start(cluster):
    (host,) = start_hosts(cluster, 2)
    fill(host.first)
    host.processes.pop().kill()
    host.start(1)
    cluster.advance(15)
    assert "waiting for a process of this service" in host.first.log
    assert "cannot be restored" not in host.first.log
    wait_until(lambda: "cannot be restored" in host.first.log, "its absence is reported", 120, 1)

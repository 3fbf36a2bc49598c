"""The in-process cluster controls time and the network, and leaves nothing behind."""

import os
import threading
import time
import urllib.request
import weakref
from pathlib import Path

import pytest

from tests.inprocess.cluster import InProcessCluster
from tests.inprocess.network import RAFT
from tests.live.daemons import port_leases, wait_until

WRITES = "/internal/shards/"


@pytest.fixture
def cluster(tmp_path):
    with InProcessCluster(tmp_path) as made:
        first, *_ = made.grow(3)
        first.rows("CREATE DATABASE d WITH REPLICATION 3")
        assert first.write("m v=1 1", db="d", consistency="all").status == 204
        yield made


def databases(node):
    return node.call(lambda services: set(services.node.metadata.state.databases))


@pytest.mark.slow
def test_clock_moves_only_on_request(cluster):
    node = cluster.daemons[0]
    before_s, before_ns = cluster.now_s, time.time_ns()
    time.sleep(0.05)
    assert (cluster.now_s, time.time_ns()) == (before_s, before_ns)
    cluster.advance(5)
    cluster.shift_wall_clocks(100)
    assert node.write("now v=1", db="d").status == 204
    ((written_ns, _),) = node.rows("SELECT v FROM now", db="d", epoch="ns")
    assert (written_ns - before_ns) / 1e9 == pytest.approx(105, abs=0.5)
    node.clock_offset_s = 60
    assert node.call(lambda _: time.time()) - time.time() == pytest.approx(60, abs=0.1)


@pytest.mark.slow
def test_requests_are_counted_as_the_nodes_count_them(cluster):
    first, second, third = cluster.daemons
    cluster.network.requests.clear()
    for number in range(5):
        assert first.write(f"m v=1 {number}", db="d", consistency="all").status == 204
    assert cluster.network.count(WRITES) == 10
    assert cluster.network.count(WRITES, source=first, target=third) == 5
    assert [one.request_count("/write") for one in (first, second)] == [6, 0]


@pytest.mark.slow
def test_delay_postpones_the_acknowledgement(cluster):
    first, second, _ = cluster.daemons
    cluster.network.delay(first, second, 0.7, WRITES)
    write = cluster.background(first.write, "m v=2 1", db="d", consistency="all")
    cluster.advance(0.6)
    assert not write.done()
    cluster.advance(0.2)
    assert write.done() and write.result().status == 204


@pytest.mark.slow
@pytest.mark.parametrize("responses", [False, True])
def test_dropped_request_is_not_stored_but_dropped_response_is(cluster, responses):
    first, second, _ = cluster.daemons
    synced = []
    second.on_sync = lambda fd: synced.append(Path(f"/proc/self/fd/{fd}").readlink())
    with cluster.network.drop(first, second, WRITES, responses=responses) as fault:
        assert first.write("m v=2 1", db="d", consistency="all").status >= 500
    assert fault.hits
    assert any(path.is_relative_to(second.root / "wal") for path in synced) == responses


@pytest.mark.slow
def test_majority_of_a_partition_elects_a_leader(cluster):
    old = cluster.leader()
    rest = [one for one in cluster.daemons if one is not old]
    with cluster.network.partition([old], rest):
        new = wait_until(lambda: next((one for one in rest if one.is_leader()), None), "a new leader")
        new.rows("CREATE DATABASE e")
        cluster.barrier(*rest)
        with pytest.raises(AssertionError, match="has applied metadata"):
            cluster.barrier(timeout_s=1)
    cluster.barrier()
    assert "e" in databases(old)


@pytest.mark.slow
def test_barrier_waits_for_a_slow_follower(cluster):
    leader = cluster.leader()
    slow = next(one for one in cluster.daemons if one is not leader)
    cluster.network.delay(None, slow, 0.2, RAFT)
    cluster.network.delay(slow, None, 0.2, RAFT, responses=True)
    creation = cluster.background(leader.rows, "CREATE DATABASE e")
    wait_until(lambda: "e" in databases(leader), "the leader has applied the change")
    assert "e" not in databases(slow)
    cluster.barrier()
    assert "e" in databases(slow)
    creation.result()


@pytest.mark.slow
def test_kill_runs_no_cleanup_and_stop_does(cluster):
    first, second, third = cluster.daemons
    with third.frozen(), pytest.raises(TimeoutError):
        third.get("/ping", timeout_s=1)
    first.kill()
    assert second.stop() == 0
    assert [any(one.root.rglob("*.parquet")) for one in (first, second)] == [False, True]
    assert ['"stopped"' in one.log for one in (first, second)] == [False, True]
    for node in (first, second):
        assert node.start().rows("SELECT v FROM m", db="d", epoch="ns") == [[1, 1]]


@pytest.mark.slow
def test_real_clients_and_sql_workers_take_part(cluster):
    node = cluster.daemons[1]
    with urllib.request.urlopen(node.url("/query"), b"q=CREATE DATABASE e") as response:
        assert b"error" not in response.read()
    assert b"42" in node.get("/sql", db="d", q="SELECT sum(v) + 41 FROM m").body


@pytest.mark.slow
def test_selections_that_can_never_match_are_rejected(cluster):
    with pytest.raises(AssertionError, match="only HTTP requests"):
        cluster.network.count("raft")
    for select in (cluster.network.count, lambda route: cluster.network.drop(None, None, route)):
        with pytest.raises(AssertionError, match="no route contains"):
            select("/internal/write")
    with pytest.raises(AssertionError, match="expected nodes"):
        cluster.network.count(source=cluster.daemons[0].address)


def test_failure_in_the_background_is_not_lost(tmp_path):
    with pytest.raises(ExceptionGroup) as caught, InProcessCluster(tmp_path) as cluster:
        cluster.background(lambda: 1 / 0)
    assert caught.group_contains(ZeroDivisionError)


@pytest.mark.slow
def test_closing_leaves_nothing_behind(tmp_path):
    stores = []

    def use(name):
        with InProcessCluster(tmp_path / name) as cluster:
            first, second = cluster.grow(2)
            stores.extend(one.call(lambda services: weakref.ref(services.storage.opened)) for one in (first, second))
            first.rows("CREATE DATABASE d")
            assert first.write("m v=1", db="d").status == 204
            cluster.network.isolate(first)
            cluster.background(first.write, "m v=2", db="d")
            second.kill()
            second.start(wait=False)

    def open_descriptors():
        return len(list(Path("/proc/self/fd").iterdir())) - len(port_leases)

    functions = (time.time, threading.Lock, os.fsync)
    use("first")  # libraries open some descriptors once
    descriptors = open_descriptors()
    use("second")
    assert open_descriptors() <= descriptors
    assert [store() for store in stores] == [None] * 4
    assert (time.time, threading.Lock, os.fsync) == functions

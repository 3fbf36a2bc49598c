"""One node has a slow disk or a slow network. All durations are simulated, so the host's load has no influence."""

from __future__ import annotations

import contextlib
import os
import time

import pytest

from tests.inprocess.programs import run_cli
from tests.live.daemons import META_ONLY, wait_until
from tests.live.digests import are_equal
from tests.rules.guarantees.statements import guarantee
from tests.rules.replication.readers import READERS

PROMPT_S = 0.1
HOSTS = 16


@contextlib.contextmanager
def slow_disk(_cluster, node, seconds=0.8):
    before, node.on_sync = node.on_sync, lambda _: time.sleep(seconds)
    try:
        yield
    finally:
        node.on_sync = before


@contextlib.contextmanager
def slow_network(cluster, node, peer=None):
    """Delay every message from and to the node, which makes a round trip take 1.2 seconds."""
    with contextlib.ExitStack() as stack:
        for responses in (False, True):
            stack.enter_context(cluster.network.delay(node, peer, 0.6, responses=responses))
            stack.enter_context(cluster.network.delay(peer, node, 0.6, responses=responses))
        yield


def slow_inbound(cluster, node):
    return cluster.network.delay(None, node, 0.6)


class Client:
    """Writes to every shard, and checks that reads return all acknowledged points."""

    def __init__(self, cluster, node, replicas):
        self.cluster, self.total = cluster, 0
        self.began_ns = time.time_ns() - 60 * 10**9
        node.rows(f"CREATE DATABASE d WITH REPLICATION {replicas}")
        cluster.barrier()
        self.write(node, consistency="all")
        cluster.advance(3)

    def write(self, node, **params):
        began_s, self.total = self.cluster.now_s, self.total + HOSTS
        lines = "\n".join(f"m,host={host} value=1 {self.began_ns + self.total * 10**5}" for host in range(HOSTS))
        assert node.write(lines, db="d", **params).status == 204
        return self.cluster.now_s - began_s

    def read(self, node, language="influxql", **options):
        began_s = self.cluster.now_s
        assert READERS[language](node, "d", options) == (self.total, "")
        return self.cluster.now_s - began_s

    def work(self, nodes, seconds):
        """Write and read through the nodes, and return the longest latency."""
        end_s, taken_s = self.cluster.now_s + seconds, []
        while self.cluster.now_s < end_s:
            nodes = [*nodes[1:], nodes[0]]
            taken_s += [self.write(nodes[0]), self.read(nodes[-1]), self.read(nodes[0], "promql")]
            self.cluster.advance(0.3)
        return max(taken_s)


def slow_ids(node):
    return node.call(lambda services: services.detector.slowness.slow())


def data_id(node):
    return node.call(lambda services: services.node.data_id)


def wait_for_recovery(nodes):
    wait_until(lambda: not any(map(slow_ids, nodes)), "no node is slow", 30, 0.5)
    wait_until(lambda: nodes[0].status()["status"] == "pass", "the hints are delivered", 30, 0.5)


@guarantee("does not wait for a slow owner")
@pytest.mark.parametrize("fault", [slow_disk, slow_network, slow_inbound])
@pytest.mark.parametrize(
    ("size", "replicas", "position"),
    [(3, 3, 0), pytest.param(3, 2, 2, marks=pytest.mark.slow), pytest.param(5, 3, 1, marks=pytest.mark.slow)],
)
def test_slow_node_is_set_aside_and_returns(cluster, fault, size, replicas, position):
    others = cluster.grow(size)
    client = Client(cluster, others[0], replicas)
    slow = others.pop(position)
    with fault(cluster, slow):
        assert client.work(others, 5) > 0.5
        assert client.work(others, 5) < PROMPT_S
        assert [slow_ids(node) for node in (*others, slow)] == [{data_id(slow)}] * size
        assert (
            f"node {slow.address} is slow and has been set aside"
            in run_cli("status", "-host", others[0].address).stdout
        )
        assert sum(f"{slow.address} is slow" in one for one in others[0].status()["problems"]) == 1
        assert {row["state"] for row in others[0].status()["nodes"]} == {"up"}
        for language in ("influxql", "promql"):
            client.write(others[0])
            client.read(slow, language)
        assert client.write(others[0], consistency="all") > 0.5
        assert (client.write(others[0], consistency="quorum") > 0.5) == (replicas == 2)
        wait_until(lambda: any(node.is_leader() for node in others), "a healthy node leads", 30, 0.5)
        cluster.advance(8)
        assert client.write(others[0]) < PROMPT_S, "the node stays aside without writes"
    wait_for_recovery([*others, slow])
    client.read(slow)
    assert not list(slow.root.glob("wal/.sync*"))


@pytest.mark.slow
@pytest.mark.parametrize("fault", [slow_disk, slow_inbound])
def test_slow_node_returns_every_write_while_it_leaves_and_returns(cluster, fault):
    first, _, slow = cluster.grow(3)
    client = Client(cluster, first, 3)
    # The slow node learns late what the responses to its own probes say, and receives writes late throughout.
    cluster.network.delay(first, slow, 0.15, "/internal/shards")
    cluster.network.delay(slow, None, 1.9, "/cluster/pulse", responses=True)
    cluster.advance(10)
    for condition, waits in ((lambda: fault(cluster, slow), False), (contextlib.nullcontext, True)):
        with condition():
            end_s = cluster.now_s + 7
            while cluster.now_s < end_s:
                taken_s = client.write(first)
                client.read(slow)
                cluster.advance(0.1)
            assert (taken_s > PROMPT_S) == waits


@pytest.mark.slow_except(fault=[slow_network])
@pytest.mark.parametrize("fault", [slow_disk, slow_network])
def test_new_shard_does_not_wait_for_the_slow_node_but_is_visible_there(cluster, fault):
    *others, slow = cluster.grow(3)
    client = Client(cluster, others[0], 3)
    with fault(cluster, slow):
        client.work(others, 5)
        client.began_ns = 0
        assert client.write(others[0]) < 0.5
        client.read(slow)


@pytest.mark.slow
@pytest.mark.parametrize("fault", [slow_disk, slow_network])
def test_writes_through_the_slow_node_do_not_delay_reads_elsewhere(cluster, fault):
    *others, slow = cluster.grow(3)
    client = Client(cluster, others[0], 2)
    with fault(cluster, slow):
        client.work(others, 5)
        lines = "\n".join(f"other,host={host} value=1" for host in range(HOSTS))
        assert slow.write(lines, db="d").status == 204
        writes = []
        for _ in range(12):  # This is more than the connections could carry one at a time.
            for _ in range(12):
                writes.append(cluster.background(lambda: slow.write(lines, db="d").status))
                cluster.advance(0.015)
            assert client.work(others, 0.1) < PROMPT_S
        assert client.work(others, 4) < PROMPT_S
        assert {write.result() for write in writes} == {204}


@pytest.mark.slow
def test_backlog_becomes_hints_that_drain(cluster):
    *others, slow = nodes = cluster.grow(3)
    client = Client(cluster, others[0], 3)
    with slow_disk(cluster, slow, 4):
        client.work(others[:1], 6)
        assert client.work(others[:1], 8) < PROMPT_S
        assert others[0].call(lambda services: services.handoff.counters["kept"])
        client.read(slow)
    wait_for_recovery(nodes)
    assert are_equal(nodes, "d")


@pytest.mark.slow
def test_writes_survive_the_crash_of_the_coordinator_that_set_a_node_aside(cluster):
    *others, slow = cluster.grow(3)
    client = Client(cluster, others[0], 3)
    with slow_disk(cluster, slow):
        client.work(others, 5)
        with cluster.network.drop(others[1], slow, "/internal/shards"):
            client.write(others[1])
            others[1].kill()
    for _ in range(24):
        client.read(slow)
        cluster.advance(0.5)


@pytest.mark.slow
@pytest.mark.parametrize("fault", [slow_disk, slow_inbound])
def test_no_node_is_set_aside_if_all_are_slow(cluster, fault):
    nodes = cluster.grow(3)
    client = Client(cluster, nodes[0], 3)
    with contextlib.ExitStack() as stack:
        for node in nodes:
            stack.enter_context(fault(cluster, node))
        client.work(nodes, 8)
    client.work(nodes, 3)
    assert not any("set aside" in node.log for node in nodes)


@pytest.mark.slow
def test_busy_event_loop_and_large_batches_are_not_slowness(cluster):
    first, _, busy = nodes = cluster.grow(3)
    client = Client(cluster, first, 3)
    for _ in range(12):
        busy.call(lambda _: time.sleep(0.49))
    busy.on_sync = lambda descriptor: os.fstat(descriptor).st_size > 100 and time.sleep(0.5)
    assert client.work([first], 5) > PROMPT_S
    assert not any("set aside" in node.log for node in nodes)


@pytest.mark.slow
def test_last_running_owner_is_not_set_aside(cluster):
    first, dead, slow = cluster.grow(3)
    client = Client(cluster, first, 2)
    dead.kill()
    cluster.advance(3)
    with slow_disk(cluster, slow):
        client.work([first], 10)
        assert slow_ids(first) == {data_id(slow)} and "set aside" not in first.log


def test_one_slow_link_between_the_only_owners_does_not_flap(cluster):
    nodes = cluster.grow(3)
    client = Client(cluster, nodes[0], 2)
    with slow_network(cluster, *nodes[1:]):
        cluster.advance(20)
        client.work(nodes, 3)
    assert all(node.log.count("slow node is set aside") <= 1 for node in nodes)


@pytest.fixture
def remote_reads(cluster):
    reader = cluster.add(settings=META_ONLY).start()
    owners = [cluster.add(join=[reader.meta_address]).start() for _ in range(2)]
    return Client(cluster, owners[0], 2), reader, owners


def hedges(node, counter="sent"):
    return node.call(lambda services: services.reader.health.hedging.counters[counter])


@pytest.mark.slow
@pytest.mark.parametrize("language", ["influxql", "promql", "sql_scan", "sql_aggregate"])
def test_second_replica_is_asked_if_the_first_is_late(cluster, remote_reads, language):
    client, reader, owners = remote_reads
    with cluster.network.block(reader, owners[0], "/internal/read") as fault:

        def is_hedged():
            client.read(reader, language)
            return fault.hits and hedges(reader, "won")

        wait_until(is_hedged, "the second replica responds", 120)


@pytest.mark.slow
def test_late_replica_is_avoided(cluster, remote_reads):
    client, reader, owners = remote_reads
    with cluster.network.delay(reader, owners[0], 2, "/internal/read"):
        taken_s = sorted(client.read(reader) for _ in range(40))
    assert taken_s[-2] < PROMPT_S < taken_s[-1] < 0.5


@pytest.mark.slow
def test_failed_hedge_does_not_fail_the_read(cluster, remote_reads):
    client, reader, owners = remote_reads
    cluster.network.delay(reader, owners[1], 0.05, "/cluster/pulse")
    cluster.advance(3)
    cluster.network.delay(reader, owners[0], 1, "/internal/read")
    with cluster.network.drop(reader, owners[1], "/internal/read") as fault:
        client.read(reader)
    assert fault.hits and hedges(reader)


@pytest.mark.slow
def test_reads_prefer_the_replica_with_the_shorter_round_trip(cluster, remote_reads):
    client, reader, owners = remote_reads
    with cluster.network.delay(reader, owners[0], 0.05):
        cluster.advance(3)
        cluster.network.requests.clear()
        for _ in range(20):
            client.read(reader)
        assert not cluster.network.count("/internal/read", target=owners[0]) and not slow_ids(reader)


@pytest.mark.slow
def test_reads_that_are_slow_everywhere_are_rarely_repeated(cluster, remote_reads):
    client, reader, _ = remote_reads
    with cluster.network.delay(reader, None, 1, "/internal/read"):
        for _ in range(2):
            cluster.map(client.read, [reader] * 20)
    assert 0 < hedges(reader) <= 6


@pytest.mark.slow
def test_the_status_reports_a_slow_replica_whose_partner_has_died(cluster):
    first, second, slow = cluster.grow(3)
    client = Client(cluster, first, 2)
    with slow_disk(cluster, slow):
        client.work([first, second], 6)
        client.write(second)
        second.kill()
        cluster.advance(5)
    cluster.advance(10)
    assert f"{slow.address}: this node's replicas may lack writes" in " ".join(first.status()["problems"])
    second.start()
    wait_for_recovery([first, second, slow])
    client.read(first, "promql")

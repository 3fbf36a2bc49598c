"""One of a shard's two owners is down, and the other restarts or stalls."""

from __future__ import annotations

import contextlib
import shutil

import pytest

from tests.live.daemons import META_ONLY, wait_until
from tests.rules.guarantees.statements import guarantee
from tests.rules.replication.readers import READERS, ReadFailed
from tests.rules.replication.test_slow_nodes import PROMPT_S, Client, data_id, slow_disk


@contextlib.contextmanager
def restart(node):
    node.stop()
    yield
    node.start()


@contextlib.contextmanager
def crash(node):
    node.kill()
    yield
    node.start()


def stall(node):
    return node.frozen()


def is_served(client, node):
    """Return whether PromQL works. A wrong result fails the test."""
    try:
        client.read(node, "promql")
    except ReadFailed:
        return False
    return True


def start(cluster, size=3):
    """Return a client and the nodes, of which the last has been killed."""
    nodes = cluster.grow(size)
    client = Client(cluster, nodes[0], 2)
    nodes[-1].kill()
    cluster.advance(2)
    return client, *nodes


def assert_never_served(cluster, client, node, *, is_prompt=False):
    for _ in range(10):
        began_s = cluster.now_s
        assert not is_served(client, node)
        assert not is_prompt or cluster.now_s - began_s < PROMPT_S
        cluster.advance(1)


@guarantee("needs no comparison")
@pytest.mark.parametrize("absence", [restart, crash, stall])
def test_last_replica_is_served_again(cluster, absence):
    client, first, second, _ = start(cluster)
    for absent, other in ((second, first), (first, second)):
        client.write(other)
        with absence(absent):
            cluster.advance(7)
            client.write(other, consistency="any")
        cluster.map(lambda node: client.read(node, "promql"), [first, second])
        cluster.advance(1)


def test_last_replica_is_served_after_its_disk_has_stalled(cluster):
    client, first, second, _ = start(cluster)
    with slow_disk(cluster, second, 1.5):
        client.write(first)
    client.read(first, "promql")


def test_short_stall_needs_no_third_node(cluster):
    client, last, _ = start(cluster, 2)
    with stall(last):
        cluster.advance(3)
    client.read(last, "promql")


@pytest.mark.slow
def test_reads_stop_waiting_for_hints_that_do_not_arrive(cluster):
    client, first, second, _ = start(cluster)
    with cluster.network.drop(first, second, route="/internal/shards"):
        client.write(first, consistency="any")
        cluster.advance(2)
        assert not is_served(client, second)
        cluster.advance(5)
        assert_never_served(cluster, client, second, is_prompt=True)
    wait_until(lambda: is_served(client, second), "PromQL works", 60, 0.5)


def doubt(node, database, partner):
    """Make a node doubt the replicas of a database that it shares with a partner."""
    partner_id = data_id(partner)

    def suspect(services):
        shards = [one for one, place in services.node.shards.all().items() if place.database.name == database]
        services.repair.suspect(node=partner_id, shards=shards)

    node.call(suspect)


@pytest.mark.slow
@pytest.mark.parametrize(("absence", "size"), [(crash, 3), (stall, 3), (stall, 2)])
def test_replica_that_was_behind_does_not_affect_the_others(cluster, absence, size):
    *_, last, dead = cluster.grow(size)
    last.rows("CREATE DATABASE behind WITH REPLICATION 2")
    assert last.write("m value=1", db="behind", consistency="all").status == 204
    client = Client(cluster, last, 2)
    cluster.network.drop(last, dead, route="/internal/repair")
    doubt(last, "behind", dead)
    dead.kill()
    cluster.advance(3)
    with absence(last):
        cluster.advance(3)
    client.read(last, "promql")
    began_s = cluster.now_s
    with pytest.raises(ReadFailed, match="may be out of date"):
        READERS["promql"](last, "behind", {})
    assert cluster.now_s - began_s < PROMPT_S


@pytest.mark.slow
def test_replica_that_is_behind_does_not_affect_others_in_the_same_request(cluster):
    client, first, second, _ = start(cluster)
    cluster.network.drop(None, None, route="/internal/repair/summaries")
    doubt(first, "d", second)
    doubt(second, "d", first)
    for node in (first, second):
        client.read(node, "promql")


@pytest.mark.slow
def test_restart_needs_a_third_node_because_the_other_owner_can_write_alone(cluster):
    client, last, dead = start(cluster, 2)
    last.stop()
    dead.start(wait=False)
    cluster.advance(10)
    client.write(dead)
    dead.kill()
    last.start(wait=False)
    cluster.advance(10)
    assert_never_served(cluster, client, last)


@pytest.mark.slow
def test_meta_node_can_be_the_third_node(cluster):
    last, dead = cluster.grow(2)
    cluster.add(join=[last.meta_address], settings=META_ONLY).start()
    client = Client(cluster, last, 2)
    dead.kill()
    cluster.advance(2)
    with crash(last):
        cluster.advance(1)
    client.read(last, "promql")


@pytest.mark.slow
def test_owner_that_dies_right_after_setting_the_other_aside_may_have_more(cluster):
    _, last, dead = cluster.grow(3)
    client = Client(cluster, last, 2)
    with slow_disk(cluster, last):
        client.write(dead)
        wait_until(
            lambda: dead.call(lambda services: services.detector.slowness.aside), "the node is set aside", 20, 0.01
        )
        cluster.network.drop(dead, last, route="/internal/shards")
        client.write(dead)
        dead.kill()
    cluster.advance(10)
    assert_never_served(cluster, client, last, is_prompt=True)


@pytest.mark.slow
@pytest.mark.parametrize(("absence", "size"), [(crash, 3), (stall, 3), (stall, 2)])
def test_owner_that_ran_longer_may_have_more(cluster, absence, size):
    *_, last, longer = cluster.grow(size)
    client = Client(cluster, last, 2)
    with absence(last):
        client.write(longer)
        longer.kill()
        cluster.advance(2)
    assert_never_served(cluster, client, last)


@pytest.mark.slow
@pytest.mark.parametrize("absence", [crash, stall])
@pytest.mark.parametrize("witness_restarts", [False, True])
def test_owner_that_returned_meanwhile_may_have_more(cluster, absence, witness_restarts):
    client, witness, last, dead = start(cluster)
    with absence(last):
        dead.start()
        client.write(dead)
        dead.kill()
        if witness_restarts:
            witness.kill()
            witness.start(wait=False)
        cluster.advance(2)
    assert_never_served(cluster, client, last)


@pytest.mark.slow
def test_replica_that_lost_its_files_is_not_trusted(cluster):
    client, _, last, _ = start(cluster)
    with restart(last):
        shutil.rmtree(last.root / "data" / "d")
    assert_never_served(cluster, client, last)

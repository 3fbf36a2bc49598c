"""One of a shard's two owners is down, and the other restarts or stalls."""

from __future__ import annotations

import contextlib
import shutil

import pytest

from tests.live.daemons import wait_until
from tests.rules.guarantees.statements import guarantee
from tests.rules.replication.readers import ReadFailed
from tests.rules.replication.test_slow_nodes import Client, slow_disk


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


def assert_never_served(cluster, client, node):
    for _ in range(10):
        assert not is_served(client, node)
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
        wait_until(lambda: is_served(client, first) and is_served(client, second), "PromQL works", 20, 0.2)
        cluster.advance(1)


def test_last_replica_is_served_after_its_disk_has_stalled(cluster):
    client, first, second, _ = start(cluster)
    with slow_disk(cluster, second, 1.5):
        client.write(first)
    wait_until(lambda: is_served(client, first), "PromQL works", 20, 0.2)


def test_short_stall_needs_no_third_node(cluster):
    client, last, _ = start(cluster, 2)
    with stall(last):
        cluster.advance(3)
    wait_until(lambda: is_served(client, last), "PromQL works", 10, 0.2)


@pytest.mark.parametrize(("absence", "size"), [(crash, 3), (stall, 3), (stall, 2)])
def test_owner_that_ran_longer_may_have_more(cluster, absence, size):
    *_, last, longer = cluster.grow(size)
    client = Client(cluster, last, 2)
    with absence(last):
        client.write(longer)
        longer.kill()
        cluster.advance(2)
    assert_never_served(cluster, client, last)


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


def test_replica_that_lost_its_files_is_not_trusted(cluster):
    client, _, last, _ = start(cluster)
    with restart(last):
        shutil.rmtree(last.root / "data" / "d")
    assert_never_served(cluster, client, last)

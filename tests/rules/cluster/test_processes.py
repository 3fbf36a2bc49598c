"""A host with several processes counts as one server, and follows changes of their number."""

import time

from dsdbd.errors import ProcessRetired
from dsdbd.meta.state import lookups
from tests.inprocess.hosts import start_hosts
from tests.live.daemons import wait_until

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
    (host,) = start_hosts(cluster, 1, balanced=True)
    fill(host.first, "WITH SHARD DURATION 5200w", time.time_ns())
    host.start(3)
    wait_until(lambda: {one for (one,) in owners(host.first)} == set(host.ids), "all processes own shards", 120)
    assert count(host.processes[2]) == SERIES

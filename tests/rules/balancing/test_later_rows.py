"""An early end copies the later rows of all replicas, not only those of a majority."""

import time

from dsdbd.cluster.shard_map import key_of
from tests.live.daemons import wait_until
from tests.rules.balancing.growing import SURVEY, Growing, data_id
from tests.storage.storage_model import make_batch


def test_a_point_that_only_the_slowest_of_three_replicas_has_is_copied(cluster):
    world = Growing(cluster, 3, "WITH REPLICATION 3")
    world.write(0, hosts=1)
    (shard,), at_ns = world.current().shards, time.time_ns() + 600 * 10**9
    copier, _, holder = sorted(world.nodes, key=lambda node: shard.owners.index(data_id(node)))
    world.join()
    cluster.network.delay(None, None, 0.2, SURVEY)
    wait_until(lambda: world.policy().pending_end, "a successor exists", 60, 0.1)

    def store(services):
        batch = make_batch(services.versions.last, [("lone", at_ns, {"f": 1.5})], "other")
        services.storage.require().submit(key_of(services.node.shards.get(shard.id)), batch)

    holder.call(store)
    cluster.network.delay(copier, holder, 0.05)
    wait_until(lambda: len(world.groups()) == 2, "the group ends", 60, 0.1)
    assert world.first.rows(f"SELECT f FROM other WHERE time >= {at_ns}", db="d", epoch="ns") == [[at_ns, 1.5]]

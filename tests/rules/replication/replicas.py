"""Replicas of one shard that a test can change and inspect individually."""

import time

import numpy as np

from dsdbd.cluster.shard_map import key_of
from dsdbd.model.columns import Batch, Column, Points
from dsdbd.model.encoding.batch_codec import encode_batch
from dsdbd.model.field_type import FieldType
from dsdbd.replication.repair.messages import SUMMARIES_PATH
from tests.live.daemons import META_ONLY
from tests.live.digests import shards, signed_request

NO_HINTS = {"hinted-handoff": ["enabled = false"]}
RARELY = {"anti-entropy": ['check-interval = "1h"']}
OFTEN = {"anti-entropy": ['check-interval = "1s"']}
READ_PATH = "/internal/read"


class Replicas:
    """The owners of the only shard of database d, which has a point of ``m`` at time 0.

    The only voter is ``meta``, which is the first owner unless ``separate_meta`` is true.
    """

    def __init__(self, cluster, count, settings=RARELY, *, separate_meta=False):
        self.cluster = cluster
        self.meta = cluster.add(settings=settings | (META_ONLY if separate_meta else {})).start()
        self.owners = [] if separate_meta else [self.meta]
        for _ in range(count - len(self.owners)):
            data_only = settings | {"meta": ["enabled = false"]}
            self.owners.append(cluster.add(join=[self.meta.meta_address], settings=data_only).start())
        self.meta.rows(f"CREATE DATABASE d WITH REPLICATION {count}")
        assert self.meta.write("m v=1 0", db="d", consistency="all").status == 204
        (self.shard,) = shards(self.meta, "d")
        cluster.advance(2)
        cluster.network.requests.clear()

    def plant(self, owners, *times, names=("m",), age_s=0, coordinator=0):
        """Store points on some owners only, as if the other owners had missed the write ``age_s`` seconds ago."""
        fields = {"v": Column(FieldType.FLOAT, np.ones(len(times)))}
        series, stamps = np.zeros(len(times), np.int32), np.array(times, np.int64)
        points = tuple(Points(name, [name.encode()], series, stamps, fields) for name in names)
        body = encode_batch(Batch((time.time_ns() - int(age_s * 1e9)) >> 10 << 10 | coordinator, points))
        for owner in owners:
            assert signed_request(owner, "POST", f"/internal/shards/{self.shard}", body).status == 204

    def stored(self, owner, name="m"):
        """Return the timestamps in an owner's replica, without causing a repair."""

        def read(services):
            place = services.node.shards.get(self.shard)
            replica = services.storage.require().make_replica(key_of(place), place.group.start_ns, place.group.end_ns)
            return sorted(at for points in replica.export(name) for at in points.time_ns.tolist())

        return owner.call(read)

    def restart_without_comparison(self, *owners):
        """Restart owners, and keep them from comparing their replicas in the background."""
        for owner in owners:
            self.cluster.network.drop(owner, None, SUMMARIES_PATH)
            owner.kill()
            owner.start()
        self.cluster.advance(2)
        self.cluster.network.requests.clear()


def select(node, rest="m", **params):
    """Return the timestamps that a query returns, and its warning or error."""
    document = node.query(f"SELECT v FROM {rest}", db="d", epoch="ns", **params)
    (result,) = document.get("results", [document])
    times = [row[0] for series in result.get("series", ()) for row in series["values"]]
    return times, result.get("error") or "".join(one["text"] for one in result.get("messages", ()))


def statistics(node, module="antiEntropy"):
    (series,) = node.query(f"SHOW STATS FOR '{module}'")["results"][0]["series"]
    return dict(zip(series["columns"], series["values"][0], strict=True))

"""A shard transfer resumes as soon as its source recovers, regardless of the retry interval."""

from __future__ import annotations

import random

import pytest

from dsdbd.storage.segment.file_digest import FILE_CHUNK_BYTES
from tests.helpers.databases import create, data_id, owned
from tests.inprocess.cluster import InProcessCluster
from tests.live.daemons import Daemon, wait_until
from tests.rules.replication.test_add_node import SETTLE_S, moves, write_everywhere

SELDOM = {"transfer": ['max-throughput = "700k"', 'retry-interval = "1h"', 'retry-max-interval = "1h"']}
ROWS = 14_000


def said(node: Daemon) -> list[str]:
    return [one["message"] for one in node.get("/health").json["checks"] if one["name"] == "moves"]


@pytest.mark.slow
def test_transfer_resumes_immediately_when_source_recovers(cluster: InProcessCluster) -> None:
    (source,) = cluster.grow(1)
    create([source], "d", "DURATION INF")
    chance = random.Random(7)
    lines = (f'cpu,host=h{one % 10} value={one}i,text="{chance.randbytes(120).hex()}" {one}' for one in range(ROWS))
    write_everywhere(source, "\n".join(lines))
    fresh = cluster.add(join=[source.meta_address], settings=SELDOM).start()
    parts = "data/*/*/*/transfer.tmp/*.part"
    wait_until(
        lambda: any(one.stat().st_size >= FILE_CHUNK_BYTES for one in fresh.root.glob(parts)), "a part", SETTLE_S
    )
    source.kill()
    wait_until(lambda: "shard cannot be copied yet" in fresh.log, "the copy fails", SETTLE_S)
    # If the source briefly appeared to be up, the transfer is retried before the failure is reported.
    wait_until(
        lambda: any("cannot be copied to this node yet" in one for one in said(fresh)),
        "its health reports the failure",
        SETTLE_S,
    )
    source.start()
    # Until a leader is elected, the restarted node may serve metadata from before the copy was assigned.
    wait_until(lambda: any(data_id(fresh) in one for one in owned(source, "d").values()), "a new owner", SETTLE_S)
    wait_until(lambda: moves(source) == [], "the copy is complete", SETTLE_S)
    assert all(data_id(fresh) in owners for owners in owned(source, "d").values())
    wait_until(lambda: said(fresh) == [], "the warning is gone", SETTLE_S)

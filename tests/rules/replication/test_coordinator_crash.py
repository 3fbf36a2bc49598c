"""A coordinator crashes after acknowledging a write, but before storing a hint for an owner that missed it.

Once that owner has detected the crash, its reads include the point.
"""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

import numpy as np
import pytest

from dsdbd.model.columns import Batch, Column, Points
from dsdbd.model.encoding.batch_codec import encode_batch
from dsdbd.model.field_type import FieldType
from tests.helpers.examples import by_profile
from tests.inprocess.cluster import InProcessCluster
from tests.live.daemons import wait_until
from tests.live.digests import are_equal, shards, signed_request

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tests.live.daemons import Daemon

DEADLINE_S = 60.0
SETTINGS = {
    # Only the coordinator's crash may trigger a repair.
    "anti-entropy": ['check-interval = "1h"'],
}


def number_of(node: Daemon) -> int:
    return int(next(row[0] for row in node.servers()["data_nodes"] if row[1] == node.address))


def write_as(coordinator: int, owners: Sequence[Daemon], database: str, value: float, time_ns: int) -> None:
    """Write to only some owners, like a coordinator that crashes right after acknowledging the write."""
    (shard_id,) = shards(owners[0], database)
    fields = {"v": Column(FieldType.FLOAT, np.array([value], np.float64))}
    points = Points("m", [b"m"], np.zeros(1, np.int32), np.array([time_ns], np.int64), fields)
    body = encode_batch(Batch(time.time_ns() >> 10 << 10 | coordinator, (points,)))
    for owner in owners:
        assert signed_request(owner, "POST", f"/internal/shards/{shard_id}", body).status == 204


def values(node: Daemon, database: str) -> list[float]:
    return sorted(row[1] for row in node.rows("SELECT v FROM m", db=database))


def wait_known(node: Daemon, gone: Daemon, *, down: bool) -> None:
    """Wait until /health on ``node`` reports ``gone`` as down, or stops doing so if ``down`` is False."""
    wait_until(
        lambda: (gone.address in str(node.get("/health").json)) is down,
        f"{gone.address} is {'gone' if down else 'back'} for {node.address}",
        DEADLINE_S,
    )


@pytest.mark.slow
def test_reads_include_writes_acknowledged_by_crashed_coordinator(cluster: InProcessCluster) -> None:
    nodes = cluster.grow(3, settings=SETTINGS)
    gone = next(node for node in nodes if not node.is_leader())
    here, there = (node for node in nodes if node is not gone)
    gone_number = number_of(gone)
    nodes[0].query("CREATE DATABASE d WITH REPLICATION 3")
    assert nodes[0].write("m v=0 0", db="d", consistency="all").status == 204
    wait_until(lambda: are_equal(nodes, "d"), "all have the point", DEADLINE_S, 0.1)
    for turn in range(1, 1 + by_profile(quick=2, full=3)):
        write_as(gone_number, [gone, here], "d", turn, turn)
        write_as(gone_number, [gone, there], "d", -turn, -turn)
        gone.kill()
        expected = [float(value) for value in range(-turn, turn + 1)]
        for node in (here, there):
            wait_known(node, gone, down=True)
            for _ in range(10):
                assert values(node, "d") == expected, (turn, node is here)
        gone.start()
        wait_until(lambda: are_equal(nodes, "d"), "it is back and has every point", DEADLINE_S, 0.1)
        for node in (here, there):
            wait_known(node, gone, down=False)

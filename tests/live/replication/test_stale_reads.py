"""Reads at the default consistency level while no reachable replica is known to be up to date."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import pytest

from tests.live.daemons import Cluster, Daemon, request, wait_until

pytestmark = pytest.mark.slow
# At this rate, background repair does not finish during a test.
SETTINGS = {"meta": ["enabled = false"], "hinted-handoff": ["enabled = false"], "anti-entropy": ["max-throughput = 1"]}
WARNING = "the result may be out of date"
MEASUREMENTS = 40


def write(node: Daemon, time_ns: int, level: str, extra: str = "") -> None:
    lines = "\n".join(f"m{number} v=1 {time_ns}" for number in range(MEASUREMENTS)) + extra
    wait_until(lambda: node.write(lines, db="d", consistency=level).status == 204, "the write is acknowledged")


def count_by_influxql(node: Daemon, name: str) -> tuple[int, str]:
    (result,) = node.query(f"SELECT count(v) FROM {name}", db="d")["results"]
    return result["series"][0]["values"][0][1], "".join(one["text"] for one in result.get("messages", ()))


def count_by_sql(node: Daemon, name: str) -> tuple[int, str]:
    response = request("POST", node.url("/sql", db="d"), f"SELECT v FROM {name}".encode())
    return len(response.json["rows"]), response.headers.get("X-DSDB-Warning", "")


def test_stale_replica_is_repaired_first_or_reported(cluster: Cluster) -> None:
    # The metadata remains available while two data nodes are down.
    meta = cluster.add(settings={"data": ["enabled = false"]}).start()
    stale, current, lost = (cluster.add(join=[meta.meta_address], settings=SETTINGS).start() for _ in range(3))
    stale.rows("CREATE DATABASE d WITH REPLICATION 3")
    write(stale, 1, "all")
    stale.kill()
    write(current, 2, "quorum", "\nz v=1 2")
    current.kill()
    lost.kill()

    stale.start()
    for count in (count_by_influxql, count_by_sql):
        found, warning = count(stale, "m39")
        assert found == 1 and WARNING in warning

    current.start()

    def is_complete(count: Callable[[Daemon, str], tuple[int, str]], node: Daemon, name: str) -> bool:
        found, warning = count(node, name)
        assert found == 2 or WARNING in warning
        return not warning

    for read in ((count_by_influxql, stale, "m39"), (count_by_sql, stale, "m38"), (count_by_influxql, current, "m37")):
        wait_until(partial(is_complete, *read), "the replica is repaired", 60)
    wait_until(lambda: ["z"] in stale.rows("SHOW MEASUREMENTS", db="d"), "the new measurement is listed", 60)

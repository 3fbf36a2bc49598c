"""Nodes store their statistics in ``_internal``, even while other nodes are down."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from tests.inprocess.cluster import InProcessCluster
from tests.live.daemons import META_ONLY, Daemon, request, wait_until

if TYPE_CHECKING:
    pass

EVERY_SECOND = {"monitor": ['store-interval = "1s"']}
AS_INFLUXDB = {"cq", "database", "httpd", "queryExecutor", "runtime", "shard", "subscriber", "tsm1_cache", "write"}


def last(daemon: Daemon, field: str, measurement: str, *tags: str) -> dict[tuple[str, ...], Any]:
    """Return the newest value of each series, keyed by the given tags; empty if nothing is stored yet."""
    by = ", ".join(f'"{tag}"' for tag in tags)
    (result,) = daemon.query(f'SELECT last("{field}") FROM "{measurement}" GROUP BY {by}', db="_internal")["results"]
    return {tuple(one["tags"].values()): one["values"][0][1] for one in result.get("series", ())}


def test_node_stores_statistics_without_counting_them_as_writes(cluster: InProcessCluster) -> None:
    node = cluster.add(monitored=True, settings=EVERY_SECOND).start()
    node.query("CREATE DATABASE d")
    assert node.write("m,a=b v=1\nm,a=c v=1", db="d").status == 204
    wait_until(
        lambda: last(node, "numSeries", "database", "database").get(("d",)) == 2, "the series are counted", pause_s=0.2
    )
    wait_until(
        lambda: last(node, "pointReq", "write", "nodeID") == {(node.address,): 2}, "the points are counted", pause_s=0.2
    )
    assert node.rows("SHOW RETENTION POLICIES ON _internal") == [["monitor", "168h0m0s", "24h0m0s", 1, True]]
    assert {name for (name,) in node.rows("SHOW MEASUREMENTS ON _internal")} >= AS_INFLUXDB
    times = [row[0] for row in node.rows("SELECT processorSeconds FROM process", db="_internal", epoch="ms")]
    assert [time_ms % 1000 for time_ms in times] == [0] * len(times)
    node.query("DROP DATABASE _internal")
    wait_until(
        lambda: last(node, "pointReq", "write", "nodeID") == {(node.address,): 2}, "the database is back", pause_s=0.2
    )


@pytest.mark.slow
def test_statistics_are_stored_while_one_node_is_down(cluster: InProcessCluster) -> None:
    nodes = cluster.grow(3, monitored=True, settings=EVERY_SECOND)
    one, two, three = nodes
    addresses = {(node.address,) for node in nodes}
    for node in nodes:
        wait_until(
            lambda node=node: last(node, "metadataIndex", "cluster", "nodeID").keys() == addresses,
            "every node stores",
            pause_s=0.2,
        )
    # A node that became an owner only after its restart would have nothing to repair.
    wait_until(
        lambda: len(one.rows("SHOW SHARDS")[0][-1].split(",")) == 3,
        "every node has a replica of the statistics",
        60,
        pause_s=0.2,
    )
    three.kill()
    wait_until(
        lambda: last(one, "up", "peer", "nodeID", "peer")[one.address, three.address] == 0,
        "one sees it down",
        pause_s=0.2,
    )
    wait_until(
        lambda: last(two, "up", "peer", "nodeID", "peer")[two.address, three.address] == 0,
        "two sees it down",
        pause_s=0.2,
    )
    three.start()
    wait_until(
        lambda: last(three, "rows", "antiEntropy", "nodeID").get((three.address,)),
        "repair has copied statistics",
        pause_s=0.2,
    )
    assert set(last(one, "kept", "handoff", "nodeID").values()) == {0}, "statistics create no hints"
    wait_until(
        lambda: last(three, "up", "peer", "nodeID", "peer")[one.address, three.address] == 1, "it is back", pause_s=0.2
    )
    wait_until(lambda: one.status()["status"] == "pass", "the cluster is healthy", pause_s=0.2)


def test_meta_only_node_stores_statistics_and_logs_outage_once(cluster: InProcessCluster) -> None:
    first = cluster.add(monitored=True, settings=EVERY_SECOND).start()
    second = cluster.add(monitored=True, settings=EVERY_SECOND | META_ONLY, join=[first.meta_address]).start()
    wait_until(
        lambda: (second.address,) in last(first, "isLeader", "cluster", "nodeID"), "both nodes store", pause_s=0.2
    )
    first.kill()

    def events() -> list[str]:
        return [line for line in second.log.splitlines() if '"logger": "monitor"' in line]

    wait_until(events, "the node logs that it cannot store statistics", pause_s=0.2)
    first.start()
    wait_until(lambda: len(events()) > 1, "the node logs the recovery", pause_s=0.2)
    assert ["not stored" in line for line in events()] == [True, False]


def test_every_shard_can_have_its_own_rows(cluster: InProcessCluster) -> None:
    node = cluster.add(monitored=True, settings={"monitor": [*EVERY_SECOND["monitor"], "store-shards = 0"]}).start()
    node.query("CREATE DATABASE d WITH SHARD DURATION 1d")
    assert node.write("\n".join(f"m v=1 {day * 24}" for day in range(40)), db="d", precision="h").status == 204
    cluster.advance(5)
    ids = [one for name, one in last(node, "diskBytes", "shard", "database", "id") if name == "d"]
    assert len(ids) == 40 and "older" not in ids


def test_measurements_of_cold_shards_are_counted(cluster: InProcessCluster) -> None:
    node = cluster.add().start()
    node.query("CREATE DATABASE d WITH SHARD DURATION 1d")
    lines = (f"m{day},pod={pod} v=1 {day * 24}" for day in range(4) for pod in range(1100))
    assert node.write("\n".join(lines), db="d", precision="h").status == 204
    assert node.stop() == 0
    node.start()
    wait_until(lambda: node.metric("dsdb_database_measurements", database="d") == 4, "all are counted", pause_s=0.2)
    node.rows("DROP MEASUREMENT m0", db="d")
    wait_until(lambda: node.metric("dsdb_database_measurements", database="d") == 3, "the drop counts", pause_s=0.2)


@pytest.mark.slow
def test_sums_over_shards_stay_exact_when_older_shards_share_a_row(cluster: InProcessCluster) -> None:
    node = cluster.add(monitored=True, settings=EVERY_SECOND).start()
    node.query("CREATE DATABASE d WITH SHARD DURATION 1d")

    def by_shard(field: str, measurement: str) -> dict[str, int]:
        return {
            one: value for (name, one), value in last(node, field, measurement, "database", "id").items() if name == "d"
        }

    def add_shards(days: range) -> None:
        assert node.write("\n".join(f"m v=1 {day * 24}" for day in days), db="d", precision="h").status == 204
        node.call(lambda services: services.storage.require().flush())
        size_bytes = node.metric("dsdb_database_bytes", database="d")
        wait_until(lambda: sum(by_shard("diskBytes", "shard").values()) == size_bytes, "sizes add up", pause_s=0.2)
        assert sum(by_shard("numFiles", "tsm1_filestore").values()) == days.stop

    add_shards(range(3))
    add_shards(range(3, 40))
    assert sum(by_shard("writePointsOk", "shard").values()) == 40
    node.kill()
    node.start()
    add_shards(range(40, 42))
    assert by_shard("numFiles", "tsm1_filestore")["older"] == 10
    rows = request("GET", node.url("/debug/vars")).json
    assert sum(name.startswith("shard:") and row["tags"]["database"] == "d" for name, row in rows.items()) == 42

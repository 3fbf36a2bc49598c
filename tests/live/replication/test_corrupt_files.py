"""If a query hits a corrupt file, another replica serves the query and repair restores the rows."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

import pyarrow.parquet as pq
import pytest

from tests.live.daemons import Cluster, wait_until
from tests.live.digests import are_equal

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.slow
COUNT = 500
SETTLED_S = 5.0
SETTINGS = {
    "data": ['cache-snapshot-write-cold-duration = "1s"', "read-cache-size = 1"],
    # Only the corruption may trigger a repair.
    "anti-entropy": ['check-interval = "1h"'],
}


def damage(path: Path) -> None:
    """Change a byte in the values of the column v."""
    about = pq.read_metadata(path).row_group(0)
    (chunk,) = (one for at in range(about.num_columns) if (one := about.column(at)).path_in_schema == "v")
    with path.open("r+b") as file:
        file.seek(chunk.data_page_offset + chunk.total_compressed_size // 2)
        (byte,) = file.read(1)
        file.seek(-1, 1)
        file.write(bytes([byte ^ 0xFF]))


def test_query_fails_over_from_corrupt_replica(tmp_path: Path) -> None:
    made = Cluster(tmp_path)
    try:
        nodes = made.grow(2, settings=SETTINGS)
        nodes[0].query("CREATE DATABASE d WITH REPLICATION 2")
        lines = "\n".join(f"m,host=h{number % 5} v={number / 3} {number}" for number in range(COUNT))
        assert nodes[0].write(lines, db="d", consistency="all").status == 204
        written_s = time.monotonic()
        home = nodes[0].root / "data" / "d"
        wait_until(lambda: any(home.rglob("*.parquet")), "the points are in a file", 60, 0.1)
        wait_until(lambda: are_equal(nodes, "d"), "both have the points", 60, 0.1)
        # Very recent rows are excluded from comparisons, because some may still be in flight.
        wait_until(lambda: time.monotonic() - written_s > SETTLED_S, "the points are compared", 60, 0.1)
        (path,) = home.rglob("*.parquet")
        damage(path)
        # Both the query that detects the corruption and all later queries must return every row.
        for _ in range(20):
            values = nodes[0].rows("SELECT v FROM m", db="d")
            assert len(values) == COUNT
        assert (path.parent / "corrupt" / path.name).exists()
        wait_until(lambda: are_equal(nodes, "d"), "repair has brought the rows back", 60, 0.1)
        wait_until(lambda: nodes[0].get("/health").json["status"] == "pass", "the warning has cleared", 60, 0.1)
        assert str(path.parent / "corrupt" / path.name) in str(nodes[0].get("/health").json["notices"])

        # Without another owner the rows remain missing, so the warning lasts until the file is removed.
        nodes[0].query("CREATE DATABASE single WITH REPLICATION 1")
        assert nodes[0].write(lines, db="single").status == 204
        path = wait_until(lambda: next(tmp_path.glob("*/data/single/**/*.parquet"), None), "a file", 60, 0.1)
        owner = next(node for node in nodes if path.is_relative_to(node.root))
        assert owner.stop() == 0
        path.write_bytes(b"corrupt")
        owner.start().query("SELECT v FROM m", db="single")
        wait_until(lambda: "/single/" in str(owner.get("/health").json["checks"]), "the warning", 60, 0.1)
        (path.parent / "corrupt" / path.name).unlink()
        assert "/single/" not in str(owner.get("/health").json)
    finally:
        made.close()


def test_sql_restarts_if_a_later_shard_is_corrupt(cluster: Cluster) -> None:
    """The worker has already received rows of the first shard, and must not count them twice."""
    node, _ = cluster.grow(2, settings=SETTINGS)
    node.rows("CREATE DATABASE d WITH REPLICATION 2")
    home, rows = node.root / "data" / "d", 300_000
    assert node.write("\n".join(f"m v=1 {at}" for at in range(rows)), db="d", consistency="all").status == 204
    (first,) = wait_until(lambda: {path.parent for path in home.rglob("*.parquet")}, "the first flush", 60)
    assert node.write(f"m v=1 {10**18}", db="d", consistency="all").status == 204
    (path,) = wait_until(lambda: [one for one in home.rglob("*.parquet") if one.parent != first], "the flush", 60)
    with path.open("r+b") as file:
        file.write(bytes(path.stat().st_size))
    response = node.get("/sql", q="SELECT sum(abs(v)), median(v) FROM m", db="d", timeout_s=60)
    assert response.json.get("rows") == [[rows + 1, 1]], response

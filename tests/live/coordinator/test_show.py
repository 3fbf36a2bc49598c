"""SHOW merges the listings of local and remote shards, also while nodes run different versions."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.live.released import RELEASES, released_environ

if TYPE_CHECKING:
    from tests.live.daemons import Cluster

pytestmark = pytest.mark.slow

WEEK_NS = 7 * 24 * 3600 * 10**9


@pytest.mark.parametrize("version", RELEASES)
def test_every_node_lists_the_series_of_all_nodes(cluster: Cluster, version: str) -> None:
    (old,) = cluster.grow(1, environ=released_environ(version))
    new = cluster.add(join=[old.meta_address]).start()
    cluster.wait_servers(2)
    old.rows("CREATE DATABASE d WITH REPLICATION 1")
    old.rows("CREATE RETENTION POLICY other ON d DURATION INF REPLICATION 1")
    numbers: list[int] = []
    # Cover a short list, a list that released versions would compress, and an Arrow stream.
    for count, policy in ((20, ""), (2_000, "other"), (10_000, "")):
        added = range(len(numbers), len(numbers) + count)
        numbers += added
        lines = "\n".join(f"m{count},id={one},odd={one % 2} v=1 {one % 2 * WEEK_NS}" for one in added)
        assert old.write(lines, db="d", rp=policy).status == 204
        for daemon in (old, new):
            values = "SHOW TAG VALUES WITH KEY = id"
            assert sorted(int(value) for _, value in daemon.rows(values, db="d")) == numbers
            for condition in ("odd = '1'", "time >= 1w"):
                rows = daemon.rows(f"{values} WHERE {condition}", db="d")
                assert sorted(int(value) for _, value in rows) == numbers[1::2]
            keys = sorted([f"m{count},id={one},odd={one % 2}"] for one in added)
            assert daemon.rows(f"SHOW SERIES FROM m{count} LIMIT 5 OFFSET 2", db="d") == keys[2:7]
            assert daemon.rows("SHOW SERIES CARDINALITY", db="d") == [[len(numbers)]]
            assert daemon.rows(f"SHOW MEASUREMENTS WHERE id = '{added[-1]}'", db="d") == [[f"m{count}"]]
            assert daemon.rows("SHOW FIELD KEYS FROM m20", db="d") == [["v", "float"]]

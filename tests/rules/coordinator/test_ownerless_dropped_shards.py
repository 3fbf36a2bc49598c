"""DROP FIELD keeps each series in its shard, also in a dropped shard group that has lost one of its shards."""

from __future__ import annotations

import pytest

HOSTS = [f"h{number:02}" for number in range(12)]


@pytest.mark.slow
def test_drop_field_does_not_hide_series_from_pruned_reads(cluster):
    node = cluster.add().start()
    lost = cluster.add(join=[node.meta_address], settings={"meta": ["enabled = false"]}).start()
    node.rows("CREATE DATABASE d")
    node.rows("CREATE RETENTION POLICY p ON d DURATION INF REPLICATION 1 PARTITION BY host SHARDS 4")
    assert node.write("\n".join(f"m,host={host} v=1,w=2 0" for host in HOSTS), db="d", rp="p").status == 204
    node.rows("DROP RETENTION POLICY p ON d")
    lost.kill()
    (lost_id,) = (row[0] for row in node.servers()["data_nodes"] if row[2] == lost.address)
    node.rows(f"DROP DATA SERVER {lost_id} FORCE")
    node.rows("ALTER MEASUREMENT m DROP FIELD w", db="d")
    node.rows("UNDROP RETENTION POLICY p ON d")

    kept = sorted(node.rows("SELECT * FROM p.m", db="d"))
    assert 0 < len(kept) < len(HOSTS)
    assert [
        row for host in HOSTS for row in node.rows(f"SELECT host, v FROM p.m WHERE host = '{host}'", db="d")
    ] == kept

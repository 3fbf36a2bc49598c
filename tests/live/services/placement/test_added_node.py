"""Adding a node to real daemons distributes the live writes and keeps each host's week on one node."""

import subprocess
import sys
import time
from collections import Counter

import pytest

from tests.helpers.databases import data_id
from tests.live.daemons import Cluster, wait_until

pytestmark = pytest.mark.slow


def test_added_node_shares_the_newest_group_and_splits_no_history(cluster: Cluster) -> None:
    first = cluster.grow(5)[0]
    create = "CREATE DATABASE d WITH REPLICATION 2 SHARD DURATION 1d PARTITION BY host"
    wait_until(lambda: "error" not in str(first.query(create)), "the cluster supports partitioning", pause_s=0.2)
    now_s = int(time.time())
    for day in range(-5, 2):
        lines = "\n".join(f"m,host=h{host} v=1 {now_s + day * 86_400}" for host in range(1000))
        assert first.write(lines, db="d", precision="s", consistency="all").status == 204
    new = cluster.add(join=[first.meta_address]).start()
    cluster.wait_servers(6)
    for command in (("add", data_id(new)), ("rebalance",)):
        subprocess.run(
            [sys.executable, "-m", "dsdb_cli.main", "-host", first.address, "node", *command], check=True, timeout=120
        )
        owners = [set(row[7].split(",")) for row in sorted(first.rows("SHOW SHARDS")) if row[1] == "d"]
        assert sorted(Counter(node for shard in owners[-5:] for node in shard).values()) == [1, 1, 2, 2, 2, 2]
        assert all(set.intersection(*owners[position::5]) for position in range(5)), owners
    assert new.rows("SELECT count(v) FROM m", db="d")[0][1] == 7000

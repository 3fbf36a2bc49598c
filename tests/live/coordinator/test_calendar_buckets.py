"""Calendar buckets during a rolling upgrade."""

from __future__ import annotations

import pytest

from tests.live.daemons import Cluster, Daemon, wait_until
from tests.live.released import released_environ

pytestmark = pytest.mark.slow

# Asuncion skipped midnight on 2017-10-01 and 2023-10-01, and Amman on 2016-04-01.


def error_of(node: Daemon, text: str) -> str:
    document = node.query(text, db="d")
    return document.get("error") or document["results"][0].get("error", "")


def test_months_are_rejected_until_every_node_is_upgraded(cluster: Cluster) -> None:
    first, second = cluster.grow(2, environ=released_environ("0.2.0"))
    first.rows("CREATE DATABASE d WITH REPLICATION 1")
    assert (
        first.write("\n".join(f"m,h={host} v=1 1709164800" for host in range(8)), db="d", precision="s").status == 204
    )

    def upgrade(node: Daemon) -> None:
        node.stop()
        node.environ = {}
        node.start()

    upgrade(first)
    text = "SELECT count(v) FROM m GROUP BY time(1mo) fill(none)"
    into = text.replace("FROM", "INTO n FROM")
    create = f"CREATE CONTINUOUS QUERY q ON d BEGIN {into} END"
    for statement in (text, into, create, f"SELECT * FROM ({text})", f"EXPLAIN ANALYZE {text}"):
        assert "every node" in error_of(first, statement)
    assert first.rows(text.replace("1mo", "1d"), db="d") == [["2024-02-29T00:00:00Z", 8]]
    upgrade(second)
    wait_until(lambda: not error_of(first, text), "the upgrade is complete")
    assert first.rows(text, db="d") == [["2024-02-01T00:00:00Z", 8]]

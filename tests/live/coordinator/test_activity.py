"""Cluster activity includes queries that are still computing, which needs real threads."""

from __future__ import annotations

import socket
import threading
import time
from typing import TYPE_CHECKING, Any
from urllib.parse import urlencode

import pytest

from tests.live.coordinator.test_running_queries import SLOW
from tests.live.daemons import wait_until
from tests.rules.coordinator.test_activity import nodes

if TYPE_CHECKING:
    from tests.live.daemons import Cluster

pytestmark = pytest.mark.slow


def test_any_node_reports_queries_of_peers_and_down_nodes(cluster: Cluster) -> None:
    first, second, third = cluster.grow(3)
    first.query("CREATE DATABASE d WITH DURATION INF REPLICATION 3 SHARD DURATION 300h NAME p")
    lines = "\n".join(f"m v={hour * hour % 37} {hour * 3600 * 10**9}" for hour in range(900))
    assert first.write(lines, db="d", consistency="all").status == 204
    asking = threading.Thread(target=lambda: first.query(f"{SLOW}; SET PASSWORD FOR u = 'hidden'", db="d"))
    asking.start()
    third.kill()

    def oldest() -> Any:
        found = nodes(second)[first.address]["activity"]  # None if the request times out on a busy host
        return found and found["oldest_queries"]

    (query,) = wait_until(oldest, "the query is listed", pause_s=0.1)
    assert query["text"].startswith("SELECT holt_winters(")
    assert query["text"].endswith("SET PASSWORD FOR u = [REDACTED]")
    assert (query["database"], query["address"], query["user"], query["killed"]) == ("d", "127.0.0.1", "", False)
    down = nodes(second)[third.address]
    assert (down["state"], down["activity"]) == ("down", None)

    def takes_long() -> bool:
        found = oldest()
        return bool(found) and found[0]["duration_s"] > 0.1

    wait_until(takes_long, "the query is slow", pause_s=0.1)
    second.query(f'KILL QUERY {query["qid"]} ON "{first.address}"')
    asking.join(30)
    assert not oldest()
    with socket.create_connection((first.host, first.http_port)) as client:
        path = "/query?" + urlencode({"db": "d", "q": SLOW})
        client.sendall(f"GET {path} HTTP/1.1\r\nHost: x\r\n\r\n".encode())
        wait_until(takes_long, "the next query is slow", pause_s=0.1)

    def slow() -> Any:
        found = nodes(second)[first.address]["activity"]
        return found and {one["ended"]: one for one in found["slow_queries"] if "holt_winters" in one["text"]}

    wait_until(lambda: (slow() or {}).keys() == {"killed", "broken off"}, "both are remembered", pause_s=0.1)
    killed = slow()["killed"]
    assert killed["text"] == query["text"]
    assert (killed["database"], killed["address"], killed["user"]) == ("d", "127.0.0.1", "")
    assert killed["duration_s"] > 0.1
    assert 0 < time.time_ns() - killed["started_ns"] < 600 * 10**9
    assert "activity" not in second.status()["nodes"][0]

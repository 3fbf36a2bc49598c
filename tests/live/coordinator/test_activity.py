"""Live cluster activity, as shown by ``dsdb top`` and the statistics."""

from __future__ import annotations

import gzip
import socket
import threading
import time
from typing import TYPE_CHECKING, Any
from urllib.parse import urlencode

import pytest

from tests.live.coordinator.test_running_queries import SLOW
from tests.live.daemons import free_port, request, wait_until

if TYPE_CHECKING:
    from tests.live.daemons import Cluster, Daemon

pytestmark = pytest.mark.slow


def nodes(daemon: Daemon, **parameters: str) -> dict[str, dict[str, Any]]:
    """Return the status and activity of each node, keyed by address."""
    document = daemon.get("/cluster/status", activity="1", **parameters).json
    return {node["tcp_addr"]: node for node in document["nodes"]}


def names(rates: list[dict[str, Any]]) -> set[tuple[str, str]]:
    return {(rate["database"], rate["name"]) for rate in rates if rate["points"] > 0}


def test_activity_covers_all_write_paths(cluster: Cluster) -> None:
    port = free_port()
    listener = [f'bind-address = "127.0.0.1:{port}"', "enabled = true", 'database = "d"', 'batch-timeout = "10ms"']
    daemon = cluster.add(settings={"udp": listener}).start()
    daemon.query("CREATE DATABASE d")
    assert daemon.write("new v=1 1", db="d").status == 204  # creates the shard
    assert daemon.write("small v=1 1", db="d").status == 204
    assert daemon.write("\n".join(f"bulk,n={n} v=1 1" for n in range(1000)), db="d").status == 204
    assert request("POST", daemon.url("/api/v2/write", bucket="d"), b"two v=1 1").status == 204
    assert daemon.write("refused v=1 1", db="nosuch").status == 404
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
        sender.sendto(b"datagram v=1 1", ("127.0.0.1", port))
    expected = {("d", name) for name in ("new", "small", "bulk", "two", "datagram")}

    def activity() -> Any:
        return nodes(daemon)[daemon.address]["activity"]

    wait_until(lambda: expected <= names(activity()["measurements"]), "all measurements are named", pause_s=0.2)
    seen = activity()
    assert seen["measurements"][0]["name"] == "bulk"
    assert names(seen["senders"]) == {("", "127.0.0.1"), ("", f"udp 127.0.0.1:{port}")}
    assert seen["points"] > 0 < seen["writes"]
    assert 0 < seen["memory_bytes"] < seen["memory_total_bytes"]
    assert 0 < seen["disk_free_bytes"] < seen["disk_total_bytes"]
    tables = daemon.query("SHOW STATS")["results"][0]["series"]
    assert {"database": "d", "measurement": "bulk"} in [one.get("tags") for one in tables]


def test_writers_are_listed_by_user_if_authentication_is_enabled(cluster: Cluster) -> None:
    daemon = cluster.add(settings={"http": ["auth-enabled = true"]}).start()
    daemon.query("CREATE USER root WITH PASSWORD 'r' WITH ALL PRIVILEGES")
    root = {"u": "root", "p": "r"}
    daemon.query("CREATE DATABASE d; CREATE USER agent WITH PASSWORD 'a'; GRANT WRITE ON d TO agent", **root)
    for number in range(3):
        assert daemon.write(f"m v=1 {number}", db="d", u="agent", p="a").status == 204
    packed = request(
        "POST", daemon.url("/write", db="d", **root), gzip.compress(b"m v=1 9"), {"Content-Encoding": "gzip"}
    )
    assert packed.status == 204

    def writers() -> set[tuple[str, str]]:
        return names(nodes(daemon, **root)[daemon.address]["activity"]["senders"])

    wait_until(lambda: writers() == {("", "agent"), ("", "root")}, "both users are named", pause_s=0.2)
    assert daemon.get("/cluster/status", activity="1", u="agent", p="a").status == 403
    assert daemon.get("/cluster/status", activity="1").status == 401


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

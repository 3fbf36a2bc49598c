"""Live cluster activity, as shown by ``dsdb top`` and the statistics."""

from __future__ import annotations

import gzip
import socket
from typing import Any

import pytest

from tests.inprocess.cluster import InProcessCluster, Node
from tests.live.daemons import free_port, request, wait_until


def nodes(daemon: Node, **parameters: str) -> dict[str, dict[str, Any]]:
    """Return the status and activity of each node, keyed by address."""
    document = daemon.get("/cluster/status", activity="1", **parameters).json
    return {node["tcp_addr"]: node for node in document["nodes"]}


def names(rates: list[dict[str, Any]]) -> set[tuple[str, str]]:
    return {(rate["database"], rate["name"]) for rate in rates if rate["points"] > 0}


@pytest.mark.slow
def test_activity_covers_all_write_paths(cluster: InProcessCluster) -> None:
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


def test_writers_are_listed_by_user_if_authentication_is_enabled(cluster: InProcessCluster) -> None:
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

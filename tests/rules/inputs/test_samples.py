"""Agent samples on every path between nodes: replication, hinted handoff, and to a node on the first release."""

from __future__ import annotations

import socket
from typing import TYPE_CHECKING

import pyarrow as pa
import pytest

from tests.inputs.prometheus.requests import request_1, series
from tests.live.daemons import free_port, request, wait_until
from tests.live.digests import are_equal

if TYPE_CHECKING:
    from tests.live.daemons import Cluster, Daemon

HOUR_S = 3600
NAMES = 10
"""The number of measurements per sender."""
QUICK = {"hinted-handoff": ['retry-interval = "100ms"', 'retry-max-interval = "500ms"']}


def settings(port: int) -> dict[str, list[str]]:
    lines = ["enabled = true", f'bind-address = "127.0.0.1:{port}"', 'database = "d"', 'batch-timeout = "10ms"']
    return {**QUICK, "graphite": lines}


def send(node: Daemon, port: int, hours: range) -> None:
    """Send two samples per hour for each measurement of three senders; the second sample's shard already exists."""
    for hour in hours:
        for minute in range(2):
            send_sample(node, port, hour * HOUR_S + minute * 60, hour + minute / 2)


def send_sample(node: Daemon, port: int, time_s: int, value: float) -> None:
    names = range(NAMES)
    lines = "\n".join(f"line{number} value={value} {time_s * 10**9}" for number in names)
    assert node.write(lines, db="d").status == 204
    prometheus = (series({"__name__": f"prom{number}", "job": "a"}, (time_s * 1000, value)) for number in names)
    headers = {"Content-Encoding": "snappy", "Content-Type": "application/x-protobuf"}
    body = pa.compress(request_1(*prometheus), codec="snappy", asbytes=True)
    answer = request("POST", node.url("/api/v1/prom/write?db=d"), body, headers)
    assert answer.status == 204, answer.body
    with socket.create_connection(("127.0.0.1", port), 20) as agent:
        agent.sendall("".join(f"carbon{number} {value} {time_s}\n" for number in names).encode())
    last = f"carbon{NAMES - 1}"
    wait_until(lambda: stored(node).get(last, [None])[-1] == value, "Graphite's lines are stored", 60, 0.1)


def stored(node: Daemon, database: str = "d") -> dict[str, list[float]]:
    """Return the values of each measurement, or an empty dict if the node cannot serve the query."""
    answer = node.get("/query", db=database, q="SELECT value FROM /.*/")
    if answer.status != 200:
        return {}
    found = answer.json["results"][0].get("series", [])
    return {one["name"]: [value for _, value in one["values"]] for one in found}


def wait_stored(nodes: list[Daemon], hours: range) -> None:
    values = [hour + half for hour in hours for half in (0, 0.5)]
    wanted = {f"{sender}{number}": values for sender in ("carbon", "line", "prom") for number in range(NAMES)}
    for node in nodes:
        wait_until(lambda node=node: stored(node) == wanted, f"{node.root.name} returns every sample", 60, 0.2)


@pytest.mark.parametrize("handoff", [True, False])
@pytest.mark.slow
def test_owner_receives_samples_missed_while_down(cluster: Cluster, handoff: bool) -> None:
    port = free_port()
    repaired = {} if handoff else {"hinted-handoff": ["enabled = false"], "anti-entropy": ['check-interval = "500ms"']}
    first = cluster.add(settings=settings(port) | repaired).start()
    rest = [cluster.add(join=[first.meta_address], settings=QUICK | repaired).start() for _ in range(2)]
    nodes = [first, *rest]
    cluster.wait_servers(3)
    first.query("CREATE DATABASE d WITH REPLICATION 3 SHARD DURATION 1h")
    send(first, port, range(2))
    wait_stored(nodes, range(2))
    rest[1].kill()
    send(first, port, range(2, 4))
    wait_stored(nodes[:2], range(4))
    rest[1].start()
    wait_stored(nodes, range(4))
    wait_until(lambda: are_equal(nodes, "d"), "all replicas are equal", 60, 0.3)
    for node in nodes[:2]:
        node.kill()
    wait_stored(nodes[2:], range(4))

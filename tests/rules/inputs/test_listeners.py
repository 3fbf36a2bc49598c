"""Behaviour common to all agent listeners, tested with line protocol over UDP."""

from __future__ import annotations

import json
import socket
from typing import TYPE_CHECKING

import pytest

from tests.live.daemons import free_port, wait_until

if TYPE_CHECKING:
    from tests.live.daemons import Cluster, Daemon


DATABASE = "agents"


def settings(port: int, **more: str) -> dict[str, list[str]]:
    lines = {"enabled": "true", "bind-address": f'"127.0.0.1:{port}"', "database": f'"{DATABASE}"'} | more
    return {"udp": [f"{name} = {value}" for name, value in lines.items()]}


def send(port: int, *datagrams: bytes) -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        for datagram in datagrams:
            sock.sendto(datagram, ("127.0.0.1", port))


def stored(daemon: Daemon) -> list[list[object]]:
    answer = daemon.get("/query", db=DATABASE, epoch="ns", q="SELECT v FROM m")
    if answer.status == 503:  # without a majority
        return []
    return [row for series in answer.json["results"][0].get("series", []) for row in series["values"]]


def test_valid_lines_are_stored_and_invalid_lines_logged(cluster: Cluster) -> None:
    port = free_port()
    daemon = cluster.add(settings=settings(port, **{"batch-timeout": '"10ms"'})).start()
    send(port, b"m v=1 1\nnonsense\nm v=2 2", b"m v=3 3\n")
    wait_until(lambda: len(stored(daemon)) == 3, "all good lines are stored")
    assert stored(daemon) == [[1, 1], [2, 2], [3, 3]]
    (refused,) = [json.loads(line) for line in daemon.log.splitlines() if "received points refused" in line]
    assert (refused["count"], "nonsense" in refused["example"]) == (1, True)


def test_shutdown_flushes_pending_points(cluster: Cluster) -> None:
    port = free_port()
    daemon = cluster.add(settings=settings(port, **{"batch-timeout": '"1h"'})).start()
    send(port, b"m v=1 1")
    assert daemon.stop() == 0
    daemon.start()
    assert stored(daemon) == [[1, 1]]


def test_port_in_use_prevents_startup(cluster: Cluster) -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as other:
        other.bind(("127.0.0.1", 0))
        port = other.getsockname()[1]
        daemon = cluster.add(settings=settings(port)).start(wait=False)
        assert daemon.wait_exit() == 14
    assert f"[[udp]] cannot listen on 127.0.0.1:{port}: the port is in use" in daemon.log


@pytest.mark.slow
def test_points_are_buffered_while_cluster_is_unavailable(cluster: Cluster) -> None:
    port = free_port()
    first = cluster.add(settings=settings(port, **{"batch-timeout": '"10ms"'})).start()
    others = [cluster.add(join=[first.meta_address]).start() for _ in range(2)]
    cluster.wait_servers(3)
    for other in others:
        other.kill()
    send(port, b"m v=1 1")
    wait_until(lambda: "received points cannot be stored yet" in first.log, "the database cannot be made")
    others[0].start(wait=False)
    wait_until(lambda: stored(first) == [[1, 1]], "the points are stored after all", 60)

"""The Graphite protocol over TCP and UDP, and line protocol over UDP, as agents send them."""

from __future__ import annotations

import socket
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from tests.live.daemons import free_port, wait_until

if TYPE_CHECKING:
    from tests.live.daemons import Cluster, Daemon

_SAMPLE = (Path(__file__).parents[2] / "inputs" / "graphite" / "data" / "collectd.txt").read_bytes()
_STORED = {line.split()[0].decode(): float(line.split()[1]) for line in _SAMPLE.splitlines() if b" nan " not in line}
"""The expected values. The sample has each name once, and the first value of a counter is NaN."""


def start(cluster: Cluster, section: str, port: int, **more: str) -> Daemon:
    lines = {"enabled": "true", "bind-address": f'"127.0.0.1:{port}"', "batch-timeout": '"10ms"'} | more
    return cluster.add(settings={section: [f"{name} = {value}" for name, value in lines.items()]}).start()


def stored(daemon: Daemon, database: str = "graphite", what: str = "value") -> dict[str, float]:
    """Return the last value of each measurement."""
    answer = daemon.get("/query", db=database, q=f"SELECT {what} FROM /.*/")
    return {one["name"]: one["values"][-1][1] for one in answer.json["results"][0].get("series", [])}


def test_lines_split_across_packets(cluster: Cluster) -> None:
    port = free_port()
    daemon = start(cluster, "graphite", port)
    with socket.create_connection(("127.0.0.1", port), 20) as agent:
        agent.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for at in range(0, len(_SAMPLE), 100):
            agent.sendall(_SAMPLE[at : at + 100])
        agent.sendall(b"no number x 1\nthe.last.line 7 1797636100")
    wait_until(lambda: stored(daemon) == _STORED | {"the.last.line": 7}, "all good lines are stored")
    wait_until(lambda: "received points refused" in daemon.log, "the bad line is logged")


@pytest.mark.slow
def test_long_lines_are_flushed_before_batch_size_or_timeout(cluster: Cluster) -> None:
    port = free_port()
    daemon = start(cluster, "graphite", port, **{"batch-timeout": '"1h"'})
    line = b"x" * 1_000_000 + b" 1 1797636100\n"
    with socket.create_connection(("127.0.0.1", port), 20) as agent:
        for _ in range(60):
            agent.sendall(line)
        wait_until(lambda: daemon.log.count("received points refused"), "the lines that came first are refused")


def test_datagrams(cluster: Cluster) -> None:
    port = free_port()
    daemon = start(cluster, "graphite", port, protocol='"udp"')
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as agent:
        agent.connect(("127.0.0.1", port))
        agent.send(_SAMPLE)
    wait_until(lambda: stored(daemon) == _STORED, "all lines are stored")


def test_invalid_template_prevents_startup(cluster: Cluster) -> None:
    lines = ["enabled = true", 'templates = ["host.region"]']
    daemon = cluster.add(settings={"graphite": lines}).start(wait=False)
    assert daemon.wait_exit() == 2
    assert '[[graphite]] templates: "host.region" has no measurement or measurement* part' in daemon.log

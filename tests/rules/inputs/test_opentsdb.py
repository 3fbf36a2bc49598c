"""OpenTSDB's telnet protocol and HTTP API on one port, as agents use them."""

from __future__ import annotations

import gzip
import json
import socket
from collections.abc import Iterator
from http.client import HTTPConnection
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from tests.live.daemons import Cluster, free_port, wait_until

if TYPE_CHECKING:
    from tests.live.daemons import Daemon

_CAPTURES = Path(__file__).parents[2] / "inputs" / "opentsdb" / "data"
_NOON_S = 1_797_636_100
_POINT = {"metric": "cpu", "timestamp": _NOON_S, "value": 1, "tags": {"host": "a"}}


def start(cluster: Cluster, port: int, **more: str) -> Daemon:
    lines = {"enabled": "true", "bind-address": f'"127.0.0.1:{port}"', "batch-timeout": '"10ms"'} | more
    return cluster.add(settings={"opentsdb": [f"{name} = {value}" for name, value in lines.items()]}).start()


def stored(daemon: Daemon, measurement: str = "/.*/") -> dict[str, float]:
    """Return the last value of each measurement."""
    answer = daemon.get("/query", db="opentsdb", q=f"SELECT value FROM {measurement}")
    return {one["name"]: one["values"][-1][1] for one in answer.json["results"][0].get("series", [])}


@pytest.fixture
def port() -> int:
    return free_port()


@pytest.fixture
def daemon(cluster: Cluster, port: int) -> Daemon:
    return start(cluster, port)


@pytest.fixture
def http(daemon: Daemon, port: int) -> Iterator[HTTPConnection]:
    """One connection for all requests of a test."""
    connection = HTTPConnection("127.0.0.1", port, timeout=20)
    yield connection
    connection.close()


def put(http: HTTPConnection, body: object, query: str = "", **headers: str) -> tuple[int, str]:
    sent = body if isinstance(body, bytes) else json.dumps(body).encode()
    http.request("POST", f"/api/put{query}", sent, {"Content-Type": "application/json", **headers})
    answer = http.getresponse()
    return answer.status, answer.read().decode()


def test_lines_are_stored_and_only_version_gets_response(daemon: Daemon, port: int) -> None:
    lines = (_CAPTURES / "collectd.txt").read_bytes()
    with socket.create_connection(("127.0.0.1", port), 20) as agent:
        agent.sendall(b"stats\nver")
        agent.sendall(b"sion\r\nput x y z\n")
        assert agent.recv(100) == b"InfluxDB TSDB proxy"
        agent.sendall(lines[:700])
        agent.sendall(lines[700:] + f"put last {_NOON_S} 1".encode())
        agent.shutdown(socket.SHUT_WR)
        assert agent.recv(100) == b""
    names = {line.split()[1].decode() for line in lines.splitlines()} | {"last"}
    wait_until(lambda: stored(daemon).keys() == names, "all lines are stored")
    assert stored(daemon)["interface.lo.if_packets.rx"] == 3230836


def test_netdata(daemon: Daemon, port: int) -> None:
    """Netdata starts with an empty array, and sends the headers and the body in separate packets."""
    body = (_CAPTURES / "netdata.json").read_bytes()
    with socket.create_connection(("127.0.0.1", port), 20) as agent:
        for part in (b"[\n\n]\n", body):
            agent.sendall(b"POST /api/put HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n" % len(part))
            agent.sendall(part)
            assert agent.recv(4096).startswith(b"HTTP/1.1 204 ")
    assert stored(daemon, '"netdata.system.ram.free"') == {"netdata.system.ram.free": 21582.775}


def test_headers_sent_byte_by_byte(daemon: Daemon, port: int) -> None:
    body = json.dumps(_POINT).encode()
    head = f"POST /api/put HTTP/1.1\r\nHost: x\r\nContent-Length: {len(body)}\r\n\r\n".encode()
    with socket.create_connection(("127.0.0.1", port), 20) as agent:
        agent.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for byte in head:
            agent.sendall(bytes([byte]))
        agent.sendall(body)
        assert agent.recv(4096).startswith(b"HTTP/1.1 204 ")
    assert stored(daemon) == {"cpu": 1}


def test_http_bodies_and_responses(daemon: Daemon, http: HTTPConnection) -> None:
    assert put(http, _POINT) == (204, "")
    assert put(
        http, gzip.compress(json.dumps([_POINT | {"value": "7.5"}]).encode()), **{"Content-Encoding": "gzip"}
    ) == (204, "")
    assert stored(daemon) == {"cpu": 7.5}
    http.request("POST", "/api/put", iter([b"[", json.dumps(_POINT).encode(), b"]"]), encode_chunked=True)
    answer = http.getresponse()
    assert (answer.status, answer.read()) == (204, b"")
    for path, method, status in (("/", "GET", 404), ("/api/put", "GET", 405), ("/query", "POST", 404)):
        http.request(method, path)
        answer = http.getresponse()
        assert answer.status == status
        answer.read()


def test_rejected_data_points_are_reported(daemon: Daemon, http: HTTPConnection) -> None:
    bad = _POINT | {"value": "x"}
    reason = '"x" is not a finite number'
    assert put(http, b"put a 1 1")[0] == 400
    assert put(http, bad)[0] == 400
    assert stored(daemon) == {}
    status, text = put(http, [_POINT, bad])
    assert (status, reason in json.loads(text)["error"]) == (400, True)
    assert stored(daemon) == {"cpu": 1}
    status, text = put(http, [_POINT, bad], "?details")
    assert (status, json.loads(text)) == (
        400,
        {"success": 1, "failed": 1, "errors": [{"datapoint": bad, "error": reason}]},
    )
    status, text = put(http, [_POINT], "?summary")
    assert (status, json.loads(text)) == (200, {"success": 1, "failed": 0})


@pytest.mark.slow
def test_body_bomb(cluster: Cluster, port: int) -> None:
    daemon = start(cluster, port)
    http = HTTPConnection("127.0.0.1", port, timeout=20)
    status, _ = put(http, gzip.compress(b" " * 30_000_000), **{"Content-Encoding": "gzip"})
    http.close()
    assert status == 413
    assert stored(daemon) == {}

"""The OpenTSDB listener with a real collectd, and with TLS."""

from __future__ import annotations

import json
import socket
import ssl
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from tests.helpers.certificates import make_certificate
from tests.live.daemons import Cluster, free_port, wait_until
from tests.live.inputs.collectd import needs_collectd, running_collectd
from tests.rules.inputs.test_opentsdb import _POINT, start, stored

if TYPE_CHECKING:
    from tests.live.daemons import Daemon


pytestmark = pytest.mark.slow


@pytest.fixture
def port() -> int:
    return free_port()


@pytest.fixture
def daemon(cluster: Cluster, port: int) -> Daemon:
    return start(cluster, port)


@pytest.mark.debian
@needs_collectd
def test_real_collectd(daemon: Daemon, port: int, tmp_path: Path) -> None:
    with running_collectd(tmp_path, "write_tsdb", f'<Node "dsdb">\nHost "127.0.0.1"\nPort "{port}"\n</Node>'):
        wait_until(lambda: len(stored(daemon)) == 4, "the values are stored")
    assert sorted(stored(daemon)) == [
        *(f"load.load.{term}" for term in ("longterm", "midterm", "shortterm")),
        "uptime.uptime",
    ]
    assert "received points refused" not in daemon.log


def test_tls_client_on_plain_listener_is_logged(daemon: Daemon, port: int) -> None:
    with socket.create_connection(("127.0.0.1", port), 20) as agent, pytest.raises(OSError):
        ssl.create_default_context().wrap_socket(agent, server_hostname="127.0.0.1")
    assert "a client started a TLS handshake, but tls-enabled is false" in daemon.log


def test_tls(cluster: Cluster, port: int, tmp_path: Path) -> None:
    pem = tmp_path / "both.pem"
    make_certificate(pem)
    daemon = start(cluster, port, **{"tls-enabled": "true", "certificate": f'"{pem}"'})
    body = json.dumps(_POINT).encode()

    def answer(sent: bytes) -> bytes:
        context = ssl.create_default_context(cafile=str(pem))
        with (
            socket.create_connection(("127.0.0.1", port), 20) as plain,
            context.wrap_socket(plain, server_hostname="127.0.0.1") as agent,
        ):
            agent.sendall(sent)
            return agent.recv(4096)

    assert answer(b"version\n") == b"InfluxDB TSDB proxy"
    head = b"POST /api/put HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n" % len(body)
    assert answer(head + body).startswith(b"HTTP/1.1 204 ")
    assert stored(daemon) == {"cpu": 1}
    make_certificate(pem)
    wait_until(lambda: "certificate renewed" in daemon.log, "the new certificate is read")
    assert answer(b"version\n") == b"InfluxDB TSDB proxy"

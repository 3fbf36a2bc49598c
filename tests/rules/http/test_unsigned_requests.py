"""Requests without credentials or a signature: what they reach, and what they add to the log."""

from __future__ import annotations

import contextlib
import http.client
import json
import socket
from typing import TYPE_CHECKING

import pytest

from tests.live.daemons import Daemon, free_port, request, wait_until

if TYPE_CHECKING:
    pass

ROOT = {"u": "root", "p": "rootword"}


@pytest.fixture(scope="module")
def daemon(shared_cluster) -> Daemon:
    """A node with authentication, its API on one loopback address, and its node address on all interfaces."""
    port = free_port()
    made = shared_cluster.add(
        http_port=port,
        settings={"http": ["auth-enabled = true", "log-enabled = true"]},
        environ={"DSDB_META_BIND_ADDRESS": f":{port}"},
        arguments=["-hostname", "127.0.0.1"],
    )
    made.start()
    made.query("CREATE USER root WITH PASSWORD 'rootword' WITH ALL PRIVILEGES")
    return made


def send(daemon: Daemon, head: str, host: str = "") -> bytes:
    """Send a raw request and return the first bytes of the response."""
    with socket.create_connection((host or daemon.host, daemon.http_port), timeout=20) as link:
        link.sendall(head.replace("\n", "\r\n").encode())
        return link.recv(65536)


def lines_with(daemon: Daemon, word: str) -> list[str]:
    """Wait until the daemon log contains ``word``, and return the matching lines."""
    return wait_until(lambda: [line for line in daemon.log.splitlines() if word in line], f"{word} is in the log")


def test_api_is_served_only_at_its_address(daemon: Daemon) -> None:
    here = request("POST", daemon.url("/query", q="SHOW DATABASES", **ROOT))
    assert here.status == 200
    for host in ("127.0.0.2", "[::1]") if socket.has_ipv6 else ("127.0.0.2",):
        with contextlib.suppress(ConnectionRefusedError):  # the host may not have IPv6
            there = f"http://{host}:{daemon.http_port}"
            assert request("POST", f"{there}/query?q=SHOW+DATABASES").status == 503
            assert request("GET", f"{there}/cluster/hello").json["code"] == "secret_refused"


def test_invalid_signature_header_does_not_authenticate_node(daemon: Daemon) -> None:
    def failed() -> int:
        table = daemon.query("SHOW STATS FOR 'httpd'", **ROOT)["results"][0]["series"][0]
        return dict(zip(table["columns"], table["values"][0], strict=True))["authFail"]

    before = failed()
    headers = {"X-DSDB-Signature": "x", "X-DSDB-Body-Digest": "x", "X-Request-Id": "guess"}
    assert request("GET", daemon.url("/query", q="SHOW DATABASES", u="root", p="guess"), headers=headers).status == 401
    assert len(lines_with(daemon, "guess")) == 1
    assert failed() == before + 1


@pytest.mark.parametrize("more", ["", "X-DSDB-Signature: x\n", "X-DSDB-Signature: x\nX-DSDB-Body-Digest: x\n"])
def test_large_unsigned_body_is_rejected_before_it_is_read(daemon: Daemon, more: str) -> None:
    answer = send(daemon, f"POST /internal/read HTTP/1.1\nHost: x\n{more}Content-Length: 200000000\n\n")
    assert answer.startswith((b"HTTP/1.1 403 ", b"HTTP/1.1 503 "))


def test_malformed_header_is_logged_without_its_value(daemon: Daemon) -> None:
    answer = send(daemon, "GET /query HTTP/1.1\nHost: x\nAuthorization: Token root:hunter2\r\n\n")
    assert b" 400 Bad Request" in answer.partition(b"\r\n")[0]
    assert b"hunter2" not in answer
    (line,) = lines_with(daemon, "broken request")
    assert "Authorization" in line
    assert "hunter2" not in daemon.log


def test_client_supplied_log_fields_are_truncated(daemon: Daemon) -> None:
    long = "long" * 1500
    headers = dict.fromkeys(("User-Agent", "Referer", "X-Request-Id"), long)
    with contextlib.closing(http.client.HTTPConnection(daemon.address, timeout=20)) as link:
        for path in ("/ping", "/nowhere", "/query", "/write"):
            link.request("GET", f"{path}?{long}&%70=hunter2&p=hunter2", headers=headers)
            link.getresponse().read()
    lines = lines_with(daemon, "longlong")
    assert max(map(len, lines)) < 1500
    assert "hunter2" not in daemon.log


def test_the_log_has_the_listening_addresses(daemon: Daemon) -> None:
    found = [json.loads(line) for line in lines_with(daemon, '"listening"')]
    served = {line["address"]: line["services"] for line in found}
    assert served[daemon.address] == "node,public"
    assert served[f"0.0.0.0:{daemon.http_port}"] == "node"

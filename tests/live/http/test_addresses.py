"""The API's additional addresses (alias and admin), and TLS on each of them."""

from __future__ import annotations

import json
import signal
import socket
import ssl
import urllib.request
from typing import TYPE_CHECKING

import pytest

from tests.helpers.certificates import make_certificate
from tests.live.daemons import Daemon, free_port, request, wait_until

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = pytest.mark.slow


@pytest.fixture
def daemon(tmp_path: Path) -> Iterator[Daemon]:
    made = Daemon(tmp_path / "node")
    yield made
    made.kill()


def accepts(host: str, port: int) -> bool:
    with socket.socket() as sock:
        sock.settimeout(2)
        return sock.connect_ex((host, port)) == 0


def test_alias_without_host_binds_to_api_host(daemon: Daemon) -> None:
    port = free_port()
    # The empty alias in the file disables it; the environment variable takes precedence and enables it.
    daemon.environ = {"DSDB_HTTP_ALIAS_BIND_ADDRESS": f":{port}"}
    daemon.start()
    assert request("GET", f"http://127.0.0.1:{port}/ping").status == 204
    assert not accepts("127.0.0.2", port)
    posts = [("POST", path) for path in ("/query?q=SHOW+DATABASES", "/write?db=d", "/api/v3/write_lp?db=d")]
    reads = [
        ("GET", path) for path in ("/health", "/metrics", "/debug/vars", "/api/v2/buckets", "/api/v2/buckets/a%2Fb")
    ]
    for method, path in posts + reads:
        answer = request(method, f"http://{daemon.meta_address}{path}", b"m v=1" if method == "POST" else None)
        assert (answer.status, daemon.address in answer.json["error"]) == (503, True), "the port that is for nodes"


def admin(port: int, **settings: str) -> dict[str, str]:
    """Return environment variables that enable the admin address, which test daemons disable by default."""
    return {
        "DSDB_ADMIN_ENABLED": "true",
        "DSDB_ADMIN_BIND_ADDRESS": f":{port}",
        **{f"DSDB_{name.upper()}": value for name, value in settings.items()},
    }


def test_the_admin_address_serves_the_api(daemon: Daemon) -> None:
    port = free_port()
    daemon.environ = admin(port)
    daemon.start()
    page = f"http://127.0.0.1:{port}"
    assert request("GET", f"{page}/ping").status == 204
    assert request("GET", f"{page}/").body == daemon.get("/").body
    assert request("POST", f"{page}/query?q=CREATE+DATABASE+d").status == 200
    assert daemon.rows("SHOW DATABASES") == [["d"]]
    assert not accepts("127.0.0.2", port)
    daemon.stop()
    daemon.environ = admin(port, admin_enabled="false")
    daemon.start()
    assert not accepts("127.0.0.1", port)


def test_admin_address_is_disabled_with_the_api(daemon: Daemon) -> None:
    port = free_port()
    daemon.environ = admin(port, http_enabled="false")
    daemon.start(wait=False)
    wait_until(lambda: '"event": "ready"' in daemon.log, "the node is ready")
    assert not accepts("127.0.0.1", port)


def test_unavailable_optional_address_is_only_a_warning(daemon: Daemon, tmp_path: Path) -> None:
    port = free_port()
    # Another listener of this node uses the port; a configured listener takes precedence over a built-in one.
    daemon.settings = {"graphite": ["enabled = true", f'bind-address = "127.0.0.1:{port}"']}
    with socket.create_server(("127.0.0.1", 0)) as other:
        taken = other.getsockname()[1]
        daemon.environ = admin(port, http_alias_bind_address=f":{taken}")
        daemon.start()
    for setting in ("[http] alias-bind-address", "[admin] bind-address"):
        (line,) = [one for one in daemon.log.splitlines() if "address not served" in one and setting in one]
        assert "the port is in use" in line
    daemon.stop()
    daemon.settings = {}
    daemon.environ = admin(port, admin_https_enabled="true", admin_https_certificate=str(tmp_path / "missing.pem"))
    daemon.start()
    assert "cannot read the certificate" in daemon.log
    assert not accepts("127.0.0.1", port)


def ping_over_tls(port: int, pem: Path) -> int:
    context = ssl.create_default_context(cafile=str(pem))
    with urllib.request.urlopen(f"https://127.0.0.1:{port}/ping", context=context, timeout=20) as answer:
        return answer.status


def test_admin_address_has_separate_certificate(daemon: Daemon, tmp_path: Path) -> None:
    port, pem = free_port(), tmp_path / "admin.pem"
    make_certificate(pem)
    daemon.environ = admin(port, admin_https_enabled="true", admin_https_certificate=str(pem))
    daemon.start()
    assert ping_over_tls(port, pem) == 204
    assert request("GET", f"http://127.0.0.1:{port}/ping").status == 400
    assert daemon.get("/ping").status == 204
    assert str(pem) in daemon.get("/metrics").body.decode()
    renewed = make_certificate(pem)
    wait_until(lambda: served(daemon, port) == renewed, "the new certificate is served")


def test_admin_address_can_be_plain_http(daemon: Daemon, tmp_path: Path) -> None:
    port, pem = free_port(), tmp_path / "api.pem"
    make_certificate(pem)
    daemon.environ = admin(port, http_https_enabled="true", http_https_certificate=str(pem))
    daemon.start(wait=False)

    def answers() -> bool:
        try:
            return request("GET", f"http://127.0.0.1:{port}/ready").status == 200
        except OSError:
            return False

    wait_until(answers, "an answer without TLS", 60)
    assert daemon.get("/ping").status == 400
    assert ping_over_tls(daemon.http_port, pem) == 204


def served(daemon: Daemon, port: int = 0) -> bytes | None:
    """Return the certificate that the daemon currently presents."""
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with (
        socket.create_connection((daemon.host, port or daemon.http_port), timeout=20) as plain,
        context.wrap_socket(plain) as link,
    ):
        return link.getpeercert(binary_form=True)


def test_https_is_required_for_clients_and_nodes_can_still_join(daemon: Daemon, tmp_path: Path) -> None:
    pem = tmp_path / "both.pem"
    make_certificate(pem)
    daemon.settings = {"http": ["https-enabled = true", f'https-certificate = "{pem}"']}
    daemon.start(wait=False)
    context = ssl.create_default_context(cafile=str(pem))

    def answered() -> dict[str, str] | None:
        try:
            with urllib.request.urlopen(f"https://{daemon.address}/ready", context=context, timeout=5) as answer:
                return json.load(answer)
        except OSError:
            return None

    assert wait_until(answered, "an answer over TLS", 60)["status"] == "ready"
    for headers in ({}, {"X-DSDB-Signature": "x"}):
        refused = request("GET", daemon.url("/query", q="SHOW DATABASES"), headers=headers)
        assert refused.status == 400
        assert refused.json["error"] == "Client sent an HTTP request to an HTTPS server."
    other = Daemon(tmp_path / "other", join=[daemon.meta_address])
    try:
        other.start()
        assert len(other.servers()["meta_nodes"]) == 2
    finally:
        other.kill()

    assert daemon.process is not None
    renewed = make_certificate(pem)
    daemon.process.send_signal(signal.SIGHUP)
    wait_until(lambda: served(daemon) == renewed, "the new certificate is served")
    pem.write_text("nothing of a certificate")
    daemon.process.send_signal(signal.SIGHUP)
    wait_until(lambda: "certificate not renewed" in daemon.log, "the broken certificate is named")
    assert served(daemon) == renewed

"""``/query`` and ``/sql`` authenticate a client before they spend memory or time on its request body."""

from __future__ import annotations

import contextlib
import gzip
import http.client
import json
import socket
from typing import TYPE_CHECKING
from urllib.parse import urlencode

import pytest

from dsdbd.limits import MAX_LOGIN_FORM_BYTES, MAX_LOGIN_FORM_BYTES_HELD, MAX_QUERY_CHARS, MAX_SQL_MESSAGE_BYTES
from tests.live.daemons import Daemon, request, wait_until
from tests.rules.http.servers import dsdbd_settings

if TYPE_CHECKING:
    pass


FORM, JSON = "application/x-www-form-urlencoded", "application/json"
ROOT = {"u": "root", "p": "Sesame"}
STATEMENTS = {"/query": "SHOW DATABASES", "/sql": "SELECT 1"}


@pytest.fixture(scope="module")
def node(shared_cluster) -> Daemon:
    daemon = shared_cluster.add(settings=dsdbd_settings(auth=True)).start()
    daemon.query("CREATE USER root WITH PASSWORD 'Sesame' WITH ALL PRIVILEGES")
    return daemon


def send_head(node: Daemon, path: str, content_type: str, size_bytes: int) -> socket.socket:
    link = socket.create_connection((node.host, node.http_port), timeout=10)
    headers = f"Host: x\r\nContent-Type: {content_type}\r\nContent-Length: {size_bytes}\r\n"
    link.sendall(f"POST {path} HTTP/1.1\r\n{headers}\r\n".encode())
    return link


def form(path: str, padding_bytes: int, **fields: str) -> bytes:
    return urlencode({"q": STATEMENTS[path], "padding": "x" * padding_bytes, **fields}).encode()


@pytest.mark.parametrize("path", ["/sql", "/query", "/query?q=%FF", "/write?db=d", "/api/v1/prom/read?db=d"])
@pytest.mark.parametrize("content_type", [JSON, FORM, "multipart/form-data; boundary=b"])
def test_large_unauthenticated_body_is_rejected_before_upload(node: Daemon, path: str, content_type: str) -> None:
    with send_head(node, path, content_type, MAX_LOGIN_FORM_BYTES + 1) as link:
        assert link.recv(12) == b"HTTP/1.1 401"


@pytest.mark.slow
@pytest.mark.parametrize("path", STATEMENTS)
def test_credentials_in_a_form_are_accepted(node: Daemon, path: str) -> None:
    # A proxy may add a header with other credentials; the form takes precedence.
    headers = {"Content-Type": FORM, "Authorization": "Token proxy:other"}
    for padding_bytes in (0, 1 << 20):
        assert request("POST", node.url(path), form(path, padding_bytes, **ROOT), headers).status == 200
        assert request("POST", node.url(path), form(path, padding_bytes), headers).status == 401
    fields = {"q": STATEMENTS[path] + " " * 100_000, **ROOT}
    parts = [f'--b\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{fields[name]}\r\n' for name in fields]
    with contextlib.closing(http.client.HTTPConnection(node.address, timeout=10)) as chunked:
        body = (part.encode() for part in (*parts, "--b--\r\n"))
        chunked.request("POST", path, body, {"Content-Type": "multipart/form-data; boundary=b"})
        assert chunked.getresponse().status == 200


def test_a_larger_form_needs_credentials_outside_the_body(node: Daemon) -> None:
    body = form("/query", MAX_LOGIN_FORM_BYTES, **ROOT)
    assert request("POST", node.url("/query", **ROOT), body, {"Content-Type": FORM}).status == 200
    with contextlib.closing(http.client.HTTPConnection(node.address, timeout=10)) as chunked:
        chunked.request("POST", "/query", iter([body]), {"Content-Type": FORM})
        response = chunked.getresponse()
        assert response.status == 401
        assert b"MAX_LOGIN_FORM_BYTES" in response.read()


@pytest.mark.slow
def test_unfinished_forms_have_a_budget_and_do_not_block_small_forms(node: Daemon) -> None:
    def status(padding_bytes: int) -> int:
        return request("POST", node.url("/query"), form("/query", padding_bytes, **ROOT), {"Content-Type": FORM}).status

    with contextlib.ExitStack() as links:
        for _ in range(2 * MAX_LOGIN_FORM_BYTES_HELD >> 20):
            links.enter_context(send_head(node, "/query", FORM, 2 << 20)).sendall(b"x" * (1 << 20))
        wait_until(lambda: status(3 << 20) == 503, "the budget is exhausted")
        assert status(0) == 200
    wait_until(lambda: status(3 << 20) == 200, "the budget is released")


@pytest.mark.slow
def test_sql_size_errors_report_the_limit(node: Daemon) -> None:
    headers = {"Content-Type": JSON, "Content-Encoding": "gzip"}
    for document, limit in (
        ({"q": "SELECT 1".ljust(MAX_QUERY_CHARS + 1)}, "MAX_QUERY_CHARS"),
        ({"q": "SELECT $1", "params": ["x" * MAX_SQL_MESSAGE_BYTES]}, "MAX_SQL_MESSAGE_BYTES"),
    ):
        response = request("POST", node.url("/sql", **ROOT), gzip.compress(json.dumps(document).encode()), headers)
        assert response.status == 413
        assert limit in response.json["error"]

"""HTTP/1.0 clients get the same responses as HTTP/1.1 clients, and can detect an incomplete response."""

from __future__ import annotations

import gzip
import http.client
import socket
import urllib.parse
from typing import TYPE_CHECKING

import pyarrow as pa
import pytest

from dsdbd.http.server.responses import ARROW, CSV, JSON, MSGPACK
from dsdbd.model.histograms.messages import ReadRequest
from tests.live.daemons import Cluster, Daemon, request

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

pytestmark = pytest.mark.slow

ROWS = 40_000
KEEP_ALIVE = {"Connection": "keep-alive"}
ENDLESS = "SELECT * FROM range(1000000000000)"


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Daemon]:
    daemon = Daemon(tmp_path_factory.mktemp("node")).start()
    try:
        daemon.rows("CREATE DATABASE d")
        assert (
            daemon.write("\n".join(f"m,host=h{n % 10} value={n} {n}000000" for n in range(ROWS)), db="d").status == 204
        )
        yield daemon
    finally:
        daemon.kill()


def connect(node: Daemon) -> socket.socket:
    return socket.create_connection((node.host, node.http_port), timeout=60)


def send(link: socket.socket, url: str, headers: Mapping[str, str], body: bytes = b"") -> http.client.HTTPResponse:
    """Send an HTTP/1.0 request without a Host header, and read the response headers."""
    parts = urllib.parse.urlsplit(url)
    lines = [f"{'POST' if body else 'GET'} {parts.path}?{parts.query} HTTP/1.0", f"Content-Length: {len(body)}"]
    lines += [f"{name}: {value}" for name, value in headers.items()]
    link.sendall("\r\n".join(lines).encode() + b"\r\n\r\n" + body)
    response = http.client.HTTPResponse(link)
    response.begin()
    assert "Transfer-Encoding" not in response.headers
    return response


def fetch(node: Daemon, url: str, headers: Mapping[str, str], body: bytes = b"") -> bytes:
    with connect(node) as link, send(link, url, headers, body) as response:
        assert response.status == 200
        return response.read()


@pytest.mark.parametrize("chunked", ["false", "true"])
@pytest.mark.parametrize("accept", [JSON, CSV, MSGPACK, ARROW])
def test_large_influxql_results(node: Daemon, accept: str, chunked: str) -> None:
    url, headers = node.url("/query", db="d", q="SELECT * FROM m", chunked=chunked), {"Accept": accept}
    expected = request("GET", url, headers=headers)
    assert expected.headers["Transfer-Encoding"] == "chunked"
    assert fetch(node, url, headers) == expected.body
    assert gzip.decompress(fetch(node, url, headers | KEEP_ALIVE | {"Accept-Encoding": "gzip"})) == expected.body


@pytest.mark.parametrize("name", ["json", "jsonl", "csv", "arrow", "parquet"])
def test_large_sql_results(node: Daemon, name: str) -> None:
    url = node.url("/sql", db="d", q="SELECT *, md5(value::text) FROM m ORDER BY time", format=name)
    expected = request("GET", url)
    assert expected.headers["Transfer-Encoding"] == "chunked"
    assert fetch(node, url, KEEP_ALIVE) == expected.body


def test_prometheus_remote_read(node: Daemon) -> None:
    query = {"matchers": [{"type": 0, "name": b"__name__", "value": b"m"}], "end_timestamp_ms": ROWS}
    body = pa.compress(ReadRequest(queries=[query]).SerializeToString(), codec="snappy", asbytes=True)
    url, headers = node.url("/api/v1/prom/read", db="d"), {"Content-Encoding": "snappy"}
    expected = request("POST", url, body, headers).body
    assert len(expected) > ROWS
    assert fetch(node, url, headers, body) == expected


@pytest.mark.parametrize("path", ["/", "/health", "/ready", "/metrics", "/debug/vars", "/cluster/status"])
def test_pages_need_no_host_header(node: Daemon, path: str) -> None:
    assert fetch(node, node.url(path), {})


def test_keep_alive_works_for_responses_of_known_length(node: Daemon) -> None:
    with connect(node) as link:
        for value in range(3):
            with send(link, node.url("/write", db="d"), KEEP_ALIVE, b"small v=%d 1" % value) as response:
                assert response.status == 204
            url = node.url("/query", db="d", q="SELECT v FROM small", epoch="ns")
            with send(link, url, KEEP_ALIVE) as response:
                assert b'"values":[[1,%d]]' % value in response.read()


@pytest.mark.parametrize("name", ["json", "csv", "arrow"])
def test_a_late_error_resets_the_connection(node: Daemon, name: str) -> None:
    late = "SELECT CASE WHEN range < 500000 THEN range ELSE error('boom') END FROM range(600000)"
    with connect(node) as link, send(link, node.url("/sql", q=late, format=name), {}) as response:
        assert response.status == 200
        with pytest.raises(ConnectionResetError):
            response.read()


def test_a_crash_resets_the_connection(cluster: Cluster) -> None:
    node = cluster.add().start()
    with connect(node) as link, send(link, node.url("/sql", q=ENDLESS, format="csv"), {}) as response:
        assert response.status == 200
        node.kill()
        with pytest.raises(ConnectionResetError):
            response.read()


@pytest.mark.parametrize("chunked", ["false", "true"])
def test_killing_a_csv_query_resets_the_connection(node: Daemon, chunked: str) -> None:
    # The result is larger than the socket buffers, so the query runs until the client reads it.
    text = f"SELECT {', '.join(['value'] * 100)} FROM m"
    url = node.url("/query", db="d", q=text, chunked=chunked)
    with connect(node) as link, send(link, url, {"Accept": CSV}) as response:
        (number,) = [row[0] for row in node.rows("SHOW QUERIES") if row[1].startswith("SELECT value")]
        node.rows(f"KILL QUERY {number}")
        with pytest.raises(ConnectionResetError):
            response.read()

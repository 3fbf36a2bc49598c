"""Ordinary queries bypass aiohttp. Their responses, log lines and counters must not depend on the path."""

from __future__ import annotations

import base64
import contextlib
import gzip
import http.client
import json
import re
import signal
import socket
from urllib.parse import urlencode
from urllib.request import urlopen

import pytest

from tests.live.daemons import Daemon, wait_until

pytestmark = [pytest.mark.slow]
BY_AIOHTTP = {"TE": "trailers"}
ROWS = 300_000
ALL_ROWS = "SELECT * FROM wide"
"""The response is larger than the buffers of a connection."""


@pytest.fixture(scope="module")
def daemon(tmp_path_factory):
    node = Daemon(tmp_path_factory.mktemp("queries")).start()
    node.query("CREATE DATABASE d")
    assert node.write('m,host=a v=1.5,s="ü x" 1000000000\nm,host=b v=2 2000000000', db="d").status == 204
    lines = "".join(f"wide v={row / 7},w={row / 3},x={row / 11} {row}\n" for row in range(ROWS))
    assert node.write(lines, db="d", timeout_s=60).status == 204
    yield node
    assert "Traceback" not in node.log
    node.kill()


def message(params, headers=None, method="GET"):
    form = urlencode({"db": "d", **params})
    headers = {"Host": "x", **(headers or {})}
    if method == "POST":
        headers |= {"Content-Type": "application/x-www-form-urlencoded", "Content-Length": len(form)}
    lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    target, body = ("/query", form) if method == "POST" else (f"/query?{form}", "")
    return f"{method} {target} HTTP/1.1\r\n{lines}\r\n{body}".encode()


def connect(daemon):
    return socket.create_connection((daemon.host, daemon.http_port), timeout=60)


def receive(sock):
    """Return whether the fast path has responded, the status, the constant headers, and the decompressed body."""
    response = http.client.HTTPResponse(sock)
    response.begin()
    body, headers = response.read(), {name.lower(): value for name, value in response.getheaders()}
    # aiohttp adds its Server header before the version headers.
    is_fast = list(headers)[-1] == "server"
    if headers.get("content-encoding") == "gzip":
        body = gzip.decompress(body)
    assert headers.pop("date") and headers.pop("request-id") == headers.pop("x-request-id")
    return is_fast, response.status, headers, body


def exchange(daemon, request):
    with connect(daemon) as sock:
        sock.sendall(request)
        return receive(sock)


def running(daemon):
    return [row for row in daemon.rows("SHOW QUERIES") if "wide" in row[1]]


GZIP = {"Accept-Encoding": "gzip"}
CASES = [
    ({"q": "SELECT * FROM m"}, {}),
    ({"q": "SELECT * FROM m WHERE s = 'ü x' OR host =~ /^b+$/", "epoch": " MS"}, GZIP),
    ({"q": "SELECT v FROM m; SHOW TAG KEYS; SELECT mean(s) FROM m; SELECT v FROM m"}, {}),
    ({"q": "SELECT v FROM m WHERE host = $h", "params": '{"h": "a"}'}, {"Connection": "close"}),
    ({"q": "SELECT v FROM m", "epoch": "weeks"}, {}),
    ({"q": "SELECT v FROM m", "db": "missing"}, {}),
    ({"q": "SELECT v FROM m", "consistency": "linearizable"}, {}),
    ({"q": "SELECT v FROM m", "consistency": "some"}, {}),
    ({"q": "SELECT v FROM m", "consistency": "some"}, {"Accept": "text/csv", "Connection": "close"}),
    ({"q": "SELECT v FROM m", "max_points": "x"}, {"Accept": "application/x-msgpack"}),
    ({"q": "SELECT * FROM m"}, {"Accept": "application/x-msgpack"}),
    ({"q": "SELECT * FROM m"}, {"Accept": "application/csv"}),
    ({"q": "SELECT * FROM m"}, {"Accept": "application/vnd.apache.arrow.stream"}),
    ({"q": "SELECT * FROM m", "chunk_size": "1"}, {}),
    ({"q": "SELECT * FROM m", "chunked": "true"}, GZIP),
    ({"q": "SELECT * FROM wide LIMIT 20000"}, {"Connection": "close"}),
    ({"q": "SELECT * FROM wide LIMIT 20000"}, GZIP),
    ({"q": "SELECT v FROM wide LIMIT 20000", "max_points": "100"}, {}),
]


@pytest.mark.parametrize("method", ["GET", "POST"])
@pytest.mark.parametrize(("params", "headers"), CASES)
def test_response_matches_aiohttp(daemon, params, headers, method):
    is_fast, *fast = exchange(daemon, message(params, headers, method))
    was_fast, *by_aiohttp = exchange(daemon, message(params, headers | BY_AIOHTTP, method))
    assert is_fast and not was_fast
    assert fast == by_aiohttp


@pytest.mark.parametrize(
    "params",
    [
        {"q": "CREATE DATABASE d"},
        {"q": "SELECT v FROM m; SELECT v INTO copy FROM m"},
        {"q": "SELECT FROM"},
        {"q": " "},
        {"q": "SELECT v FROM m", "params": "{"},
        {"q": "SELECT v FROM m", "ASYNC": "true"},
        {"q": "SELECT v FROM m", "pretty": "true"},
    ],
)
def test_changes_and_invalid_queries_are_left_to_aiohttp(daemon, params):
    assert not exchange(daemon, message(params, method="POST"))[0]


def test_the_connection_is_closed_on_request(daemon):
    with connect(daemon) as sock:
        sock.sendall(message({"q": "SELECT v FROM m"}, {"Connection": "close"}))
        assert receive(sock)[:2] == (True, 200)
        assert sock.recv(1) == b""


def test_pipelined_queries_and_writes_run_in_order(daemon):
    write = b"POST /write?db=d HTTP/1.1\r\nHost: x\r\nContent-Length: 14\r\n\r\nturns v=%03d 10"
    last = message({"q": "SHOW DATABASES"}, {"Connection": "close"})
    with connect(daemon) as sock:
        sock.sendall(b"".join(write % turn + message({"q": "SELECT v FROM turns"}) for turn in range(50)) + last)
        received = b"".join(iter(lambda: sock.recv(1 << 16), b""))
    assert [int(value) for value in re.findall(rb'Z",(\d+)\]', received)] == list(range(50))


def test_a_connection_is_reused_after_a_slowly_read_stream(daemon):
    with connect(daemon) as sock:
        sock.sendall(message({"q": ALL_ROWS}))
        wait_until(lambda: running(daemon), "the query waits for its client")
        is_fast, _, _, body = receive(sock)
        assert is_fast and body.count(b'["1970-') == ROWS
        sock.sendall(message({"q": "SELECT v FROM m"}))
        assert receive(sock)[:2] == (True, 200)


def test_client_disconnect_cancels_query(daemon):
    with connect(daemon) as sock:
        sock.sendall(message({"q": ALL_ROWS}))
        assert sock.recv(100).startswith(b"HTTP/1.1 200") and running(daemon)
    wait_until(lambda: not running(daemon), "the query has ended")


def test_a_killed_stream_never_looks_complete(daemon):
    with connect(daemon) as sock:
        sock.sendall(message({"q": ALL_ROWS}))
        assert sock.recv(1, socket.MSG_PEEK)
        daemon.rows(f"KILL QUERY {running(daemon)[0][0]}")
        wait_until(lambda: not running(daemon), "the query has ended although its client reads nothing")
        # The connection is reset unless its buffers still had space for the error.
        with contextlib.suppress(http.client.IncompleteRead, ConnectionResetError):
            assert receive(sock)[3].endswith(b'"error":"query interrupted"}]}\n')


@pytest.mark.parametrize("pretty", ["false", "true"])
def test_a_killed_stream_is_valid_json_without_gaps(daemon, pretty):
    with urlopen(daemon.url("/query", db="d", q=ALL_ROWS, epoch="ns", pretty=pretty), timeout=60) as response:
        first = response.read(1000)
        daemon.rows(f"KILL QUERY {running(daemon)[0][0]}")
        (result,) = json.loads(first + response.read())["results"]
    times = [row[0] for row in result["series"][0]["values"]]
    assert result["error"] == "query interrupted" and times == list(range(len(times)))


def test_credentials_privileges_and_the_access_log(tmp_path):
    node = Daemon(tmp_path, settings={"http": ["auth-enabled = true", "log-enabled = true"]}).start()
    with contextlib.ExitStack() as stack:
        stack.callback(node.kill)
        node.rows("CREATE USER root WITH PASSWORD 'r' WITH ALL PRIVILEGES")

        def as_root(statement):
            node.rows(statement, u="root", p="r")

        def ask(login, statement="SELECT v FROM m", **params):
            headers = {"Authorization": f"Basic {base64.b64encode(login).decode()}"} if login else {}
            return exchange(node, message({"q": statement, **params}, headers))[:2]

        as_root("CREATE DATABASE d; CREATE DATABASE e; CREATE USER ann WITH PASSWORD 'secret'; GRANT READ ON d TO ann")
        assert [ask(b"ann:secret") for _ in range(2)] == [(False, 200), (True, 200)], "aiohttp verifies a new password"
        assert ask(b"", u="ann", p="secret") == (True, 200)
        assert [ask(login)[1] for login in (b"", b"ann:wrong", b"ann:wrong", b"bob:secret")] == [401] * 4
        assert ask(b"ann:secret", "SELECT v FROM e..m")[1] == ask(b"ann:secret", "SHOW USERS")[1] == 403
        as_root("REVOKE READ ON d FROM ann")
        assert ask(b"ann:secret")[1] == 403
        as_root("SET PASSWORD FOR ann = 'other'")
        assert ask(b"ann:secret")[1] == 401
        logged = re.compile(r"- ann \[[^]]+\] GET /query\?db=d&q=SELECT\+v\+FROM\+m\S* HTTP/1.1 200 33 ")
        wait_until(lambda: len(logged.findall(node.log)) == 3, "each successful query has a line in the access log")
        assert "p=secret" not in node.log


def test_stalled_client_does_not_prevent_shutdown(daemon):
    with connect(daemon) as sock, contextlib.ExitStack() as stack:
        stack.callback(daemon.start)
        stack.callback(daemon.kill)
        sock.sendall(message({"q": ALL_ROWS}))
        assert sock.recv(1, socket.MSG_PEEK)
        daemon.process.send_signal(signal.SIGTERM)
        assert daemon.wait_exit(60) == 0 and "Traceback" not in daemon.log
        with pytest.raises((http.client.IncompleteRead, ConnectionResetError)):
            receive(sock)

"""Requests from firmware and scripts are served as in InfluxDB, on every path and however their bytes are split."""

from __future__ import annotations

import contextlib
import json
import random
import re
import socket
import ssl

import pytest

from dsdbd.limits import MAX_REQUEST_HEAD_BYTES
from tests.helpers.certificates import make_certificate
from tests.live.daemons import Daemon, wait_until

LOGIN = "Host: x\r\nAuthorization: Token root:Sesame\r\n"
PATHS = ("/write?db=ü", "/api/v2/write?bucket=ü")


def get(target):
    return f"GET {target} HTTP/1.1\r\n{LOGIN}\r\n"


def post(target, body="", headers=""):
    return f"POST {target} HTTP/1.1\r\n{LOGIN}{headers}Content-Length: {len(body)}\r\n\r\n{body}"


def chunked(target, body, headers=""):
    head = f"POST {target} HTTP/1.1\r\n{LOGIN}{headers}Transfer-Encoding: chunked\r\n\r\n"
    return f"{head}{len(body):x}\r\n{body}\r\n0\r\n\r\n"


def statuses(response):
    return [int(status) for status in re.findall(r"HTTP/1\.[01] ([2-5]\d\d) ", response)]


class Script:
    def __init__(self, daemon, tls):
        self.daemon, self.tls = daemon, tls

    def connect(self):
        sock = socket.create_connection((self.daemon.host, self.daemon.http_port), timeout=60)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return self.tls.wrap_socket(sock, server_hostname=self.daemon.host) if self.tls else sock

    def send(self, text, *, choice=None, half_close=True):
        """Send requests, and return all that arrives until the node closes the connection."""
        data = text.encode()
        with self.connect() as sock, sock.makefile("rb") as responses:
            while data:
                size = choice.choice([1, 2, 9, 1 + len(data) // 3]) if choice else len(data)
                sock.sendall(data[:size])
                data = data[size:]
            if half_close:
                socket.socket.shutdown(sock, socket.SHUT_WR)
            return responses.read().decode()

    def json(self, target):
        return json.loads(self.send(get(target)).partition("\r\n\r\n")[2])

    def count(self, measurement):
        (result,) = self.json(f'/query?db=ü&q=SELECT+count(v)+FROM+"{measurement}"')["results"]
        return result["series"][0]["values"][0][1] if "series" in result else 0

    def is_ready(self):
        with contextlib.suppress(OSError):
            return statuses(self.send(get("/ready"))) in ([200], [204])


@pytest.fixture(scope="module", params=["http", "https"])
def script(request, tmp_path_factory):
    root, settings, tls = tmp_path_factory.mktemp("handwritten"), ["auth-enabled = true"], None
    if request.param == "https":
        make_certificate(root / "both.pem")
        settings += ["https-enabled = true", f'https-certificate = "{root}/both.pem"']
        tls = ssl.create_default_context(cafile=root / "both.pem")
    client = Script(Daemon(root / "node", settings={"http": settings}).start(wait=False), tls)
    try:
        wait_until(client.is_ready, "the node is ready", 60)
        setup = ("CREATE+USER+root+WITH+PASSWORD+'Sesame'+WITH+ALL+PRIVILEGES", 'CREATE+DATABASE+"ü"')
        assert statuses(client.send("".join(post(f"/query?q={one}") for one in setup))) == [200, 200]
        yield client
        assert "Traceback" not in client.daemon.log
    finally:
        client.daemon.kill()


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, 1, 2])
def test_pipelined_habits_are_stored_and_answered_after_a_half_close(script, seed):
    headers = [
        "Content-Type: text/plain\r\n" * 200,
        "content-length:10\r\n",
        f"Cookie: {'c' * 100_000}\r\n",
        "User-Agent: Küche\r\n folded\r\n",
        "Expect: 100-continue\r\n",
        "Connection: Upgrade\r\nUpgrade: h2c\r\n",
        "Content-Encoding: utf-8\r\n",
    ]
    habits = [
        *(lambda path, body, one=one: post(path, body, one) for one in headers),
        lambda *write: post(*write).replace("\r", ""),
        lambda *write: post(*write) + "\r\n",
        lambda *write: post(*write, "Connection: keep-alive\r\n").replace("HTTP/1.1", "HTTP/1.0"),
        lambda path, body: post(f"http://x{path}", body),
        chunked,
    ]
    choice, cases = random.Random(seed), [(habit, path) for habit in habits for path in PATHS]
    choice.shuffle(cases)
    text = "".join(habit(path, f"h{seed} v=1 {time}") for time, (habit, path) in enumerate(cases, 100))
    assert statuses(script.send(text, choice=choice if seed else None)) == [204] * len(cases)
    assert script.count(f"h{seed}") == len(cases)


def test_complete_writes_are_stored_after_a_close(script):
    with script.connect() as sock:
        sock.sendall(get("/ping").encode())
        assert sock.recv(4096)  # Closing with unread TLS session tickets would reset the connection.
        sock.sendall("".join(post(PATHS[time % 2], f"closed v=1 {time}") for time in range(10)).encode())
    wait_until(lambda: script.count("closed") == 10, "all writes are stored")


@pytest.mark.slow_except(script=["http"])
@pytest.mark.parametrize("path", PATHS)
def test_ambiguous_or_truncated_request_is_rejected_and_ends_the_connection(script, path):
    body = "bad v=1 12"
    for text in (
        post(path, body, "Content-Length: 9\r\n"),
        post(path, body, "Content-Length: 9\n"),
        post(path, body).replace("Length: ", "Length: +"),
        post(path, body).replace("Length:", "Length :"),
        post(path, body, f"Cookie: {'c' * MAX_REQUEST_HEAD_BYTES}\r\n"),
        chunked(path, body, "Content-Length: 10\r\n"),
        chunked(path, body, "Transfer-Encoding: gzip\r\n"),
        chunked(path, body).replace("HTTP/1.1", "HTTP/1.0"),
        chunked(path, body).replace("\na\r", "\n9\r"),
    ):
        assert statuses(script.send(get("/ping") + text + post(path, body), half_close=False)) == [204, 400], text[:200]
    assert statuses(script.send(post(path, body)[:-1])) == [400]
    assert script.count("bad") == 0


def test_unread_body_of_a_rejected_request_is_not_taken_for_a_request(script):
    assert statuses(script.send(post("/write?db=none", get("/ping") * 20_000) + get("/ping"))) == [404, 204]


@pytest.mark.slow
def test_slow_request_survives_a_half_close_but_not_a_close(script):
    def active():
        (result,) = script.json("/query?q=SHOW+STATS+FOR+'httpd'")["results"]
        (series,) = result["series"]
        return series["values"][0][series["columns"].index("reqActive")]

    assert script.send(get("/debug/requests?seconds=1")).startswith("HTTP/1.1 200 OK\r\n")
    with script.connect() as sock:
        sock.sendall(get("/debug/requests?seconds=600").encode())
        wait_until(lambda: active() == 2, "the request is running")
    wait_until(lambda: active() == 1, "the request is cancelled")


@pytest.mark.parametrize("script", ["https"], indirect=True)
def test_response_follows_a_tls_close_notification(script):
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    tls = script.tls.wrap_bio(incoming, outgoing, server_hostname=script.daemon.host)
    with Script(script.daemon, None).connect() as sock, sock.makefile("rb") as responses:
        while True:
            with contextlib.suppress(ssl.SSLWantReadError):
                tls.write(post(PATHS[0], "notified v=1 1").encode())
                break
            sock.sendall(outgoing.read())
            assert incoming.write(sock.recv(65536))
        with contextlib.suppress(ssl.SSLWantReadError):
            tls.unwrap()
        sock.sendall(outgoing.read())
        incoming.write(responses.read())
    assert statuses(tls.read().decode()) == [204]

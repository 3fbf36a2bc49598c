"""Ordinary writes bypass aiohttp. Their responses and stored points must not depend on the path."""

from __future__ import annotations

import contextlib
import gzip
import http.client
import random
import re
import signal
import socket
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.live.daemons import Daemon, wait_until

pytestmark = [pytest.mark.slow]
BY_AIOHTTP = {"TE": "trailers"}
"""A header that makes the fast path leave a request to aiohttp."""
VARIABLE = re.compile(rb"^(date|request-id|x-request-id): .*$", re.IGNORECASE)


@pytest.fixture(scope="module")
def daemon(open_daemon: Daemon) -> Daemon:
    open_daemon.query("CREATE DATABASE fast")
    return open_daemon


def connect(daemon: Daemon) -> socket.socket:
    host, port = daemon.address.split(":")
    return socket.create_connection((host, int(port)), timeout=20)


def message(body: bytes, path: str = "/write?db=fast", **headers: str) -> bytes:
    named = "".join(f"{name.replace('_', '-')}: {value}\r\n" for name, value in headers.items())
    return f"POST {path} HTTP/1.1\r\nHost: x\r\nContent-Length: {len(body)}\r\n{named}\r\n".encode() + body


def answers(sock: socket.socket, count: int) -> list[tuple[bytes, bytes]]:
    """Read the next ``count`` responses from a connection, and return their headers and bodies."""
    found, data = [], b""
    while len(found) < count:
        head, end, rest = data.partition(b"\r\n\r\n")
        length = re.search(rb"(?i)\r\ncontent-length: (\d+)", head)
        size = int(length[1]) if length else 0
        if end and len(rest) >= size:
            found.append((head, rest[:size]))
            data = rest[size:]
            continue
        more = sock.recv(65536)
        assert more, "the connection was closed"
        data += more
    assert data == b""
    return found


def plain(answer: tuple[bytes, bytes]) -> tuple[bytes, list[bytes], bytes]:
    """Return a response's status line, its sorted headers without the per-request ones, and its body."""
    first, *headers = answer[0].split(b"\r\n")
    return first, sorted(line.lower() for line in headers if not VARIABLE.match(line)), answer[1]


CASES = [
    (b"c,host=a v=1 1", "/write?db=fast", {}),
    (b"c,host=a v=1 1\nc,host=b v=2 2\n", "/write?db=fast&precision=s&consistency=all", {}),
    (b"c v=1", "/write?db=fast", {}),
    (b'c s="two\nlines" 1', "/write?db=fast", {}),
    (b"", "/write?db=fast", {}),
    (b"# comment\n", "/write?db=fast", {}),
    (b"no line", "/write?db=fast", {}),
    (b"c v=1 1\nno line", "/write?db=fast", {}),
    (b"c v=1i 1", "/write?db=fast", {}),
    (b"c v=1i 1\nc,host=x w=1 1", "/write?db=fast", {}),
    (b"c v=1 1", "/write?db=none", {}),
    (b"c v=1 1", "/write?db=fast&rp=none", {}),
    (b"c v=1 1", "/write?db=fast&precision=x", {}),
    (b"c v=1 1", "/write?db=fast&consistency=x", {}),
    (b"c v=1 1", "/write", {}),
    (b'{"database": "fast"}', "/write?db=fast", {}),
    (b"c v=nan 1", "/write?db=fast", {}),
    (b"c v=inf 1", "/write?db=fast", {}),
    (b"c v=1 99999999999999999999", "/write?db=fast", {}),
    (gzip.compress(b"c v=1 1", mtime=0), "/write?db=fast", {"Content_Encoding": "gzip"}),
    (b"not packed", "/write?db=fast", {"Content_Encoding": "gzip"}),
    (b"c v=1 1", "/write?db=fast", {"Content_Encoding": "br"}),
    (b"c v=1 1\n" * 1000, "/write?db=fast", {}),
    (b"c v=1 1\n" * 1000 + b"c v=2i 1\nno line\n", "/write?db=fast", {}),
]


@pytest.mark.parametrize(("body", "path", "headers"), CASES)
def test_response_matches_aiohttp(daemon: Daemon, body: bytes, path: str, headers: dict[str, str]) -> None:
    daemon.write("c,host=first v=1 0", db="fast")
    with connect(daemon) as sock:
        sock.sendall(message(body, path, **headers))
        fast = answers(sock, 1)[0]
        sock.sendall(message(body, path, **headers, **BY_AIOHTTP))
        by_aiohttp = answers(sock, 1)[0]
    assert plain(fast) == plain(by_aiohttp)


def test_response_has_the_request_id(daemon: Daemon) -> None:
    with connect(daemon) as sock:
        sock.sendall(message(b"c v=1 1", X_Request_Id="abc"))
        head = answers(sock, 1)[0][0]
    assert b"\r\nRequest-Id: abc\r\nX-Request-Id: abc\r\n" in head


def test_a_connection_alternates_between_fast_path_and_aiohttp(daemon: Daemon) -> None:
    ping = b"GET /ping HTTP/1.1\r\nHost: x\r\n\r\n"
    with connect(daemon) as sock:
        for turn in range(5):
            sock.sendall(message(b"turns v=1 %d" % turn))
            assert answers(sock, 1)[0][0].startswith(b"HTTP/1.1 204 ")
            sock.sendall(ping)
            assert answers(sock, 1)[0][0].startswith(b"HTTP/1.1 204 ")
            sock.sendall(message(b"turns v=1 %d" % (turn + 100), **BY_AIOHTTP))
            assert answers(sock, 1)[0][0].startswith(b"HTTP/1.1 204 ")
    assert daemon.rows("SELECT count(v) FROM turns", db="fast", epoch="ns") == [[0, 10]]


@pytest.mark.parametrize(
    "other",
    [
        [b"GET /ping HTTP/1.1\r\nHost: x\r\n\r\n"],
        [b"GET /query?q=SHOW+DATABASES HTTP/1.1\r\nHost: x\r\n\r\n"],
        message(b"q=CREATE+DATABASE+fast", "/query", Content_Type="application/x-www-form-urlencoded").partition(b"q="),
    ],
    ids=["ping", "query", "create"],
)
def test_writes_return_to_the_fast_path_after_other_requests(daemon: Daemon, other: list[bytes]) -> None:
    def header_order(sock: socket.socket, *parts: bytes) -> list[bytes]:
        for part in parts:
            sock.sendall(part)
        ((head, _),) = answers(sock, 1)
        assert head.startswith(b"HTTP/1.1 20")
        return [line.partition(b":")[0] for line in head.split(b"\r\n")]

    def is_fast(sock: socket.socket) -> bool:
        return header_order(sock, message(b"back v=1 1")) == fast

    with connect(daemon) as sock:
        wait_until(lambda: daemon.write("back v=1 1", db="fast").status == 204, "the node accepts writes")
        fast = header_order(sock, message(b"back v=1 1"))
        assert header_order(sock, message(b"back v=1 1", **BY_AIOHTTP)) != fast, "the order identifies the path"
        for _ in range(3):
            header_order(sock, *other)
            # A write that arrives before aiohttp has finished the previous request is left to aiohttp.
            assert is_fast(sock) or is_fast(sock)


@pytest.mark.parametrize("piece", [1, 7, 64, 1000])
def test_requests_may_arrive_in_fragments_of_any_size(daemon: Daemon, piece: int) -> None:
    name = f"pieces{piece}"
    whole = b"".join(message(f"{name} v=1 {turn}".encode()) for turn in range(20))
    with connect(daemon) as sock:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for at in range(0, len(whole), piece):
            sock.sendall(whole[at : at + piece])
        assert all(head.startswith(b"HTTP/1.1 204 ") for head, _ in answers(sock, 20))
    assert daemon.rows(f"SELECT count(v) FROM {name}", db="fast", epoch="ns") == [[0, 20]]


def test_pipelined_responses_are_in_order(daemon: Daemon) -> None:
    ping = b"GET /ping HTTP/1.1\r\nHost: x\r\n\r\n"
    good, bad = message(b"ahead v=1 1"), message(b"no line")
    large = message(b"".join(b"ahead v=1 %d\n" % n for n in range(5000)))
    with connect(daemon) as sock:
        sock.sendall((good + bad + ping + large) * 20)
        found = [int(head[9:12]) for head, _ in answers(sock, 80)]
    assert found == [204, 400, 204, 204] * 20


def test_concurrent_pipelined_requests_are_not_reordered(daemon: Daemon) -> None:
    """Each client pipelines its requests in fragments of random length."""
    turns = 300
    daemon.write("race,client=x v=1 0", db="fast")

    def client(number: int) -> list[int]:
        cut = random.Random(number)
        whole = b"".join(
            message(b"no line" if turn % 3 == number % 3 else f"race,client=c{number} v=1 {turn}".encode())
            for turn in range(turns)
        )
        with connect(daemon) as sock, ThreadPoolExecutor(1) as reader:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            found = reader.submit(answers, sock, turns)
            at = 0
            while at < len(whole):
                size = cut.randrange(1, 400)
                sock.sendall(whole[at : at + size])
                at += size
            return [int(head[9:12]) for head, _ in found.result(60)]

    with ThreadPoolExecutor(8) as pool:
        for number, found in enumerate(pool.map(client, range(8))):
            assert found == [400 if turn % 3 == number % 3 else 204 for turn in range(turns)], number
    counts = daemon.rows("SELECT count(v) FROM race WHERE client != 'x' GROUP BY client", db="fast")
    assert [count for _, count in counts] == [turns * 2 // 3] * 8


def test_each_coalesced_write_gets_separate_result(daemon: Daemon) -> None:
    daemon.write("own,client=x v=1 0", db="fast")

    def client(number: int) -> list[int]:
        found = []
        with contextlib.closing(http.client.HTTPConnection(daemon.address, timeout=60)) as connection:
            for turn in range(60):
                value = "1i" if turn % 10 == 3 else "nan" if turn % 10 == 6 else "1"
                connection.request("POST", "/write?db=fast", f"own,client=c{number} v={value} {turn}")
                answer = connection.getresponse()
                answer.read()
                found.append(answer.status)
        return found

    with ThreadPoolExecutor(16) as pool:
        results = list(pool.map(client, range(16)))
    assert results == [[400 if turn % 10 in (3, 6) else 204 for turn in range(60)]] * 16
    rows = daemon.rows("SELECT count(v) FROM own WHERE client != 'x'", db="fast", epoch="ns")
    assert rows == [[0, 16 * 48]]


def test_coalesced_points_without_a_timestamp_do_not_overwrite_each_other(daemon: Daemon) -> None:
    def client(_: int) -> None:
        with connect(daemon) as sock:
            for _ in range(20):
                sock.sendall(message(b"now v=1"))
                assert answers(sock, 1)[0][0].startswith(b"HTTP/1.1 204 ")

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(client, range(8)))
    assert daemon.rows("SELECT count(v) FROM now", db="fast", epoch="ns") == [[0, 160]]


def test_client_disconnect_discards_partial_request(daemon: Daemon) -> None:
    for size in (10, 100, 150):
        with connect(daemon) as sock:
            sock.sendall(message(b"gone v=1 1\n" * 10)[:size])
    with connect(daemon) as sock:
        sock.sendall(message(b"stays v=1 1"))
    wait_until(lambda: daemon.rows("SELECT v FROM stays", db="fast"), "a whole request is stored unread answer or not")
    assert daemon.rows("SELECT v FROM gone", db="fast") == []
    assert "Traceback" not in daemon.log


def unread_bytes(daemon: Daemon, sock: socket.socket) -> int:
    """Return the number of bytes on a connection that the daemon has not read from the kernel yet."""
    mine, theirs = sock.getsockname()[1], daemon.http_port
    for line in Path("/proc/net/tcp").read_text().splitlines()[1:]:
        local, remote, _, queues = line.split()[1:5]
        if int(local.split(":")[1], 16) == theirs and int(remote.split(":")[1], 16) == mine:
            return int(queues.split(":")[1], 16)
    raise AssertionError("there is no such connection")


def test_in_flight_writes_complete_before_shutdown(tmp_path: Path) -> None:
    daemon = Daemon(tmp_path, settings={"http": ["log-enabled = true"]}).start()
    daemon.query("CREATE DATABASE fast")
    body = b"".join(b"stop,n=%d v=1,w=%d %d\n" % (n % 1000, n, n) for n in range(20_000))
    with connect(daemon) as idle, connect(daemon) as late:
        idle.sendall(message(b"stop v=1 1"))
        answers(idle, 1)
        late.sendall(message(body))
        wait_until(lambda: unread_bytes(daemon, late) == 0, "the daemon has read the body")
        assert daemon.process is not None
        daemon.process.send_signal(signal.SIGTERM)
        assert idle.recv(10) == b""
        assert answers(late, 1)[0][0].startswith(b"HTTP/1.1 204 ")
        assert late.recv(10) == b""
    assert daemon.wait_exit() == 0
    assert daemon.log.count("POST /write?db=fast HTTP/1.1 204 0 - - ") == 2

"""Writes that arrive faster than they can be flushed, and huge bodies, are rejected without stalling the daemon."""

from __future__ import annotations

import signal
import socket
import threading
from typing import TYPE_CHECKING

import pytest

from tests.live.daemons import Cluster, Daemon, request, wait_until

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = [pytest.mark.slow]
HEAD_BYTES = 2_000_000
SLOW_FLUSH = """
import signal, threading
from dsdbd.storage.shard.shard import Shard
go, flush = threading.Event(), Shard.flush
def slow(*arguments):
    go.wait()
    return flush(*arguments)
Shard.flush = slow
signal.signal(signal.SIGUSR1, lambda *_: go.set())
"""


def test_writes_are_rejected_while_memory_is_full_and_then_resume(tmp_path: Path) -> None:
    (tmp_path / "sitecustomize.py").write_text(SLOW_FLUSH)
    settings = {
        "data": [f"cache-max-memory-size = {HEAD_BYTES}", f"cache-snapshot-memory-size = {HEAD_BYTES // 4}"],
        "http": ["log-enabled = false"],
    }
    daemon = Daemon(tmp_path / "node", settings=settings, environ={"PYTHONPATH": str(tmp_path)}).start()
    daemon.query("CREATE DATABASE d")
    stored = 0

    def body() -> bytes:
        return b"".join(b"m,host=h%d v=%d %d\n" % (n % 10, n, n) for n in range(stored, stored + 2_000))

    try:
        while (answer := daemon.write(body(), db="d")).status == 204:
            stored += 2_000
            assert stored * 24 < 4 * HEAD_BYTES, "no write was rejected"
        assert (answer.status, answer.json["code"]) == (503, "overloaded")
        assert int(answer.headers["Retry-After"]) > 0
        # One more batch may have arrived while the head sizes were being summed.
        assert daemon.metric("dsdb_storage_head_bytes") < HEAD_BYTES + 500_000
        assert daemon.metric("dsdb_storage_refused_writes_total", reason="overloaded") >= 1
        assert daemon.write("small v=1 1", db="d").status == 503
        assert daemon.rows("SELECT count(v) FROM m", db="d", epoch="ns") == [[0, stored]]
        assert daemon.process is not None
        daemon.process.send_signal(signal.SIGUSR1)
        wait_until(lambda: daemon.write(body(), db="d").status == 204, "writes resume after the flush")
        stored += 2_000
        assert daemon.rows("SELECT count(v) FROM m", db="d", epoch="ns") == [[0, stored]]
        assert daemon.stop() == 0
    finally:
        daemon.kill()


@pytest.fixture(scope="module")
def daemon(open_daemon: Daemon) -> Daemon:
    open_daemon.query("CREATE DATABASE pressure")
    return open_daemon


def test_gigabyte_body_is_rejected_by_content_length(daemon: Daemon) -> None:
    host, port = daemon.address.split(":")
    with socket.create_connection((host, int(port)), timeout=10) as sock:
        sock.sendall(b"POST /write?db=pressure HTTP/1.1\r\nHost: x\r\nContent-Length: 1000000000\r\n\r\nm v=1 1\n")
        head = sock.recv(65536)
    assert head.startswith(b"HTTP/1.1 413 ")


def test_chunked_gigabyte_body_is_rejected_during_upload(daemon: Daemon) -> None:
    host, port = daemon.address.split(":")
    chunk = b"100000\r\n" + b"\n" * 0x100000 + b"\r\n"
    sent = 0
    with socket.create_connection((host, int(port)), timeout=10) as sock:
        sock.sendall(b"POST /write?db=pressure HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n")
        try:
            while sent < 1000:
                sock.sendall(chunk)
                sent += 1
        except OSError:
            # The daemon keeps reading for a while and then closes the connection.
            pass
        assert sent < 1000 or sock.recv(65536).startswith(b"HTTP/1.1 413 ")
    assert daemon.get("/ping").status == 204


def test_daemon_stays_responsive_while_creating_many_series(cluster: Cluster) -> None:
    """A million distinct tag values, on a separate daemon that is killed before it has to flush them."""
    daemon = cluster.add().start()
    daemon.query("CREATE DATABASE pressure")
    count = 1_000_000
    body = b"".join(b"wide,t=%d v=1 1\n" % n for n in range(count))
    assert len(body) < 25_000_000
    outcome: list[int] = []

    def write() -> None:
        outcome.append(request("POST", daemon.url("/write", db="pressure"), body, timeout_s=240).status)

    writer = threading.Thread(target=write)
    writer.start()
    pings = 0
    while writer.is_alive():
        assert daemon.get("/ping", timeout_s=5).status == 204
        pings += 1
        writer.join(0.02)
    # Creating the series may exceed the write timeout. The outcome is then unknown, but the points are stored.
    assert outcome[0] in (204, 504)
    assert pings > 10
    counted = "SELECT count(v) FROM wide"
    wait_until(
        lambda: daemon.rows(counted, db="pressure", epoch="ns", timeout_s=60) == [[0, count]],
        "every point is stored",
        timeout_s=120,
        pause_s=0.5,
    )


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("bad v=NaN 1", "unable to parse 'bad v=NaN 1': invalid number"),
        ("bad v=-inf 1", "unable to parse 'bad v=-inf 1': invalid number"),
        ("bad v=1e999 1", "unable to parse 'bad v=1e999 1': "),
        ("typed v=1i 2", 'partial write: field type conflict: input field "v" on measurement "typed" is type integer'),
    ],
)
def test_unstorable_values_are_rejected(daemon: Daemon, line: str, error: str) -> None:
    assert daemon.write("typed v=1 1", db="pressure").status == 204
    answer = daemon.write(f"{line}\nok v=1 1", db="pressure")
    assert answer.status == 400
    assert error.removeprefix("partial write: ") in answer.json["error"]
    assert daemon.rows("SELECT v FROM ok", db="pressure", epoch="ns") == [[1, 1]]
    assert daemon.rows("SELECT v FROM typed", db="pressure", epoch="ns") == [[1, 1]]

"""A flood of queries is rejected with a retryable error, while writes and metadata changes continue."""

from __future__ import annotations

import contextlib
import resource
import socket
from urllib.parse import urlencode

import pytest

from dsdbd.limits import MAX_RUNNING_QUERIES
from tests.live.daemons import Daemon, wait_until

pytestmark = pytest.mark.slow

BLOCKED_THREADS = """
import threading
from dsdbd import query
finish, never = query.finish, threading.Event()
def blocked(plan, partial, cancelled):
    while plan.calls[0].transforms and not cancelled():
        never.wait(0.05)
    return finish(plan, partial, cancelled)
query.finish = blocked
"""
SLOW = "SELECT holt_winters(mean(v), 1, 0) FROM m WHERE time >= 0 AND time < 4s GROUP BY time(1s)"


def test_queries_beyond_the_limit_are_rejected(tmp_path):
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    if most_files < 4 * MAX_RUNNING_QUERIES:
        pytest.skip("the limit on open files is too low")
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    (tmp_path / "sitecustomize.py").write_text(BLOCKED_THREADS)
    settings = {"http": ["log-enabled = false"], "data": ["query-log-enabled = false"]}
    daemon = Daemon(tmp_path / "node", settings=settings, environ={"PYTHONPATH": str(tmp_path)}).start()
    try:
        daemon.query("CREATE DATABASE d")
        assert daemon.write("m v=1 1\nm v=2 2", db="d", precision="s").status == 204
        message = f"GET /query?{urlencode({'db': 'd', 'q': SLOW})} HTTP/1.1\r\nHost: h\r\n\r\n".encode()
        with contextlib.ExitStack() as stack:
            for _ in range(MAX_RUNNING_QUERIES):
                stack.enter_context(socket.create_connection((daemon.host, daemon.http_port))).sendall(message)
            wait_until(lambda: len(daemon.rows("SHOW QUERIES")) > MAX_RUNNING_QUERIES, "all queries wait", 60, 0.2)
            rejected = daemon.get("/query", db="d", q="SELECT count(v) FROM m")
            assert (rejected.status, rejected.json["code"]) == (503, "overloaded")
            assert int(rejected.headers["Retry-After"]) > 0
            assert daemon.write("new v=1 1900000000", db="d", precision="s").status == 204
            assert daemon.get("/query", q="CREATE DATABASE other").status == 200
        wait_until(lambda: len(daemon.rows("SHOW QUERIES")) == 1, "the queries of closed connections end", 60, 0.2)
        assert daemon.rows("SELECT count(v) FROM new", db="d", epoch="s") == [[0, 1]]
    finally:
        daemon.kill()

"""Endless statements on one database leave a worker, and a CPU, to the statements on another."""

import contextlib
import socket
from urllib.parse import urlencode

import psycopg
import pytest

from tests.live.daemons import free_port, wait_until
from tests.live.sql.workers import UNINTERRUPTIBLE, ask, process_fields, workers

pytestmark = pytest.mark.slow


def test_a_panel_runs_while_reports_hold_all_workers(cluster):
    node = cluster.add(settings={"sql": ["max-concurrent-queries = 2"]}, pgsql_port=free_port()).start()
    node.rows("CREATE DATABASE reports; CREATE DATABASE panels")
    message = f"GET /sql?{urlencode({'db': 'reports', 'q': UNINTERRUPTIBLE})} HTTP/1.1\r\nHost: h\r\n\r\n".encode()
    with contextlib.ExitStack() as stack:
        for _ in range(4):
            stack.enter_context(socket.create_connection((node.host, node.http_port))).sendall(message)
        # The first statements are already listed while they wait for the removal of old temporary files.
        wait_until(lambda: workers(node.process.pid), "the first report has a worker")
        wait_until(lambda: len(node.rows("SHOW QUERIES")) == 5, "the reports have arrived")
        reports = workers(node.process.pid)
        assert len(reports) == 2
        assert ask(node, "SELECT 1", db="panels").json["rows"] == [[1]]
        with psycopg.connect(host=node.host, port=node.pgsql_port, dbname="panels", user="u") as session:
            assert session.execute("SELECT 2").fetchall() == [(2,)]

        def is_stopped():
            return process_fields(reports[0])[0] == "T"

        def is_stopped_by_a_panel():
            with socket.create_connection((node.host, node.http_port)) as link, contextlib.suppress(AssertionError):
                link.sendall(message.replace(b"reports", b"panels"))
                return wait_until(is_stopped, "the report pauses", 1, 0.005)

        wait_until(is_stopped_by_a_panel, "the report pauses", 60)
        wait_until(lambda: not is_stopped(), "the report continues")
    wait_until(lambda: not any(map(process_fields, reports)), "the cancelled reports end, even if they are paused")

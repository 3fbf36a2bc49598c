"""`dsdb top` against real nodes: on a terminal, and for scripts."""

from __future__ import annotations

import json
import threading
from typing import TYPE_CHECKING

import pytest

from tests.cli.terminals import Terminal
from tests.live.coordinator.test_running_queries import SLOW, running
from tests.live.daemons import wait_until
from tests.live.released import released_environ

if TYPE_CHECKING:
    from tests.cli.conftest import Run
    from tests.live.daemons import Cluster, Daemon

pytestmark = pytest.mark.slow


def shown(terminal: Terminal, text: str) -> None:
    """Wait until ``text`` is on the screen. Resizing forces a full redraw, which prints strings unfragmented."""
    rows = 40

    def is_shown() -> bool:
        nonlocal rows
        rows = 81 - rows
        seen = len(terminal.screen)
        terminal.resize(rows, 160)
        terminal.read(0.5)
        return text in terminal.screen[seen:]

    wait_until(is_shown, f"{text!r} is on the screen: {terminal.screen[-5000:]!r}")


def test_query_is_listed_and_killed_while_node_is_down(
    cluster: Cluster,
    shell_environment: dict[str, str],
) -> None:
    first, second, third = cluster.grow(3)
    first.query("CREATE DATABASE d WITH DURATION INF REPLICATION 3 SHARD DURATION 300h NAME p")
    lines = "\n".join(f"m v={hour * hour % 37} {hour * 3600 * 10**9}" for hour in range(900))
    assert first.write(lines, db="d", consistency="all").status == 204
    querying = threading.Thread(target=lambda: first.query(SLOW, db="d", timeout_s=100))
    querying.start()
    wait_until(lambda: running_at(first), "the query runs")
    terminal = Terminal(["top", "-host", second.address, "-interval", "0.2"], shell_environment)
    try:
        shown(terminal, "SELECT holt_winters(")
        third.kill()
        shown(terminal, f"{third.address} is unreachable")
        terminal.send("k")
        shown(terminal, f"Kill query {running_at(first)[0][0]} from 127.0.0.1 on {first.address}? y/n")
        terminal.send("n")
        shown(terminal, "q quit")
        assert running_at(first)
        terminal.send("ky")
        querying.join(30)
        assert not running_at(first)
        second.kill()
        shown(terminal, f"{second.address} is unreachable")
        shown(terminal, first.address)
        terminal.send("q")
        assert terminal.wait() == 0
    finally:
        terminal.close()


def running_at(daemon: Daemon) -> list[list[object]]:
    return [row for row in running(daemon) if str(row[1]).startswith("SELECT")]


def test_batch_mode_prints_once_and_fails_if_node_is_down(
    cluster: Cluster,
    dsdb: Run,
) -> None:
    daemon = cluster.add().start()
    printed = dsdb("top", "-port", daemon.http_port)
    assert printed.returncode == 0, printed
    assert "\x1b" not in printed.stdout
    assert daemon.address in printed.stdout
    twice = dsdb("top", "-port", daemon.http_port, "-n", 2, "-interval", 0.1, "-format", "json")
    assert [json.loads(line)["nodes"][0]["tcp_addr"] for line in twice.stdout.splitlines()] == [daemon.address] * 2
    daemon.kill()
    assert dsdb("top", "-port", daemon.http_port, "-host", "127.0.0.1").returncode == 2


def test_node_running_first_release_is_reported(
    cluster: Cluster,
    dsdb: Run,
) -> None:
    old = cluster.add(environ=released_environ()).start()
    printed = dsdb("top", "-port", old.http_port)
    assert "the connected node runs an older version" in printed.stdout, printed
    new = cluster.add(join=[old.meta_address]).start()

    def names_old() -> bool:
        return f"{old.address} runs an older version" in dsdb("top", "-port", new.http_port).stdout

    wait_until(names_old, "the new node reports the older version")

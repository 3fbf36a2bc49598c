"""A running daemon reloads its configuration on SIGHUP, and each reloadable setting takes effect immediately."""

from __future__ import annotations

import signal
import socket
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from dsdbd.config.schema.table import SECTIONS
from tests.live.coordinator.test_running_queries import Stalled
from tests.live.daemons import request, wait_until

if TYPE_CHECKING:
    from collections.abc import Callable

    from tests.live.daemons import Cluster, Daemon

pytestmark = pytest.mark.slow
BIG = "SELECT v, s FROM big"


def reload(daemon: Daemon, *settings: tuple[str, str], said: str = "configuration reloaded") -> str:
    """Reload the daemon with exactly these settings, and return the resulting log output."""
    daemon.settings = {}
    for section, line in settings:
        daemon.settings.setdefault(section, []).append(line)
    daemon.write_config()
    before = len(daemon.log)
    assert daemon.process is not None
    daemon.process.send_signal(signal.SIGHUP)
    wait_until(lambda: said in daemon.log[before:], said)
    return daemon.log[before:]


def answer(daemon: Daemon, statement: str) -> str:
    return daemon.get("/query", q=statement, db="d").body.decode()


def hides_statements(daemon: Daemon) -> bool:
    daemon.rows("SHOW TAG KEYS ON d FROM unlogged")
    return '"event": "statement", "text": "SHOW TAG KEYS ON d FROM unlogged"' not in daemon.log


def limits_queries(daemon: Daemon) -> bool:
    with Stalled(daemon.host, daemon.http_port, BIG):
        return "max-concurrent-queries limit exceeded" in answer(daemon, "SELECT v FROM m")


def logs_slow_queries(daemon: Daemon) -> bool:
    answer(daemon, BIG)
    return "slow query" in daemon.log


def asks_users(daemon: Daemon) -> bool:
    daemon.query("CREATE USER a WITH PASSWORD 'Sesame' WITH ALL PRIVILEGES")
    refused = daemon.get("/query", q="SHOW DATABASES")
    return refused.status == 401 and daemon.get("/query", q="SHOW DATABASES", u="a", p="Sesame").status == 200


def names_realm(daemon: Daemon) -> bool:
    return 'realm="cellar"' in daemon.get("/query", q="SHOW DATABASES").headers["WWW-Authenticate"]


def knows_tokens(daemon: Daemon) -> bool:
    refused = request("GET", daemon.url("/query", q="SHOW DATABASES"), headers={"Authorization": "Bearer x.y.z"})
    return refused.status == 401 and b"bearer auth disabled" not in refused.body


def limits_bodies(daemon: Daemon) -> bool:
    form = {"Content-Type": "application/x-www-form-urlencoded"}
    query = request("POST", daemon.url("/query"), b"q=SHOW+DATABASES&pretty=false", form)
    return {daemon.write("m v=1 1111111111111111", db="d").status, query.status} == {413}


def limits_connections(daemon: Daemon) -> bool:
    ping, at = b"GET /ping HTTP/1.1\r\nHost: x\r\n\r\n", (daemon.host, daemon.http_port)
    with socket.create_connection(at, timeout=10) as first, socket.create_connection(at, timeout=10) as second:
        first.sendall(ping)
        assert first.recv(1000).startswith(b"HTTP/1.1 204")
        try:
            second.sendall(ping)
            return second.recv(100) == b""
        except ConnectionError:
            return True


def logs_less(daemon: Daemon) -> bool:
    wait_until(lambda: not _is_logged(daemon), "requests are not logged any more")
    return True


def _is_logged(daemon: Daemon) -> bool:
    before = len(daemon.log)
    daemon.get("/ping")
    return "/ping" in daemon.log[before:]


def knows_functions(daemon: Daemon) -> bool:
    return daemon.get("/sql", q="SELECT twice(21.5)", format="csv").body == b"twice(21.5)\n43\n"


FUNCTIONS = Path(__file__).with_name("sql_functions.py")
USERS = ("http", "auth-enabled = true")
EFFECTS: dict[tuple[str, str], Callable[[Daemon], bool]] = {
    ("data", "series-limit = 1"): lambda daemon: b"limit of 1 series" in daemon.write("m,t=c v=1 3", db="d").body,
    ("data", "query-log-enabled = false"): hides_statements,
    ("cluster", "max-concurrent-queries = 1"): limits_queries,
    ("cluster", 'query-timeout = "1ms"'): lambda daemon: "query-timeout limit exceeded" in answer(daemon, BIG),
    ("cluster", 'log-queries-after = "1ms"'): logs_slow_queries,
    ("cluster", "max-select-point = 1"): lambda daemon: "max-select-point limit" in answer(daemon, "SELECT v FROM m"),
    ("cluster", "max-select-series = 1"): lambda daemon: "max-select-series" in answer(daemon, "SELECT v FROM m"),
    ("cluster", "max-select-buckets = 1"): lambda daemon: (
        "max-select-buckets" in answer(daemon, "SELECT count(v) FROM m WHERE time >= 0 AND time < 9s GROUP BY time(1s)")
    ),
    ("http", "max-row-limit = 1"): lambda daemon: len(daemon.rows("SELECT v FROM m", db="d")) == 1,
    ("http", "max-body-size = 20"): limits_bodies,
    ("http", "max-connection-limit = 1"): limits_connections,
    # This must precede USERS, because authentication remains required briefly after it is disabled.
    ("sql", f'functions-file = "{FUNCTIONS}"'): knows_functions,
    USERS: asks_users,
    ("http", 'realm = "cellar"'): names_realm,
    ("http", 'shared-secret = "0123456789abcdef0123456789abcdef"'): knows_tokens,
    ("logging", 'level = "warning"'): logs_less,
}


def test_each_reloadable_setting_takes_effect(cluster: Cluster) -> None:
    marked = {
        (section.name, key)
        for section in SECTIONS.values()
        for key, setting in section.settings.items()
        if setting.reloads
    }
    assert {(section, line.partition(" ")[0]) for section, line in EFFECTS} == marked
    daemon = cluster.add().start()
    daemon.rows("CREATE DATABASE d")
    assert daemon.write("m,t=a v=1 1\nm,t=b v=1 2", db="d").status == 204
    text = "x" * 60
    assert daemon.write("\n".join(f'big v={at},s="{text}" {at}' for at in range(50_000)), db="d").status == 204
    # An invalid configuration changes nothing, and settings that need a restart are logged.
    said = reload(daemon, ("http", "max-row-limit = nothing"), said="configuration not reloaded")
    assert "max-row-limit" in said
    said = reload(daemon, ("http", "log-enabled = false"), said="changed settings need a restart")
    assert "[http] log-enabled = false" in said
    assert len(daemon.rows("SELECT v FROM m", db="d")) == 2
    for setting, has_effect in EFFECTS.items():
        also = [USERS] if setting[1].startswith(("realm", "shared-secret")) else []
        said = reload(daemon, *also, setting)
        assert "0123456789abcdef" not in said
        assert has_effect(daemon), setting

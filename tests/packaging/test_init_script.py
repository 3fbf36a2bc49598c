"""Tests of packaging/init.d/dsdb with a fake daemon, in a temporary directory."""

from __future__ import annotations

import codecs
import getpass
import grp
import json
import os
import re
import resource
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.helpers.tools import needs
from tests.live.daemons import wait_until

REPOSITORY = Path(__file__).resolve().parents[2]

SCRIPT = REPOSITORY / "packaging" / "init.d" / "dsdb"

pytestmark = [
    pytest.mark.slow,
    pytest.mark.debian,
    needs("start-stop-daemon"),
]


def is_alive(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] not in "ZX"
    except FileNotFoundError:
        return False


@dataclass
class Node:
    """One service of the init script; its files are below ``tree``."""

    tree: Path
    name: str

    @property
    def pid_file(self) -> Path:
        return self.tree / "run" / f"{self.name}.pid"

    @property
    def log(self) -> Path:
        return self.tree / "log" / f"{self.name}.log"

    @property
    def pid(self) -> int:
        return int(self.pid_file.read_text())

    def write_defaults(self, **settings: str) -> None:
        values = {
            "DAEMON": str(self.tree / "dsdbd"),
            "CONFIG": str(self.tree / "dsdb.conf"),
            "PIDFILE": str(self.pid_file),
            "STDERR": str(self.log),
            "USER": getpass.getuser(),
            "GROUP": grp.getgrgid(os.getgid()).gr_name,
            "NOFILE": "1024",
            **settings,
        }
        lines = [f"{key}='{value}'\n" for key, value in values.items()]
        (self.tree / "etc" / "default" / self.name).write_text("".join(lines))

    def __call__(self, verb: str) -> subprocess.CompletedProcess[str]:
        script = self.tree / "etc" / "init.d" / self.name
        return subprocess.run([script, verb], capture_output=True, text=True, timeout=60, stdin=subprocess.DEVNULL)


@pytest.fixture
def make_node(tmp_path: Path) -> Iterator[Callable[[str], Node]]:
    for directory in ("etc/default", "etc/init.d"):
        (tmp_path / directory).mkdir(parents=True)
    (tmp_path / "dsdb.conf").write_text("")
    daemon = tmp_path / "dsdbd"
    source = Path(__file__).with_name("standin.py")
    daemon.write_text(f'#!/bin/sh\nexec "{sys.executable}" "{source}" "$@"\n')
    daemon.chmod(0o755)
    nodes: list[Node] = []

    def make(name: str = "dsdb") -> Node:
        (tmp_path / "etc" / "init.d" / name).symlink_to(SCRIPT)
        node = Node(tmp_path, name)
        node.write_defaults()
        nodes.append(node)
        return node

    yield make
    for node in nodes:
        node.write_defaults(STOP_TIMEOUT="1")
        node("stop")


@pytest.fixture
def node(make_node: Callable[[str], Node]) -> Node:
    return make_node("dsdb")


def test_start_status_restart_and_stop(node: Node) -> None:
    assert node("status").returncode == 3
    started = node("start")
    assert started.returncode == 0, started.stderr
    first = node.pid
    assert f"started, process id {first}" in started.stdout
    status = node("status")
    assert (status.returncode, status.stdout) == (0, f"dsdb: running with process id {first}\n")
    again = node("start")
    assert (again.returncode, node.pid) == (0, first)
    assert "already running" in again.stdout
    assert node("restart").returncode == 0
    second = node.pid
    assert second != first
    assert not is_alive(first)
    assert node("force-reload").returncode == 0
    assert node.pid != second
    stopped = node("stop")
    assert (stopped.returncode, stopped.stdout) == (0, "dsdb: stopped\n")
    assert not node.pid_file.exists()
    assert node("status").returncode == 3
    assert node("stop").returncode == 0


def test_try_restart_leaves_a_stopped_service_stopped(node: Node) -> None:
    assert node("try-restart").returncode == 3
    node("start")
    first = node.pid
    assert node("try-restart").returncode == 0
    assert node.pid != first


def test_invalid_configuration_does_not_stop_running_daemon(node: Node) -> None:
    node("start")
    first = node.pid
    (node.tree / "dsdb.conf").write_text("line 3 has a problem")
    for verb in ("restart", "try-restart", "force-reload", "configtest"):
        refused = node(verb)
        assert (refused.returncode, node.pid) == (6, first)
        assert "not restarting, because the configuration has errors: line 3 has a problem" in refused.stderr


def test_reload_signals_the_running_daemon(node: Node) -> None:
    stopped = node("reload")
    assert (stopped.returncode, stopped.stderr) == (7, "dsdb: not running\n")
    node("start")
    first = node.pid
    assert node("reload").returncode == 0
    report = node.pid_file.with_suffix(".json")
    wait_until(lambda: report.read_text().endswith('"reloaded": true}'), "the daemon has reloaded")
    assert node.pid == first
    assert node("status").returncode == 0


def test_options_are_joined_split_into_words_and_not_expanded(node: Node) -> None:
    node.write_defaults(INFLUXD_OPTS="-join dsdb1:8091", DSDB_OPTS="-say /*", DSDBD_OPTS="-hostname x", NOFILE="1000")
    with (node.tree / "etc" / "default" / "dsdb").open("a") as file:
        file.write("DSDB_TEST_SETTING=seen\n")
    assert node("start").returncode == 0
    facts = json.loads(node.pid_file.with_suffix(".json").read_text())
    expected = ["-pidfile", str(node.pid_file), "-config", str(node.tree / "dsdb.conf")]
    assert facts["argv"] == [*expected, "-join", "dsdb1:8091", "-say", "/*", "-hostname", "x"]
    assert facts["setting"] == "seen"
    limits = Path(f"/proc/{node.pid}/limits").read_text()
    assert "Max open files            1000" in limits


def test_settings_saved_on_windows_are_read(node: Node) -> None:
    settings = node.tree / "etc" / "default" / "dsdb"
    text = f'INFLUXD_OPTS="-join dsdb1:8091"\n\n{settings.read_text()}DSDB_TEST_SETTING=seen\n'
    settings.write_bytes(codecs.BOM_UTF8 + text.replace("\n", "\r\n").encode())
    started = node("start")
    assert (started.returncode, started.stderr) == (0, "")
    facts = json.loads(node.pid_file.with_suffix(".json").read_text())
    assert (facts["argv"][-2:], facts["setting"]) == (["-join", "dsdb1:8091"], "seen")


def test_lower_open_file_limit_is_reported_and_used(node: Node) -> None:
    node.write_defaults(NOFILE="99999999999")
    result = node("start")
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    assert result.returncode == 0
    assert f"only {hard} open files instead of 99999999999" in result.stderr
    assert re.search(rf"^Max open files\s+{hard}\s", Path(f"/proc/{node.pid}/limits").read_text(), re.MULTILINE)


def test_a_stale_pid_file_never_stops_a_foreign_process(node: Node) -> None:
    with subprocess.Popen(["sleep", "600"]) as stranger:
        try:
            node.pid_file.parent.mkdir()
            node.pid_file.write_text(f"{stranger.pid}\n")
            assert node("status").returncode == 1
            assert node("stop").returncode == 0
            assert stranger.poll() is None
            node.pid_file.write_text(f"{stranger.pid}\n")
            assert node("start").returncode == 0
            assert node.pid != stranger.pid
            assert node("stop").returncode == 0
            assert stranger.poll() is None
        finally:
            stranger.kill()


@pytest.mark.parametrize("content", ["", "not a number\n", "-1\n", "99999999999\n"])
def test_corrupt_pid_file_is_replaced(node: Node, content: str) -> None:
    node.pid_file.parent.mkdir()
    node.pid_file.write_text(content)
    assert node("status").returncode == 1
    assert node("start").returncode == 0
    assert is_alive(node.pid)


def test_status_is_dead_after_a_kill_and_start_recovers(node: Node) -> None:
    node("start")
    killed = node.pid
    os.kill(killed, signal.SIGKILL)
    wait_until(lambda: not is_alive(killed), "the daemon is gone")
    status = node("status")
    assert status.returncode == 1
    assert "exited abnormally" in status.stdout
    assert node("start").returncode == 0
    assert node("status").returncode == 0


def test_startup_failure_is_reported_with_log_tail(node: Node) -> None:
    node.write_defaults(DSDB_OPTS="-say earlier")
    node("start")
    node("stop")
    node.write_defaults(DSDB_OPTS="-mode die -say now", START_TIMEOUT="3600")
    result = node("start")
    assert result.returncode == 1
    assert "the daemon exited during startup" in result.stderr
    assert "  now\n  the configuration has a problem\n" in result.stderr
    assert "earlier" not in result.stderr
    assert node("status").returncode == 3


def test_slow_starting_daemon_is_not_killed(node: Node) -> None:
    node.write_defaults(DSDB_OPTS="-mode silent", START_TIMEOUT="1")
    result = node("start")
    assert result.returncode == 0
    assert "not ready after 1 s" in result.stdout
    assert node("status").returncode == 0


def test_a_daemon_that_ignores_sigterm_is_killed(node: Node) -> None:
    node.write_defaults(DSDB_OPTS="-mode stubborn", STOP_TIMEOUT="1")
    node("start")
    pid = node.pid
    result = node("stop")
    assert result.returncode == 0
    assert f"killing process {pid}" in result.stderr
    assert not is_alive(pid)
    assert not node.pid_file.exists()


def test_stop_waits_for_process_exit(node: Node) -> None:
    node.write_defaults(DSDB_OPTS="-mode lingers")
    node("start")
    pid = node.pid
    assert node("stop").returncode == 0
    assert not is_alive(pid)


def test_two_instances_run_side_by_side(make_node: Callable[[str], Node]) -> None:
    one, two = make_node("dsdb"), make_node("dsdb-two")
    assert one("start").returncode == two("start").returncode == 0
    assert one.pid != two.pid
    assert two.log.exists()
    assert one("stop").returncode == 0
    assert two("status").returncode == 0


def test_runlevel_link_controls_same_service(node: Node) -> None:
    node("start")
    runlevel = node.tree / "etc" / "rc0.d"
    runlevel.mkdir()
    link = runlevel / "K01dsdb"
    link.symlink_to("../init.d/dsdb")
    assert subprocess.run([link, "stop"], capture_output=True, timeout=60).returncode == 0
    assert node("status").returncode == 3


def test_a_failed_start_reports_its_reason(node: Node) -> None:
    node.write_defaults(DAEMON="/nonexistent/dsdbd")
    result = node("start")
    assert (result.returncode, "/nonexistent/dsdbd is missing" in result.stderr) == (5, True)
    node.write_defaults(CONFIG="/nonexistent/dsdb.conf")
    result = node("start")
    assert (result.returncode, "/nonexistent/dsdb.conf cannot be read" in result.stderr) == (4, True)
    node.write_defaults(PIDFILE="/proc/no/dsdb.pid")
    assert node("start").returncode == 5
    if os.getuid() == 0:
        node.write_defaults(USER="nobody-of-that-name")
        result = node("start")
        assert (result.returncode, "nobody-of-that-name does not exist" in result.stderr) == (5, True)
    (node.tree / "etc" / "default" / "dsdb").write_text("DSDB_OPTS='unfinished\n")
    assert node("status").returncode == 6


def test_version_and_unknown_commands(node: Node) -> None:
    version = node("version")
    assert (version.returncode, version.stdout) == (0, "DSDB v0\n")
    wrong = node("begin")
    assert wrong.returncode == 2
    assert "start|stop|status|restart" in wrong.stderr

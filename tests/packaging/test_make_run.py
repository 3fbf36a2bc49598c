"""`make run` beside other servers, and what it installs."""

from __future__ import annotations

import contextlib
import ctypes
import os
import re
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.helpers.tools import require
from tests.live.daemons import Daemon, request, wait_until

pytestmark = pytest.mark.slow

REPOSITORY = Path(__file__).resolve().parents[2]
_CLONE_NEWNET = 0x40000000


@pytest.fixture
def checkout(tmp_path: Path) -> Iterator[Path]:
    """A directory for `make run`. The test runs in its own network namespace, where the default ports are free."""
    ip, directory = require("ip"), tmp_path / "my clone"
    directory.mkdir()
    for name in ("Makefile", "packaging", "dsdbd"):
        (directory / name).symlink_to(REPOSITORY / name)
    (directory / ".venv").symlink_to(sys.prefix)
    libc = ctypes.CDLL(None)
    with Path("/proc/thread-self/ns/net").open() as original:
        if libc.unshare(_CLONE_NEWNET):
            pytest.skip("this user cannot create a network namespace")
        try:
            subprocess.run([ip, "link", "set", "lo", "up"], check=True)
            yield directory
        finally:
            assert libc.setns(original.fileno(), _CLONE_NEWNET) == 0


@contextlib.contextmanager
def make_run(checkout: Path, **variables: str) -> Iterator[str]:
    """Yield the output once the node is announced or has failed, then press Ctrl-C."""
    log = checkout / "log"
    log.unlink(missing_ok=True)
    with log.open("w") as out:
        make = subprocess.Popen(
            ["make", "-o", "setup", "run"],
            cwd=checkout,
            env={"PATH": os.environ["PATH"], "HOME": str(checkout), **variables},
            stdout=out,
            stderr=out,
            start_new_session=True,
            preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),
        )
    try:
        wait_until(lambda: make.poll() is not None or "Shell: " in log.read_text(), "the announcement", 120)
        yield log.read_text()
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(make.pid, signal.SIGINT)
        make.wait(60)
    assert "Traceback" not in log.read_text()


def execute(checkout: Path, output: str, statement: str) -> str:
    """Run a statement with the announced shell command."""
    (command,) = re.findall(r"^Shell: (.*)", output, re.MULTILINE)
    return subprocess.check_output([*command.split(), "-execute", statement], cwd=checkout, text=True, timeout=60)


@pytest.mark.root
def test_the_data_survives_another_server_starting_and_stopping(checkout: Path) -> None:
    with make_run(checkout) as output:
        assert "Open http://localhost:8088/\n" in output
        execute(checkout, output, "CREATE DATABASE d\nuse d\ninsert m v=42 7")
        with make_run(checkout) as second:
            assert "DSDB is running" not in second
    with contextlib.ExitStack() as other:
        for port in (8083, 8086, 8088, 8091, 9071, 9091):
            other.enter_context(socket.create_server(("127.0.0.1", port)))
        with make_run(checkout) as output:
            assert "Open http://localhost:9088/\n" in output
            assert "port 10071\nAnother server uses port 8088" in output
            assert "address not served" not in output
            assert "7\t42" in execute(checkout, output, "use d\ninsert m v=43 8\nSELECT v FROM m")
    with make_run(checkout) as output:
        assert "Open http://localhost:8088/\n" in output
        assert "7\t42\n8\t43" in execute(checkout, output, "SELECT v FROM d..m")


@pytest.mark.root
def test_address_variables_are_honored(checkout: Path) -> None:
    variables = {
        "DSDB_META_BIND_ADDRESS": "127.0.0.2:7001",
        "INFLUXDB_HTTP_BIND_ADDRESS": ":8091",
        "DSDB_HTTP_ALIAS_BIND_ADDRESS": ":7003",
        "DSDB_ADMIN_PORT": "7004",
        "DSDB_SQL_PGSQL_BIND_ADDRESS": '""',
    }
    with make_run(checkout, **variables) as output:
        assert "Open http://localhost:8091/\n" in output
        assert "PostgreSQL" not in output
        assert "127.0.0.2:9091\t127.0.0.2:7001" in execute(checkout, output, "SHOW SERVERS")
        assert [request("GET", f"http://127.0.0.1:{port}/ping").status for port in (7003, 7004)] == [204, 204]


@pytest.mark.root
def test_another_server_at_the_requested_address_is_not_announced(checkout: Path, tmp_path: Path) -> None:
    other = Daemon(tmp_path / "other", http_port=8088, meta_port=8091, installed=True).start()
    try:
        for address, error in ((":8088", "the port is in use"), ("localhost:x", "DSDB_HTTP_BIND_ADDRESS")):
            with make_run(checkout, DSDB_HTTP_BIND_ADDRESS=address) as output:
                assert error in output
                assert "DSDB is running" not in output
    finally:
        other.kill()


def test_each_target_installs_only_what_is_missing(tmp_path: Path) -> None:
    def installs(*words: str) -> list[str]:
        command = ["make", "--dry-run", f"VENV={tmp_path}", *words]
        plan = subprocess.check_output(command, cwd=REPOSITORY, env={"PATH": os.environ["PATH"]}, text=True)
        return re.findall(r"install.py|--requirement", plan)

    assert installs("run") == ["install.py"]
    assert installs("lint") == ["install.py", "--requirement"]
    assert installs("-o", "setup", "run") == installs("-o", "setup", "lint") == []
    (tmp_path / ".run-stamp").touch()
    assert (installs("run"), installs("lint")) == ([], ["--requirement"])

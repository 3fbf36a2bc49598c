"""Fixtures for a real InfluxDB 1.x server and for running the CLI as a process."""

from __future__ import annotations

import os
import socket
import subprocess
import sys
import uuid
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path

import pytest

from tests.live.preloaded import run_cli
from tests.reference.servers import influxd as reference
from tests.reference.servers.influxd import Influxd

REPOSITORY = Path(__file__).resolve().parents[2]
RUN_TIMEOUT_S = 60.0


@pytest.fixture(scope="package")
def influxd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Influxd]:
    with reference.influxd(tmp_path_factory.mktemp("influxd")) as server:
        yield server


@pytest.fixture
def influxd_auth(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Influxd]:
    """Start a separate server with authentication, because a user created by one test would lock out the next."""
    with reference.influxd(tmp_path_factory.mktemp("influxd-auth"), auth=True) as server:
        yield server


@pytest.fixture
def closed_ports() -> Iterator[tuple[int, int]]:
    """Reserve two ports that refuse connections, because they are bound but not listening."""
    with socket.socket() as first, socket.socket() as second:
        for bound in (first, second):
            bound.bind(("127.0.0.1", 0))
        yield first.getsockname()[1], second.getsockname()[1]


@pytest.fixture
def shell_environment(tmp_path: Path) -> dict[str, str]:
    """Return a CLI environment whose home directory is inside the test's directory."""
    home = tmp_path / "home"
    home.mkdir()
    kept = {name: os.environ[name] for name in ("PATH", "LANG") if name in os.environ}
    return {**kept, "HOME": str(home), "TERM": "xterm", "PYTHONPATH": str(REPOSITORY), "PYTHONUTF8": "1"}


Run = Callable[..., subprocess.CompletedProcess[str]]


@pytest.fixture
def dsdb(shell_environment: dict[str, str], tmp_path: Path) -> Run:
    """Return a function that runs `dsdb` with the given arguments. Standard input is empty by default."""

    def run(
        *words: object, stdin: str = "", environ: Mapping[str, str] | None = None
    ) -> subprocess.CompletedProcess[str]:
        if not environ:
            return run_cli(*words, stdin=stdin, environ=shell_environment, directory=tmp_path, timeout_s=RUN_TIMEOUT_S)
        # Some variables take effect only when the interpreter starts.
        command: Sequence[str] = [sys.executable, "-m", "dsdb_cli.main", *map(str, words)]
        return subprocess.run(
            command,
            input=stdin,
            capture_output=True,
            text=True,
            timeout=RUN_TIMEOUT_S,
            cwd=tmp_path,
            env={**shell_environment, **environ},
            check=False,
        )

    return run


@pytest.fixture
def database(influxd: Influxd, dsdb: Run) -> Iterator[str]:
    """Create an empty database for one test."""
    name = f"t{uuid.uuid4().hex[:12]}"
    assert dsdb("-port", influxd.port, "-execute", f"CREATE DATABASE {name}").returncode == 0
    yield name
    dsdb("-port", influxd.port, "-execute", f"DROP DATABASE {name}")

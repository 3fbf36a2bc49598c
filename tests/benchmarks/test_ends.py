"""A benchmark stops its servers when it receives a termination signal."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.live.daemons import wait_until


def servers(root: Path, benchmark: int) -> set[int]:
    """Return the IDs of processes, other than the benchmark, that have files open under ``root``."""
    found = set()
    for link in Path("/proc").glob("[0-9]*/fd/*"):
        with contextlib.suppress(OSError):
            if link.readlink().is_relative_to(root):
                found.add(int(link.parts[2]))
    return found - {benchmark}


@pytest.mark.slow
@pytest.mark.parametrize(("program", "number"), [("household", signal.SIGINT), ("cluster_times", signal.SIGTERM)])
def test_signal_stops_all_servers(tmp_path: Path, program: str, number: signal.Signals) -> None:
    options = {"household": ["--only", "one-point", "--systems", "dsdb", "--work", str(tmp_path), "--items", "5"]}
    command = [sys.executable, "-m", f"benchmarks.{program}", *options.get(program, [])]
    # Without this variable, a benchmark starts the installed daemon, as it does for a user.
    environ = {name: value for name, value in os.environ.items() if name != "PYTEST_VERSION"}
    with subprocess.Popen(
        command, env=environ | {"TMPDIR": str(tmp_path)}, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
    ) as process:
        wait_until(lambda: servers(tmp_path, process.pid), "a server runs", 120)
        process.send_signal(number)
        assert process.wait(120) == 128 + number
    assert not servers(tmp_path, process.pid)
    assert not list(tmp_path.iterdir())

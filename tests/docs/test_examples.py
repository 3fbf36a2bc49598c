"""Runs the InfluxQL tutorial and the cluster of the README, and compares their output with the pages."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.docs.readme import REPOSITORY, blocks, normalised, section, steps
from tests.live.daemons import Daemon, free_port, wait_until
from tests.packaging.manual.pages import command, fill

pytestmark = pytest.mark.slow


def bash(script: str) -> list[str]:
    return ["bash", "-c", fill(script, {".venv/bin": str(Path(sys.executable).parent)})]


def output(script: str, home: Path, typed: str = "") -> str:
    environ = {**os.environ, "HOME": str(home)}
    done = subprocess.run(bash(script), input=typed, capture_output=True, text=True, timeout=60, env=environ)
    return normalised(done.stdout + done.stderr)


def test_the_influxql_tutorial_has_the_expected_output(tmp_path: Path) -> None:
    page = (REPOSITORY / "docs" / "getting-started" / "influxql.md").read_text(encoding="utf-8")
    lines = "".join(blocks(page, "text")).splitlines(keepends=True)
    typed = "".join(line.removeprefix("> ") for line in lines if line.startswith("> "))
    shown = "".join(line for line in lines if not line.startswith("> "))
    assert "SELECT" in typed
    shell = command("getting-started/influxql", "dsdb -precision")
    daemon = Daemon(tmp_path).start()
    try:
        assert output(f"{shell} -host {daemon.address}", tmp_path, typed) == normalised(shown)
    finally:
        daemon.kill()


def test_the_nodes_of_the_readme_form_a_cluster(tmp_path: Path) -> None:
    def without_ids(servers: str) -> list[str]:
        return sorted(re.sub(r"(?m)^\d+ ", "", normalised(servers)).splitlines())

    text = section((REPOSITORY / "README.md").read_text(encoding="utf-8"), "Run a cluster")
    text = fill(text, {"127.0.0.": "127.87.0.", ":8088": f":{free_port()}", ":8091": f":{free_port()}"})
    (start,), (show,) = blocks(text, "sh"), steps(text)
    with subprocess.Popen(bash(start + "wait"), cwd=tmp_path, start_new_session=True) as terminal:
        try:
            wait_until(
                lambda: without_ids(output(show.command, tmp_path)) == without_ids(show.output),
                "SHOW SERVERS lists the nodes of the README",
                timeout_s=60,
                pause_s=0.5,
            )
        finally:
            os.killpg(terminal.pid, signal.SIGKILL)

"""Tests of the quick start: runs every command on free ports in a temporary directory and compares its output."""

from __future__ import annotations

import contextlib
import os
import re
import signal
import socket
import subprocess
import time
import urllib.request
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from dsdbd.config import Flags, load_config
from tests.docs.readme import REPOSITORY, Step, blocks, matches, quote_is_open, section, steps
from tests.helpers.tools import needs
from tests.live.daemons import free_port
from tests.packaging.manual.pages import block

if TYPE_CHECKING:
    from collections.abc import Iterator

README = (REPOSITORY / "README.md").read_text(encoding="utf-8")
TOUR = steps((REPOSITORY / "docs" / "getting-started" / "quick-start.md").read_text(encoding="utf-8"))
NODE_PORTS = (8088, 8188, 8288)
META_PORT_OFFSET = 3
READY_TIMEOUT_S = 60.0
STEP_TIMEOUT_S = 60.0


def free_base_port() -> int:
    """Find a port P such that P, P + 100, P + 200 and the meta ports three above each are free."""
    for _ in range(200):
        with contextlib.ExitStack() as held:
            base = free_port()
            try:
                for index in range(len(NODE_PORTS)):
                    for port in (base + 100 * index, base + 100 * index + META_PORT_OFFSET):
                        held.enter_context(socket.socket()).bind(("", port))
            except OSError:
                continue
        return base
    raise AssertionError("no six free ports in a row of hundreds")


@dataclass
class Tour:
    """Runs the commands of the tour, with the ports and directories of this test instead of those on the page."""

    directory: Path
    base: int = field(default_factory=free_base_port)
    terminal: subprocess.Popen[bytes] | None = None

    def own_ports(self, text: str) -> str:
        for index, port in enumerate(NODE_PORTS):
            text = text.replace(str(port + META_PORT_OFFSET), str(self.base + 100 * index + META_PORT_OFFSET))
            text = text.replace(str(port), str(self.base + 100 * index))
        return text

    def own(self, command: str) -> str:
        """Replace the ports of a command by those of this test; a default port becomes an explicit flag."""
        command = command.replace(".venv/bin/dsdb demo", f".venv/bin/dsdb demo -base-port {self.base}")
        command = re.sub(r"\.venv/bin/dsdb (?=-(?!port))", f".venv/bin/dsdb -port {self.base} ", command)
        return self.own_ports(command)

    def start(self, step: Step) -> None:
        """Start a command that runs until Ctrl-C, and wait until its last node is ready."""
        self.end()
        is_demo = "demo" in step.command
        script = self.own(step.command) if is_demo else f"make -o setup run CURDIR={self.directory}"
        with (self.directory / "terminal.log").open("wb") as log:
            self.terminal = subprocess.Popen(
                ["bash", "-c", script],
                cwd=REPOSITORY,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env={
                    **os.environ,
                    # An empty variable would count as not set; the address of the API needs no other port.
                    "DSDB_HTTP_ALIAS_BIND_ADDRESS": f"localhost:{self.base}",
                    "DSDB_BIND_ADDRESS": f"localhost:{self.base}",
                    "DSDB_HTTP_BIND_ADDRESS": f"localhost:{self.base}",
                    "DSDB_META_HTTP_BIND_ADDRESS": f"localhost:{self.base + META_PORT_OFFSET}",
                    "DSDB_ADMIN_ENABLED": "false",
                    "TMPDIR": str(self.directory),
                },
                start_new_session=True,
            )
        self.wait_ready(self.base + (200 if is_demo else 0))
        self.wait_text("Ctrl-C" if is_demo else f"Open http://localhost:{self.base}/\n")

    def wait_ready(self, port: int) -> None:
        deadline_s = time.monotonic() + READY_TIMEOUT_S
        while True:
            with contextlib.suppress(OSError), urllib.request.urlopen(f"http://127.0.0.1:{port}/ready", timeout=2):
                return
            assert time.monotonic() < deadline_s, self.log()
            time.sleep(0.05)

    def wait_text(self, text: str) -> None:
        deadline_s = time.monotonic() + READY_TIMEOUT_S
        while text not in self.log():
            assert time.monotonic() < deadline_s, self.log()
            time.sleep(0.05)

    def log(self) -> str:
        return (self.directory / "terminal.log").read_text(encoding="utf-8", errors="replace")[-4000:]

    def run(self, step: Step) -> str:
        done = subprocess.run(
            ["bash", "-c", self.own(step.command)],
            cwd=REPOSITORY,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=STEP_TIMEOUT_S,
            env={**os.environ, "HOME": str(self.directory)},
        )
        return done.stdout.decode()

    def end(self) -> None:
        """Send the signal of Ctrl-C to all processes of the running command."""
        if self.terminal is None:
            return
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.terminal.pid, signal.SIGINT)
        try:
            self.terminal.wait(STEP_TIMEOUT_S)
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.terminal.pid, signal.SIGKILL)
            self.terminal = None


@pytest.fixture
def tour(tmp_path: Path) -> Iterator[Tour]:
    made = Tour(tmp_path)
    yield made
    made.end()


@pytest.mark.slow
@pytest.mark.skipif(not (REPOSITORY / ".venv/bin/dsdb").exists(), reason="the tour uses .venv, made by `make setup`")
@needs("curl")
def test_the_tour_has_the_expected_output(tour: Tour) -> None:
    assert len([step for step in TOUR if step.runs_on]) == 3
    for step in TOUR:
        if step.runs_on:
            tour.start(step)
            continue
        printed, shown = tour.run(step), tour.own_ports(step.output)
        assert matches(shown, printed), f"{step.command}\n--- shown\n{shown}\n--- printed\n{printed}\n{tour.log()}"
    assert list(tour.directory.glob("dsdb-demo-*"))
    tour.end()
    assert list(tour.directory.glob("dsdb-demo-*")) == [], "the demo removes its data"


def test_make_has_the_targets_of_the_readme() -> None:
    makefile = (REPOSITORY / "Makefile").read_text(encoding="utf-8")
    named = re.findall(r"^make (\w+)", "\n".join(blocks(section(README, "Get started"), "sh")), re.MULTILINE)
    assert named == ["run", "test"]
    for target in named:
        assert re.search(rf"^{target}:", makefile, re.MULTILINE)


def test_the_files_of_the_clustering_guide_are_valid(tmp_path: Path) -> None:
    machines = block("getting-started/form-a-cluster", "[machines.influx3]")
    settings = block("getting-started/form-a-cluster", "http-bind-address")
    cluster, single = tmp_path / "cluster.toml", tmp_path / "dsdb.conf"
    cluster.write_text(machines)
    single.write_text(settings)
    home = {"HOME": str(tmp_path)}
    config = load_config(None, home, Flags(hostname="influx2", cluster=str(cluster)))
    assert (config.hostname, list(config.join)) == ("influx2", ["influx1:8091", "influx3:8091"])
    config = load_config(single, home, Flags(join="influx1:8091"))
    assert config.bind_address == config.http.bind_address == "influx1:8088"
    assert config.meta.http_bind_address == "influx1:8091"
    assert config.warnings == ()


def test_the_example_of_a_file_for_all_machines_is_valid(tmp_path: Path) -> None:
    example = REPOSITORY / "etc" / "cluster.toml.example"
    config = load_config(None, {"HOME": str(tmp_path)}, Flags(hostname="influx4", cluster=str(example)))
    assert (config.meta.enabled, config.data.enabled, len(config.join)) == (False, False, 3)
    # Each line that is commented out means something, too.
    whole = tmp_path / "cluster.toml"
    whole.write_text(re.sub(r"^#(?=\w)", "", example.read_text(encoding="utf-8"), flags=re.MULTILINE))
    config = load_config(None, {"HOME": str(tmp_path)}, Flags(hostname="influx3", cluster=str(whole)))
    assert config.hostname == "10.0.0.3"


def test_the_figures_of_the_readme_are_in_the_benchmarks() -> None:
    rows = section(README, "Performance").partition("| --- |")[2].splitlines()
    figures = re.findall(r"\d[\d,.]*", " ".join(row.split("|", 2)[2] for row in rows[1:] if "|" in row))
    measured = re.findall(r"\d[\d,.]*", (REPOSITORY / "docs" / "benchmarks.md").read_text(encoding="utf-8"))
    assert len(figures) > 5
    assert [figure for figure in figures if figure not in measured] == []


@pytest.mark.parametrize(
    ("shown", "printed", "same"),
    [
        ("a\tb\n1\t2\n", "a   b\n\n1   2", True),
        ("down: …\n", "down: refused, twice\n", True),
        ("a\n", "a\nb\n", False),
        ("", "anything", False),
    ],
)
def test_comparison_of_expected_and_printed_output(shown: str, printed: str, same: bool) -> None:
    assert matches(shown, printed) is same


def test_detection_of_an_open_quote() -> None:
    assert quote_is_open("curl --data-binary 'one")
    assert not quote_is_open("curl --data-binary 'one\ntwo'")
    assert not quote_is_open("""dsdb -execute "WHERE city = 'Rome'" """)

"""The generated completions in interactive bash and zsh, and the generated man pages in man."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from dsdb_cli.dispatch import CLI_COMMANDS, DAEMON_COMMANDS
from tests.cli.terminals import Terminal
from tests.helpers.tools import needs, require

pytestmark = pytest.mark.slow

PACKAGING = Path(__file__).resolve().parents[2] / "packaging"
SHELLS = {
    "bash": (["--norc"], f"source {PACKAGING}/completions/dsdb.bash"),
    "zsh": (["-f"], f"fpath=({PACKAGING}/completions $fpath); autoload compinit; compinit -u -D"),
}


def test_committed_files_are_up_to_date(tmp_path: Path) -> None:
    subprocess.run([sys.executable, PACKAGING / "help_files", tmp_path], check=True)
    for name in ("completions/dsdb.bash", "completions/_dsdb", "man/dsdb.1", "man/dsdbd.8"):
        is_current = (PACKAGING / name).read_text() == (tmp_path / name).read_text()
        assert is_current, f"packaging/{name} is stale; run: .venv/bin/python packaging/help_files"


@pytest.fixture(scope="module", params=SHELLS)
def shell(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Terminal]:
    """Start a shell in which `dsdb` and `dsdbd` print their last argument."""
    require(request.param)
    home = tmp_path_factory.mktemp("home")
    (home / "my file.txt").touch()
    flags, setup = SHELLS[request.param]
    terminal = Terminal(
        flags, {"PATH": os.environ["PATH"], "HOME": str(home), "TERM": "xterm"}, program=[request.param]
    )
    terminal.send(f'cd; {setup}; dsdb() {{ echo "$((6*7))<${{@: -1}}>"; }}; dsdbd() {{ dsdb "$@"; }}; dsdb ready\n')
    terminal.expect("42<ready>")
    yield terminal
    terminal.close()


def completed(shell: Terminal, typed: str) -> str:
    shell.send(f"{typed}\t\n")
    assert "_dsdb" not in shell.expect("42<"), "the completion function printed an error"
    return shell.expect(">").removesuffix("=")


@pytest.mark.debian
@pytest.mark.parametrize(
    ("typed", "expected"),
    [
        ("dsdb -cons", "-consistency"),
        ("dsdb --pret", "--pretty"),
        ("dsdb -consistency q", "quorum"),
        ("dsdb --format=j", "--format=json"),
        ("dsdb -host a:1,b:2 -ssl stat", "status"),
        ("dsdb -host=a:1 node dr", "drain"),
        ("dsdb -database export -format co", "column"),
        ("dsdb -execute 'SHOW DATABASES' -precision r", "rfc3339"),
        ("dsdb -database my", "my"),
        ("dsdb -path my", "my file.txt"),
        ("dsdb status -format t", "text"),
        ("dsdb status -pre", "-pre"),
        ("dsdb node -host a rep", "replace"),
        ("dsdb node drain 4 -dr", "-dry-run"),
        ("dsdb node drain rep", "rep"),
        ("dsdb export -format p", "parquet"),
        ("dsdb import -decimal c", "comma"),
        ("dsdb import -wal-dir no", "none"),
        ("dsdb import -wal-dir my", "my file.txt"),
        ("dsdb import -dry-run my", "my file.txt"),
        ("dsdbd rec", "recover"),
        ("dsdbd -config=my", "-config=my file.txt"),
        ("dsdbd config -p", "-packaged"),
        ("dsdbd restore -consistency o", "one"),
    ],
)
def test_tab_completes(shell: Terminal, typed: str, expected: str) -> None:
    assert completed(shell, typed) == expected


@pytest.mark.debian
def test_every_command_is_completed(shell: Terminal) -> None:
    for command in CLI_COMMANDS | DAEMON_COMMANDS:
        if command != "top":  # "to" is also the start of "token".
            assert completed(shell, f"dsdb {command[:-1]}") == command


@pytest.mark.debian
@needs("man", "groff")
@pytest.mark.parametrize(
    ("page", "text"),
    [
        ("dsdb.1", "-consistency 'any|one|quorum|all' write consistency level"),
        ("dsdbd.8", "-pidfile FILE write the process ID to FILE"),
    ],
)
def test_man_page_renders_without_warnings(page: str, text: str) -> None:
    environ = {"PATH": os.environ["PATH"], "LANG": "C.UTF-8", "MANWIDTH": "80"}
    command = ["man", "--warnings=w", "--local-file", PACKAGING / "man" / page]
    done = subprocess.run(command, env=environ, capture_output=True, text=True, check=True)
    assert done.stderr == ""
    assert text in " ".join(done.stdout.split())

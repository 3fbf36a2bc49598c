"""Dispatch between the shell, subcommands and the daemon, and the search for the daemon executable."""

from __future__ import annotations

from pathlib import Path

import pytest

from dsdb_cli.dispatch import Program, choose_program, command_first, daemon_args, daemon_candidates, find_daemon
from dsdb_cli.errors import ShellError
from dsdb_cli.shell.options import SHELL_FLAGS


@pytest.mark.parametrize(
    ("line", "program"),
    [
        ("", Program.SHELL),
        ("config -config f", Program.DAEMON),
        ("run", Program.DAEMON),
        ("start -h n --cluster f", Program.DAEMON),
        ("-cluster f", Program.DAEMON),
        ("version", Program.DAEMON),
        ("backup x", Program.DAEMON),
        ("restore x", Program.DAEMON),
        ("report x.zip", Program.DAEMON),
        ("doctor", Program.DAEMON),
        ("help", Program.DAEMON),
        ("-config f", Program.DAEMON),
        ("--join=a:8091", Program.DAEMON),
        ("-hostname x", Program.DAEMON),
        ("-pidfile x", Program.DAEMON),
        ("-cpuprofile x", Program.DAEMON),
        ("-memprofile x", Program.DAEMON),
        ("-host h -ssl -config f", Program.DAEMON),
        ("-version", Program.SHELL),
        ("-help", Program.SHELL),
        ("-execute -config", Program.SHELL),
        ("-execute=x -port 1 word -config", Program.SHELL),
        ("status -port 1", Program.STATUS),
        ("demo", Program.DEMO),
        ("-database status", Program.SHELL),
    ],
)
def test_first_argument_or_flag_selects_executable(line: str, program: Program) -> None:
    assert choose_program(line.split(), SHELL_FLAGS) is program


@pytest.mark.parametrize(
    ("line", "meant"),
    [
        ("-ssl -host=a status -format json", "status -ssl -host=a -format json"),
        ("-username status backup /x", "backup -username status /x"),
        ("-execute status", "-execute status"),
        ("-config a run", "-config a run"),
    ],
)
def test_a_command_may_follow_the_flags(line: str, meant: str) -> None:
    assert list(command_first(line.split(), SHELL_FLAGS)) == meant.split()


@pytest.mark.parametrize(
    ("line", "meant"),
    [
        ("start -h 192.168.1.41 --cluster cluster.json", "run -hostname 192.168.1.41 --cluster cluster.json"),
        ("start --cluster=f --host=n", "run --cluster=f -hostname=n"),
        ("start --cluster f -h", "run --cluster f -h"),
        ("start", "run"),
        ("run -h x", "run -h x"),
    ],
)
def test_trueno_start_command_maps_to_run(line: str, meant: str) -> None:
    assert daemon_args(line.split()) == meant.split()


def test_daemon_executable_search_order() -> None:
    assert daemon_candidates("/opt/x/bin/dsdb", "/usr/bin/python3", "/usr/sbin/dsdbd") == [
        Path("/opt/x/bin/dsdbd"),
        Path("/opt/x/bin/dsdbd"),
        Path("/usr/bin/dsdbd"),
        Path("/usr/sbin/dsdbd"),
    ]
    assert daemon_candidates("dsdb", "/usr/bin/python3", None) == [Path("/usr/bin/dsdbd")]
    with pytest.raises(ShellError, match=r"Cannot find the daemon .* next to .* or in PATH"):
        find_daemon(lambda _: False)

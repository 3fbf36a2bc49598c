"""The shell on a pseudo-terminal: editing, history, completion and exiting."""

from __future__ import annotations

import socket
import stat
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.cli.terminals import DEADLINE_S, Terminal

pytestmark = [pytest.mark.slow, pytest.mark.debian]

CTRL_C, CTRL_D, TAB, UP = "\x03", "\x04", "\t", "\x1b[A"


@pytest.fixture
def terminal(influxd: Any, shell_environment: dict[str, str]) -> Iterator[Any]:
    opened: list[Terminal] = []

    def start(*words: str, term: str = "xterm") -> Terminal:
        shell = Terminal(
            ["-host", "127.0.0.1", "-port", str(influxd.port), *words], {**shell_environment, "TERM": term}
        )
        opened.append(shell)
        return shell

    yield start
    for shell in opened:
        shell.close()


def history_path(shell_environment: dict[str, str]) -> Path:
    return Path(shell_environment["HOME"]) / ".dsdb_history"


def test_interactive_session(terminal: Any, influxd: Any, database: str, shell_environment: dict[str, str]) -> None:
    shell = terminal()
    shell.expect(f"Connected to http://127.0.0.1:{influxd.port} version 1.6.7")
    shell.expect("DSDB shell 0.")
    shell.expect("> ")
    shell.send(f"use {database}\r")
    shell.expect(f"Using database {database}")
    shell.expect("> ")
    shell.send("insert cpu v=1 7\r")
    shell.expect("> ")
    shell.send("SELECT v FROM cpu\r")
    shell.expect("name: cpu\n---------\ntime\tv\n7\t1\n\n")
    shell.expect("> ")
    shell.send("CREATE USER todd WITH PASSWORD 'geheim'\r")
    shell.expect("> ")
    shell.send("SELECT mistake" + CTRL_C)
    shell.expect("> ")
    shell.send("history\r")
    shell.expect(f"use {database}\ninsert cpu v=1 7\nSELECT v FROM cpu\nhistory\n")
    shell.expect("> ")
    shell.send(CTRL_D)
    assert shell.wait() == 0
    path = history_path(shell_environment)
    assert path.read_text() == f"use {database}\ninsert cpu v=1 7\nSELECT v FROM cpu\nhistory\n"
    assert stat.S_IMODE(path.stat().st_mode) == 0o600


def test_password_cannot_be_recalled_with_up_key(terminal: Any, database: str) -> None:
    shell = terminal()
    shell.expect("> ")
    shell.send("settings\r")
    shell.expect("Write Consistency\tany\n\n")
    shell.expect("> ")
    shell.send("SET PASSWORD FOR nobody = 'geheim'\r")
    shell.expect("ERR: user not found")
    shell.expect("> ")
    shell.send(UP + "\r")
    shell.expect("Write Consistency\tany\n\n")


def test_completion_of_a_database(terminal: Any, database: str) -> None:
    shell = terminal()
    shell.expect("> ")
    shell.send(f"use {database[:-3]}{TAB}")
    shell.expect(database[-3:])
    shell.send("\r")
    shell.expect(f"Using database {database}")


def test_a_paste_of_many_lines_runs_all_of_them(terminal: Any, database: str) -> None:
    shell = terminal("-database", database)
    shell.expect("> ")
    shell.send("\x1b[200~insert cpu v=1 7\ninsert cpu v=2 8\nSELECT v\nFROM cpu\nSHOW MEASUREMENTS\x1b[201~\r")
    shell.expect("name: cpu\n---------\ntime\tv\n7\t1\n8\t2\n\n")
    shell.expect("name: measurements\n")


def test_rejected_insert_does_not_change_settings(terminal: Any, database: str) -> None:
    shell = terminal("-database", database)
    shell.expect("> ")
    shell.send("INSERT INTO cpu (v) VALUES (1)\r")
    shell.expect("ERR: INSERT takes a point in line protocol")
    shell.expect("> ")
    shell.send("INSERT INTO nope.cpu cpu v=1\r")
    shell.expect("ERR: ")
    shell.expect("> ")
    shell.send("INSERT cpu v=42 7\r")
    shell.expect("> ")
    shell.send("SELECT v FROM cpu\r")
    shell.expect("7\t42\n")


def test_exit_and_auth_prompts(terminal: Any) -> None:
    shell = terminal()
    shell.expect("> ")
    shell.send("auth\r")
    shell.expect("username: ")
    shell.send("todd\r")
    shell.expect("password: ")
    shell.send("geheim\r")
    shell.expect("> ")
    shell.send("settings\r")
    shell.expect("Username\t\ttodd\n")
    shell.expect("> ")
    shell.send("exit\r")
    assert shell.wait() == 0
    assert "geheim" not in shell.screen


def test_empty_password_flag_prompts(terminal: Any) -> None:
    shell = terminal("-username", "todd", "-password", "", "-execute", "settings")
    shell.expect("password: ")
    shell.send("x\r")
    shell.expect("Username\t\ttodd\n")
    assert shell.wait() == 0


def test_an_error_is_shown_once_on_a_terminal(terminal: Any) -> None:
    shell = terminal("-execute", "SELECT nonsense")
    assert shell.wait() == 1
    assert shell.screen.count("error parsing query") == 1


def test_a_dumb_terminal(terminal: Any, shell_environment: dict[str, str]) -> None:
    shell = terminal(term="dumb")
    shell.expect("> ")
    shell.send("pretty\r")
    shell.expect("Pretty print enabled")
    shell.expect("> ")
    shell.expect_reading()
    shell.send("pre" + CTRL_C)
    shell.expect("> ")
    shell.send(CTRL_D)
    assert shell.wait() == 0
    assert history_path(shell_environment).read_text() == "pretty\n"


def test_ctrl_c_interrupts_wait_for_response(terminal: Any) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(DEADLINE_S)
        shell = terminal("-port", str(listener.getsockname()[1]))
        with listener.accept()[0] as connection:
            connection.settimeout(DEADLINE_S)
            connection.recv(65536)
            connection.sendall(b"HTTP/1.1 204 No Content\r\nX-Influxdb-Version: 1.6.7\r\n\r\n")
            shell.expect("> ")
            shell.send("SHOW DATABASES\r")
            assert connection.recv(65536).startswith(b"POST /query")
            shell.send(CTRL_C)
            shell.expect("Interrupted; the server may still be running the statement.")
            shell.expect("> ")
            shell.send("exit\r")
            assert shell.wait() == 0
            while connection.recv(65536):
                pass

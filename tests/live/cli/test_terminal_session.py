"""The interactive shell on a pseudo-terminal against a real node, and the unchanged output for scripts."""

from __future__ import annotations

import contextlib
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cli.terminals import Terminal
from tests.live.daemons import Daemon
from tests.live.preloaded import run_cli
from tests.live.released import released_environ

pytestmark = pytest.mark.slow

CONTROLS = "\x1b]0;x\x07\x9b\u202e"
ESCAPED = r"\x1b]0;x\x07\x9b\u202e"


@pytest.fixture(scope="module")
def daemon(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Daemon]:
    made = Daemon(tmp_path_factory.mktemp("shell")).start()
    try:
        made.query("CREATE DATABASE d")
        lines = f"cpu,host=a v=1 60\ncpu,host=b v=2 120\nevents v=3 60\nodd{CONTROLS},t={CONTROLS} v=1 60"
        assert made.write(lines, db="d", precision="s").status == 204
        assert made.get("/sql", q="SELECT 1", timeout_s=60).status == 200  # starts the SQL worker
        yield made
    finally:
        made.kill()


def environment(home: Path, term: str = "xterm") -> dict[str, str]:
    return {"HOME": str(home), "TERM": term, "PYTHONUTF8": "1"}


@pytest.fixture
def shell(daemon: Daemon, tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Terminal]:
    environ = environment(tmp_path, getattr(request, "param", "xterm"))
    with contextlib.closing(Terminal(["-host", daemon.address, "-database", "d"], environ)) as terminal:
        terminal.expect("> ")
        yield terminal


def enter(shell: Terminal, line: str, output: str = "", prompt: str = "> ") -> None:
    shell.send(line + "\r")
    shell.expect(output or "\n")
    shell.expect(prompt)


def test_empty_results_and_suggestions(shell: Terminal) -> None:
    enter(shell, "CREATE DATABASE d; SELECT v FROM cpu WHERE v = 9; SELECT v FROM events", "(no rows)\nname: events")
    assert shell.screen.count("(no rows)") == 1
    enter(shell, "sql SELECT v FROM cpu WHERE v = 9", "(no rows)")
    enter(shell, "promql nothing", "(no rows)")
    enter(shell, "SELECT avg(v) FROM cpu", "Did you mean: SELECT mean(v) FROM cpu\n")
    enter(shell, "SHOW TABLES;", "Did you mean: SHOW MEASUREMENTS\n")
    enter(shell, 'SELECT v FROM cpu WHERE host = "a"', "Did you mean: SELECT v FROM cpu WHERE host = 'a'\n")
    enter(shell, "SELECT host FROM cpu", 'The fields of "cpu" are: v\n')
    enter(shell, "SELECT * FROM CPU", 'Did you mean the measurement "cpu"?')
    enter(shell, "sql SHOW MEASUREMENTS", 'Try it without "sql"')


@pytest.mark.parametrize("shell", ["xterm", "dumb"], indirect=True)
def test_sql_over_several_lines(shell: Terminal, tmp_path: Path) -> None:
    enter(shell, "sql SELECT time, v -- both;", "End the statement", "... ")
    enter(shell, "FROM cpu", prompt="... ")
    enter(shell, "WHERE v = 2;", "v\n1970-01-01T00:02:00Z\t2\n")
    assert (tmp_path / ".dsdb_history").read_text() == "sql SELECT time, v   FROM cpu WHERE v = 2;\n"
    enter(shell, "sql SELECT discarded,", "End the statement", "... ")
    shell.expect_reading()
    shell.send("\x03")
    shell.expect("> ")
    enter(shell, "precision ns")
    enter(shell, "sql", "End the statement", "... ")
    enter(shell, "SELECT time FROM events", prompt="... ")
    enter(shell, "", "time\n60000000000\n")
    assert "ERR" not in shell.screen


def test_deletes_are_previewed_and_confirmed(shell: Terminal, daemon: Daemon) -> None:
    assert daemon.write("old v=1 1\nold v=2 2\nold v=3 3", db="d", precision="s").status == 204
    for statement in ("DROP MEASUREMENT old", "SHOW SERIES; DROP SERIES FROM old"):
        enter(shell, statement, "\n3\t1\t1970-01-01T00:00:01Z\t1970-01-01T00:00:03Z", "[y/N] ")
        enter(shell, "", "nothing was deleted")
    enter(shell, "DELETE FROM old WHERE", "No preview is available", "without a preview? [y/N] ")
    enter(shell, "n", "nothing was deleted")
    enter(shell, "DELETE FROM old WHERE time < 3s", "\n2\t1\t", "Delete permanently? [y/N] ")
    assert len(daemon.rows("SELECT v FROM old", db="d")) == 3
    enter(shell, "y")
    assert len(daemon.rows("SELECT v FROM old", db="d")) == 1


def test_drops_are_confirmed(shell: Terminal, daemon: Daemon) -> None:
    daemon.query("CREATE DATABASE spare")
    for answer, is_kept in (("", True), ("y", False)):
        enter(shell, "SHOW USERS; drop database spare", "drop database spare removes data.", "[y/N] ")
        enter(shell, answer)
        assert (["spare"] in daemon.rows("SHOW DATABASES")) == is_kept


def test_a_shorter_retention_period_is_previewed_and_confirmed(shell: Terminal, daemon: Daemon) -> None:
    def duration() -> str:
        return daemon.rows("SHOW RETENTION POLICIES ON aging")[0][1]

    daemon.rows("CREATE DATABASE aging")
    assert daemon.write("m v=1 1\nm v=2 1000000\nm v=3", db="aging", precision="s").status == 204
    alter = "ALTER RETENTION POLICY autogen ON aging"
    for clauses in ("DURATION 30d", "DOWNSAMPLE TO 1h AFTER 10d DURATION 30d"):
        enter(shell, f"{alter} {clauses}", "would delete 2 shard groups with ", "removes data. Run it? [y/N] ")
        enter(shell, "", "nothing was deleted")
    assert "all points before 1970-01-19T00:00:00Z." in shell.screen
    enter(shell, f"{alter} DURATION 1m", "No preview is available: retention policy", "without a preview? [y/N] ")
    enter(shell, "n", "nothing was deleted")
    assert duration() == "0s"
    enter(shell, f"{alter} DURATION 5000w", "No points would be deleted now.", "[y/N] ")
    enter(shell, "y")
    assert duration() == "840000h0m0s"
    asked = shell.screen.count("[y/N]")
    for harmless in ("DURATION 5000w", "DURATION 6000w", "SHARD DURATION 1d", "DURATION INF", "MAX SIZE 1GB"):
        enter(shell, f"{alter} {harmless}; SELECT count(v) FROM aging..m", "name: m")
    assert (shell.screen.count("[y/N]"), duration()) == (asked, "0s")

    for words, stdin in ((["-execute", f"{alter} DURATION 60d"], ""), ([], f"{alter} DURATION 30d\n")):
        finished = run_cli("-host", daemon.address, *words, stdin=stdin)
        assert (finished.returncode, finished.stdout, finished.stderr) == (0, "", "")
    assert duration() == "720h0m0s"


def test_control_characters_are_shown_as_text(shell: Terminal) -> None:
    shell.send("SELECT * FROM od\t")
    shell.expect(r"\u202e")
    enter(shell, "", f"name: odd{ESCAPED}")
    enter(shell, "history", ESCAPED)
    enter(shell, "format csv")
    enter(shell, "SELECT * FROM /odd/", f",{ESCAPED},")
    assert not set(shell.screen) & set("\x07\x9b\u202e")


def test_json_on_a_terminal_is_escaped(tmp_path: Path) -> None:
    program = [sys.executable, "-c", "from dsdb_cli.terminal import print_json; print_json('\"\\x9b\\u202e\"')"]
    assert subprocess.check_output(program, env=environment(tmp_path)).decode() == '"\x9b\u202e"\n'
    with contextlib.closing(Terminal([], environment(tmp_path), program=program)) as terminal:
        terminal.expect(r'"\u009b\u202e"')


SCRIPT = """\
SELECT * FROM /cpu|odd/
SELECT v FROM cpu WHERE host = "a"
SELECT v FROM
events
sql SELECT time, v FROM
events
sql SELECT v FROM cpu WHERE v = 9
insert gone v=1 1
DELETE FROM gone
DROP DATABASE missing
SELECT v FROM gone
SELECT avg(v) FROM cpu
"""


@pytest.mark.parametrize("output_format", ["column", "csv", "json"])
def test_output_for_scripts_equals_that_of_0_3_0(daemon: Daemon, tmp_path: Path, output_format: str) -> None:
    flags = ["-host", daemon.address, "-database", "d", "-format", output_format]
    current = environment(tmp_path)
    released = current | released_environ("0.3.0")
    program = [sys.executable, "-P", "-m", "dsdb_cli.main"]
    assert b"0.3.0" in subprocess.check_output([*program, "-version"], env=released)
    for words in ([], ["-sql", "SELECT time\nFROM events"]):
        old = subprocess.run(
            [*program, *flags, *words], input=SCRIPT, env=released, capture_output=True, encoding="utf-8"
        )
        new = run_cli(*flags, *words, stdin=SCRIPT, environ=current)
        assert (new.returncode, new.stdout, new.stderr) == (old.returncode, old.stdout, old.stderr)
        assert "60000000000" in new.stdout
    screens = []
    for environ in (released, current):
        with contextlib.closing(Terminal([*flags, "-execute", SCRIPT], environ, program=program)) as terminal:
            terminal.expect("undefined function avg")
            assert terminal.wait() == 1
            screens.append(terminal.screen)
    assert screens[0] == screens[1]

"""PromQL in the shell, against a real node."""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from dsdb_cli.shell.completion import PROMQL_FUNCTIONS
from tests.cli.terminals import Terminal
from tests.live.daemons import Daemon
from tests.live.preloaded import run_cli
from tests.reference.servers.influxd import influxd

if TYPE_CHECKING:
    import subprocess
    from collections.abc import Iterator

pytestmark = pytest.mark.slow

ROOT = {"u": "root", "p": "rootword"}
DATABASE = "my data?"


@pytest.fixture(scope="module")
def daemon(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Daemon]:
    made = Daemon(tmp_path_factory.mktemp("shell"), settings={"http": ["auth-enabled = true"]}).start()
    try:
        made.query("CREATE USER root WITH PASSWORD 'rootword' WITH ALL PRIVILEGES")
        made.query(f'CREATE DATABASE "{DATABASE}"', **ROOT)
        made.query(f'CREATE RETENTION POLICY long ON "{DATABASE}" DURATION INF REPLICATION 1', **ROOT)
        lines = "cpu,host=a load=1 60\ncpu,host=a load=2.5 120\ncpu,host=it's;#--\" load=7 120"
        assert made.write(lines, db=DATABASE, precision="s", **ROOT).status == 204
        assert made.write("cpu load=9 60", db=DATABASE, rp="long", precision="s", **ROOT).status == 204
        yield made
    finally:
        made.kill()


def login(daemon: Daemon) -> list[str]:
    return ["-host", daemon.address, "-username", ROOT["u"], "-password", ROOT["p"], "-database", DATABASE]


def shell(daemon: Daemon, *words: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
    return run_cli(*login(daemon), *words, stdin=stdin)


def test_every_output_format(daemon: Daemon) -> None:
    table = shell(daemon, "-precision", "rfc3339", "-promql", "time=60 cpu_load")
    assert (table.returncode, table.stdout.split()) == (
        0,
        ["series", "time", "value", 'cpu_load{host="a"}', "1970-01-01T00:01:00Z", "1"],
    )
    rows = shell(daemon, "-format", "csv", "-precision", "s", "-promql", "start=0 end=120 step=1m cpu_load")
    assert rows.stdout.splitlines() == [
        "series,time,value",
        '"cpu_load{host=""a""}",60,1',
        '"cpu_load{host=""a""}",120,2.5',
        '"cpu_load{host=""it\'s;#--\\""""}",120,7',
    ]
    document = json.loads(shell(daemon, "-format", "json", "-promql", "time=1.5 1/0").stdout)
    assert document == {"status": "success", "data": {"resultType": "scalar", "result": [1.5, "+Inf"]}}


def test_script_mixes_promql_with_other_commands(daemon: Daemon) -> None:
    script = f"""
        format csv
        precision s
        # Comments, quotes and braces follow PromQL's rules.
        promql time=120 sum(  # don't split (
            cpu_load{{host=`it's;#--"`}}
        ) --1;
        promql time=120 missing
        promql time=1 "text"
        use "{DATABASE}".long
        promql time=120 cpu_load[5m]
        SELECT load FROM cpu
    """
    assert shell(daemon, stdin=script).stdout.splitlines() == [
        *("series,time,value", "{},120,8", "time,value", "1,text"),
        *(f"Using database {DATABASE}", "Using retention policy long", "series,time,value", "cpu_load,60,9"),
        *("name,time,load", "cpu,60,9"),
    ]


def test_errors_are_explained_and_set_the_exit_status(daemon: Daemon) -> None:
    syntax = shell(daemon, "-promql", 'time=0 1 +\ncpu_load{host="é"} $ 2')
    assert syntax.returncode == 1 and "2:20: parse error" in syntax.stderr
    assert syntax.stdout.splitlines()[1:] == ['cpu_load{host="é"} $ 2', f"{' ' * 19}^"]
    as_json = shell(daemon, "-format", "json", "-promql", "1 +")
    assert (as_json.returncode, json.loads(as_json.stdout)["errorType"]) == (1, "bad_data")
    for words, status, message in (
        (("-database", "missing"), 1, "database not found"),
        (("-database", ""), 1, "PromQL requires a database"),
        (("-password", "wrong"), 1, "Provide a user name and password"),
        (("-execute", "SHOW DATABASES"), 2, "cannot be combined"),
    ):
        failed = shell(daemon, *words, "-promql", "up")
        assert failed.returncode == status and message in failed.stdout + failed.stderr


def test_completion_offers_only_existing_functions(daemon: Daemon) -> None:
    def is_unknown(name: str) -> bool:
        response = daemon.get("/prometheus/my%20data%3F/api/v1/query", query=f"{name}(x)", **ROOT)
        return b"unknown function" in response.body

    assert [name for name in (*PROMQL_FUNCTIONS, "nonsense") if is_unknown(name)] == ["nonsense"]


def test_interactive_shell_completes_metric_names(daemon: Daemon, tmp_path: Path) -> None:
    terminal = Terminal(login(daemon), {**os.environ, "HOME": str(tmp_path), "TERM": "xterm"})
    try:
        terminal.expect("> ")
        terminal.send("promql time=60 cp\t")
        terminal.expect("u_load")
        terminal.send("\r")
        terminal.expect('cpu_load{host="a"}\t60000000000\t1')
    finally:
        terminal.close()


@pytest.mark.debian
def test_server_without_the_api_is_reported(tmp_path: Path) -> None:
    with influxd(tmp_path) as server:
        failed = run_cli("-host", "127.0.0.1", "-port", server.port, "-database", "db", "-promql", "up")
    assert failed.returncode == 1 and "does not support PromQL" in failed.stderr

"""`dsdb -host a,b,c` against nodes that fail, have not joined, or belong to another cluster."""

from __future__ import annotations

import os
import signal
import socket
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.cli.terminals import Terminal
from tests.live.cli.relay import failing_relay
from tests.live.daemons import Cluster, Daemon, free_port, wait_until
from tests.live.preloaded import run_cli

pytestmark = pytest.mark.slow
SELECT = ("-database", "d", "-format", "csv", "-execute", "SELECT v FROM stored")
ROWS = "name,time,v\nstored,1,41\nstored,2,42\n"


def fill(node: Daemon) -> Daemon:
    node.rows("CREATE DATABASE d")
    assert node.write("stored v=41 1\nstored v=42 2", db="d", consistency="all").status == 204
    return node


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Daemon]]:
    with closing(Cluster(tmp_path_factory.mktemp("cluster"))) as cluster:
        fill(cluster.grow(2)[0])
        yield cluster.daemons


def shell(home: Path, *nodes: Daemon) -> Terminal:
    words = ["-host", ",".join(node.address for node in nodes), "-database", "d", "-format", "csv"]
    return Terminal(words, {**os.environ, "HOME": str(home), "TERM": "dumb"})


def test_dead_silent_and_unjoined_hosts_are_skipped(nodes: list[Daemon], cluster: Cluster) -> None:
    dead = f"127.0.0.1:{free_port()}"
    unjoined = cluster.add(join=[dead]).start(wait=False)
    wait_until(lambda: run_cli("-host", unjoined.address).returncode == 0, "the node responds to pings", 60)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        done = run_cli(
            "-host", f"{unjoined.address},{dead},127.0.0.1:{silent.getsockname()[1]},{nodes[0].address}", *SELECT
        )
    assert (done.returncode, done.stdout) == (0, ROWS)
    assert done.stderr == f"warning: http://{unjoined.address} is not ready; using http://{nodes[0].address}\n"
    last_resort = run_cli("status", "-host", f"{dead},{unjoined.address}")
    assert f"using http://{unjoined.address}" in last_resort.stderr


def test_error_lists_every_host() -> None:
    hosts = [f"127.0.0.1:{free_port()}" for _ in range(2)]
    done = run_cli("status", "-host", ",".join(hosts))
    assert done.returncode == 2
    assert all(f"{host}: connection refused" in done.stderr for host in hosts)


@pytest.mark.parametrize("failure", [signal.SIGKILL, signal.SIGSTOP])
def test_session_continues_on_another_node(cluster: Cluster, tmp_path: Path, failure: int) -> None:
    first, second, third = cluster.grow(3)
    fill(first)
    with closing(shell(tmp_path, third, second)) as terminal:
        terminal.send("auth a b\nSELECT v FROM stored\n")
        terminal.expect("stored,2,42")
        os.kill(third.process.pid, failure)
        second.wait_down(third)
        terminal.send("INSERT stored v=43 3\nSELECT v FROM stored\n")
        terminal.expect(f"using http://{second.address}\n")
        terminal.expect("stored,3,43")


def test_hosts_of_different_clusters_are_not_mixed(cluster: Cluster, tmp_path: Path) -> None:
    own, foreign = fill(cluster.add().start()), cluster.add()
    with closing(shell(tmp_path, own, foreign)) as terminal:
        terminal.expect("Connected")
        fill(foreign.start())
        done = run_cli("-host", f"{own.address},{foreign.address}", "-execute", "DROP DATABASE d")
        assert done.returncode == 1
        assert "The hosts belong to different clusters" in done.stderr
        own.kill()
        terminal.send("DROP DATABASE d\n")
        terminal.expect("[y/N] ")
        terminal.send("y\n")
        terminal.expect(f"{foreign.address} belongs to cluster")
    assert ["d"] in foreign.rows("SHOW DATABASES")


@pytest.mark.parametrize("failure", ["close", "silence"])
def test_interrupted_read_is_resent(nodes: list[Daemon], failure: str) -> None:
    with failing_relay(nodes[0], b"stored", failure) as relay:
        done = run_cli("-host", f"{relay},{nodes[1].address}", *SELECT)
    assert (done.returncode, done.stdout) == (0, ROWS)


def test_truncated_result_is_an_error(nodes: list[Daemon]) -> None:
    with failing_relay(nodes[0], b"stored", "truncate") as relay:
        done = run_cli("-host", f"{relay},{nodes[1].address}", *SELECT)
    assert done.returncode == 1
    assert "truncated" in done.stderr
    assert "stored" not in done.stdout


@pytest.mark.parametrize(
    "statement", ["INSERT once v=1", "SELECT v INTO once FROM stored", "SHOW USERS; DROP USER once"]
)
def test_change_with_unknown_outcome_is_not_resent(nodes: list[Daemon], statement: str) -> None:
    with failing_relay(nodes[0], b"once") as relay:
        done = run_cli("-host", f"{relay},{nodes[1].address}", "-database", "d", "-execute", statement)
    assert done.returncode == 1
    assert "may have been executed" in done.stderr
    assert nodes[1].address not in done.stderr


def test_commands_fail_over_while_they_run(nodes: list[Daemon], tmp_path: Path) -> None:
    def run(marker: bytes, command: str) -> str:
        with failing_relay(nodes[0], marker) as relay:
            environ = {**os.environ, "HOME": str(tmp_path)}
            done = run_cli(
                "-host", f"{relay},{nodes[1].address}", *command.split(), directory=tmp_path, environ=environ
            )
        assert done.returncode == 0 or command == "status", done
        return done.stdout

    assert nodes[0].address in run(b"/cluster/status", "status")
    assert nodes[0].address in run(b"/cluster/status", "top -batch")
    assert nodes[0].address in run(b"/cluster/nodes", "node list")
    assert run(b"SELECT", "export -format lines -database d -").count("stored v=") == 2
    (tmp_path / "lines").write_text("imported v=1\n")
    run(b"/write", "import -database d -consistency all lines")
    run(b"GET /cluster/backup/", "backup -database d saved")
    run(b"/cluster/restore/", "restore -database d -newdb restored saved")
    assert nodes[1].rows("SELECT count(v) FROM imported, stored", db="restored", epoch="s") == [[0, 1], [0, 2]]
    done = run_cli("report", "-host", f"127.0.0.1:{free_port()},{nodes[1].address}", tmp_path / "report.zip")
    assert f"node http://{nodes[1].address}" in done.stdout


def test_only_administrators_can_verify_the_cluster(cluster: Cluster) -> None:
    node = cluster.add(settings={"http": ["auth-enabled = true"]}).start()
    node.rows("CREATE USER root WITH PASSWORD 'secret' WITH ALL PRIVILEGES")
    words = ("-host", f"127.0.0.1:{free_port()},{node.address}", "-password", "secret", "-username")
    for user, statement in (("root", "CREATE USER anna WITH PASSWORD 'secret'"), ("anna", "SHOW DATABASES")):
        done = run_cli(*words, user, "-execute", statement)
        assert (done.returncode, "could not be verified" in done.stderr) == (0, user == "anna")
    assert run_cli(*words, "root", stdin="auth anna secret\nSHOW DATABASES\n").returncode == 0
    assert "authorization failed" in run_cli(*words, "nobody", "-execute", "SHOW DATABASES").stderr

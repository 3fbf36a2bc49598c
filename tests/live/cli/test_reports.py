"""The shell's storage, queries and events commands, against a real cluster."""

from __future__ import annotations

import re

import pytest

from tests.live.daemons import Cluster, Daemon, wait_until
from tests.live.preloaded import run_cli

pytestmark = pytest.mark.slow


def execute(node: Daemon, command: str, *flags: str) -> str:
    done = run_cli("-host", node.address, *flags, "-execute", command)
    assert done.returncode == 0, done.stderr
    return re.sub(" +", " ", done.stdout + done.stderr)


def test_reports_are_readable_and_name_unreachable_nodes(cluster: Cluster) -> None:
    first, _, last = cluster.grow(3)
    first.query("CREATE DATABASE d WITH REPLICATION 3; CREATE DATABASE old; DROP DATABASE old")
    lines = [*(f"requests,id=r{number} v=1" for number in range(20)), "odd\x1b[2J,t=\x9b v=1"]
    assert first.write("\n".join(lines), db="d", consistency="all").status == 204
    first.query("SELECT v FROM requests WHERE id = 'r7'", db="d")

    wait_until(lambda: "\nd requests id 20 " in execute(first, "storage"), "the tag")
    storage = execute(first, "storage")
    assert re.search(r"^d requests [\d.]+ k?B .* 20 20 20$", storage, re.MULTILINE)
    assert re.search(r"^d [\d.]+ k?B .* 21 21 21$", storage, re.MULTILINE)
    assert re.search(rf"^{last.address} [\d.]+ [MGT]B ", storage, re.MULTILINE)
    assert r"d odd\x1b[2J t 1 " in storage
    assert "warning" not in storage
    assert re.search(r"^measurements,d,requests,\d+,", execute(first, "storage", "-format", "csv"), re.MULTILINE)
    assert re.search(r"\d m?s 1 0 .* d influxql SELECT v FROM requests", execute(first, "queries 99"), re.IGNORECASE)
    assert re.search(r"^[\d-]{10} [\d:]{8} drop_database - old ", execute(first, "events 99"), re.MULTILINE)
    assert "there are more events" in execute(first, "events 1")
    assert "Invalid number of rows" in run_cli("-host", first.address, "-execute", "events all").stderr

    assert "UNDROP" not in storage
    last.stop()  # flushes the points
    last.start().query("DROP DATABASE d")
    wait_until(lambda: "B of dropped data for UNDROP" in execute(first, "storage"), "the dropped data")

    last.kill()
    first.wait_down(last)
    for command in ("storage", "queries", "events"):
        for output_format in ("column", "csv", "json"):
            assert f"older version: {last.address}" in execute(first, command, "-format", output_format)


def test_a_user_sees_storage_without_the_disks(cluster: Cluster) -> None:
    node = cluster.add(settings={"http": ["auth-enabled = true"]}).start()
    node.query("CREATE USER root WITH PASSWORD 'rootword' WITH ALL PRIVILEGES")
    root = {"u": "root", "p": "rootword"}
    node.query("CREATE DATABASE d; CREATE USER ann WITH PASSWORD 'annword'; GRANT READ ON d TO ann", **root)
    assert node.write("cpu v=1", db="d", **root).status == 204
    output = execute(node, "storage\nqueries\nevents", "-username", "ann", "-password", "annword")
    assert "\nd cpu " in output
    assert "only administrators can see the disks" in output

"""Writes and reads while real daemons are full, busy, or killed under load."""

from __future__ import annotations

import http.client
import os
import signal
import subprocess
import threading
import time
import urllib.parse
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

import pytest

from tests.helpers.databases import create
from tests.helpers.examples import by_profile
from tests.helpers.tools import needs
from tests.live.daemons import Cluster, Daemon, wait_until
from tests.rules.coordinator.test_writes_during_failures import count

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = [pytest.mark.slow]


class Writer(threading.Thread):
    """Writes one point per request through the nodes in turn, and records the acknowledged points."""

    def __init__(self, nodes: list[Daemon], first: int, consistency: str) -> None:
        super().__init__(daemon=True)
        self.nodes = nodes
        self.next = first
        self.consistency = consistency
        self.acknowledged: set[int] = set()
        self.statuses: set[int] = set()
        self.stop = threading.Event()
        self.pause_s = 0.0

    def run(self) -> None:
        while not self.stop.wait(self.pause_s):
            number, self.next = self.next, self.next + 1
            node = self.nodes[number % len(self.nodes)]
            try:
                line = f"cpu,host=h{number % 7} value={number} {number}"
                answer = node.write(line, db="d", consistency=self.consistency, timeout_s=20)
            except (OSError, http.client.HTTPException):
                continue
            self.statuses.add(answer.status)
            if answer.status == 204:
                self.acknowledged.add(number)


@pytest.mark.parametrize(("replication", "consistency"), [(1, "one"), (3, "quorum")])
def test_kill_under_load_loses_no_acknowledged_point(cluster: Cluster, replication: int, consistency: str) -> None:
    nodes = cluster.grow(3)
    create(nodes, "d", f"REPLICATION {replication}")
    writers = [Writer(nodes, number * 1_000_000, consistency) for number in range(4)]
    for writer in writers:
        writer.start()
    for victim in (nodes[2], cluster.leader()):
        for writer in writers:
            writer.pause_s = 0.0
        before = sum(len(writer.acknowledged) for writer in writers)
        wait_until(lambda before=before: sum(len(w.acknowledged) for w in writers) > before + 100, "writes continue")
        victim.kill()
        # Only the kill needs the full load.
        for writer in writers:
            writer.pause_s = 0.04
        if replication == 3:
            before = sum(len(writer.acknowledged) for writer in writers)
            wait_until(lambda before=before: sum(len(w.acknowledged) for w in writers) > before + 50, "quorum writes")
            # Check immediately, without the killed node. A node that was down earlier may be missing writes, so use the
            # union of the two remaining nodes.
            promised = {number for writer in writers for number in tuple(writer.acknowledged)}
            found: set[int] = set()
            for node in cluster.running():
                found |= {row[0] for row in node.rows("SELECT value FROM cpu", db="d", epoch="ns", timeout_s=60)}
            assert not promised - found
        victim.start()
        cluster.wait_servers(3)
    for writer in writers:
        writer.stop.set()
    for writer in writers:
        writer.join(30)
    promised = {number for writer in writers for number in writer.acknowledged}
    assert len(promised) > 200
    assert set().union(*(writer.statuses for writer in writers)) <= {204, 503, 504}
    found = set()
    for node in nodes:
        found |= {row[0] for row in node.rows("SELECT value FROM cpu", db="d", epoch="ns", timeout_s=60)}
    assert not promised - found


def test_client_disconnect_cancels_query(cluster: Cluster) -> None:
    nodes = cluster.grow(2)
    create(nodes, "d", "REPLICATION 1")
    for start in range(0, by_profile(quick=150_000, full=900_000), 150_000):
        lines = "\n".join(f"cpu,host=h{n % 50} value={n % 977} {n * 1000}" for n in range(start, start + 150_000))
        assert nodes[0].write(lines, db="d", timeout_s=120).status == 204
    text = "; ".join(["SELECT stddev(value), median(value) FROM cpu GROUP BY time(1ms), host fill(none)"] * 400)
    connection = http.client.HTTPConnection(nodes[0].address, timeout=60)
    connection.request("POST", "/query", urllib.parse.urlencode({"db": "d", "q": text}))
    wait_until(lambda: nodes[1].request_count("/internal/read") > 1, "both nodes work on the query")
    connection.close()

    def idle() -> bool:
        before = [cpu_s(node) for node in nodes]
        time.sleep(0.5)
        return all(cpu_s(node) - was < 0.15 for node, was in zip(nodes, before, strict=True))

    wait_until(idle, "both nodes are idle again", 30)
    assert "Traceback" not in nodes[0].log + nodes[1].log


def cpu_s(node: Daemon) -> float:
    assert node.process is not None
    with open(f"/proc/{node.process.pid}/stat") as stat:
        fields = stat.read().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    """Mount a 48 MB file system, which requires root."""
    place = tmp_path / "small"
    place.mkdir()
    if os.geteuid() != 0:
        pytest.skip("mounting needs root")
    done = subprocess.run(["mount", "-t", "tmpfs", "-o", "size=48m", "tmpfs", str(place)], capture_output=True)
    if done.returncode != 0:
        pytest.skip(f"no tmpfs can be mounted here: {done.stderr.decode().strip()}")
    yield place
    subprocess.run(["umount", "-l", str(place)], check=True)


@pytest.mark.root
def test_full_disk_rejects_writes_serves_reads_and_recovers_automatically(cluster: Cluster, small_disk: Path) -> None:
    node = cluster.add()
    node.root.mkdir(parents=True)
    for name in ("data", "wal"):
        (small_disk / name).mkdir()
        (node.root / name).symlink_to(small_disk / name)
    node.start()
    create([node], "d", "REPLICATION 1")
    assert node.write("cpu value=1 1", db="d").status == 204
    ballast = small_disk / "ballast"
    fill(ballast)

    def refused() -> bool:
        lines = "\n".join(f'big,host=h{n} text="{"x" * 200}" {n}' for n in range(1000))
        answer = node.write(lines, db="d", timeout_s=30)
        if answer.status == 204:
            return False
        assert (answer.status, answer.json["code"]) == (503, "disk_full"), answer
        assert int(answer.headers["Retry-After"]) > 0
        return True

    wait_until(refused, "a write is refused", 30)
    assert node.rows("SELECT value FROM cpu", db="d", epoch="ns") == [[1, 1]]
    # The node checks its disks once a second.
    wait_until(lambda: "reserved for deletes" in node.get("/health").json["message"], "the disk is named")
    # Deletes work as soon as any space is free, even though writes are still rejected.
    os.truncate(ballast, ballast.stat().st_size - (4 << 20))
    assert refused()
    assert node.query("DELETE FROM big WHERE time < 10; DROP MEASUREMENT big", db="d") == {
        "results": [{"statement_id": 0}, {"statement_id": 1}]
    }
    ballast.unlink()
    wait_until(lambda: node.write("cpu value=2 2", db="d").status == 204, "writes resume", 30)
    assert node.rows("SELECT value FROM cpu", db="d", epoch="ns") == [[1, 1], [2, 2]]
    node.kill()
    node.start()
    assert node.rows("SELECT value FROM cpu", db="d", epoch="ns") == [[1, 1], [2, 2]]


def fill(path: Path) -> None:
    with path.open("wb", buffering=0) as file:
        for size in (1 << 20, 4096):
            try:
                while file.write(b"\0" * size):
                    pass
            except OSError:
                continue


BUSY = """
import pathlib, signal, time
def busy(*_):
    marker = pathlib.Path({marker!r})
    marker.touch()
    end = time.monotonic() + 3.0
    while marker.exists():
        while time.monotonic() < end:
            pass
        end += 0.5
signal.signal(signal.SIGUSR1, busy)
"""
"""Keeps the event loop busy for longer than the longest election timeout, and then until the marker is removed."""


def test_blocked_event_loop_on_leader_causes_no_election(cluster: Cluster, tmp_path: Path) -> None:
    marker = tmp_path / "busy"
    (tmp_path / "sitecustomize.py").write_text(BUSY.format(marker=str(marker)))
    nodes = cluster.grow(3, environ={"PYTHONPATH": str(tmp_path)})
    create(nodes, "d", "REPLICATION 3")
    leader = cluster.leader()
    other = next(node for node in nodes if node is not leader)
    before = terms(nodes)
    assert leader.process is not None
    leader.process.send_signal(signal.SIGUSR1)
    wait_until(marker.exists, "the loop is busy")
    with ThreadPoolExecutor() as threads:
        ping = threads.submit(leader.get, "/ping", timeout_s=30)
        # Other nodes can still change the metadata through the busy leader.
        assert other.query("CREATE DATABASE meanwhile") == {"results": [{"statement_id": 0}]}
        assert not ping.done(), "the loop was not busy"
        marker.unlink()
        assert ping.result().status == 204
    assert terms(nodes) == before
    assert leader.is_leader()


def terms(nodes: list[Daemon]) -> list[int]:
    return [row[0] for node in nodes for row in [term_of(node)]]


def term_of(node: Daemon) -> list[int]:
    series = next(s for s in node.query("SHOW STATS")["results"][0]["series"] if s["name"] == "raft")
    return [series["values"][0][series["columns"].index("term")]]


@pytest.mark.debian
@needs("influx")
def test_debian_influx_shell_works_against_cluster(cluster: Cluster, tmp_path: Path) -> None:
    nodes = cluster.grow(3)

    def influx(node: Daemon, *arguments: str) -> str:
        command = ["influx", "-host", node.host, "-port", str(node.http_port), *arguments]
        done = subprocess.run(command, capture_output=True, text=True, timeout=60, env={**os.environ, "HOME": "/tmp"})
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    for node in nodes:
        lines = [line.split() for line in influx(node, "-execute", "SHOW SERVERS").splitlines()]
        tables = node.servers()
        for table in ("data_nodes", "meta_nodes"):
            assert ["name:", table] in lines
            for row in tables[table]:
                assert [str(cell) for cell in row] in lines
    influx(nodes[0], "-execute", "CREATE DATABASE shell WITH REPLICATION 2")
    influx(nodes[1], "-database", "shell", "-execute", "INSERT cpu,host=a value=1 1000000000")
    text = influx(nodes[2], "-database", "shell", "-precision", "rfc3339", "-execute", "SELECT * FROM cpu")
    assert [line.split() for line in text.splitlines()][-1] == ["1970-01-01T00:00:01Z", "a", "1"]
    csv = influx(nodes[0], "-database", "shell", "-format", "csv", "-execute", "SELECT * FROM cpu")
    assert csv.split() == ["name,time,host,value", "cpu,1000000000,a,1"]
    text = influx(nodes[0], "-database", "shell", "-format", "json", "-execute", "SELECT value FROM cpu")
    assert '"values":[[1000000000,1]]' in text.replace(" ", "").replace("\n", "")
    script = tmp_path / "import.txt"
    points = "".join(f"cpu,host=h{n} value={n} {n + 2_000_000_000}\n" for n in range(12_000))
    script.write_text(
        "# DDL\nCREATE DATABASE imported WITH REPLICATION 2\n# DML\n# CONTEXT-DATABASE: imported\n" + points
    )
    influx(nodes[1], "-import", "-path", str(script), "-precision", "ns")
    for node in nodes:
        assert count(node, "imported") == 12_000
    wrong = subprocess.run(
        ["influx", "-host", nodes[0].host, "-port", str(nodes[0].http_port), "-execute", "SELECT"],
        capture_output=True,
        text=True,
        timeout=60,
        env={**os.environ, "HOME": "/tmp"},
    )
    assert "error parsing query" in wrong.stdout + wrong.stderr

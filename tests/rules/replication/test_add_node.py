"""Adding and removing nodes during writes loses no data, and rejected operations list the affected shards."""

from __future__ import annotations

import json
import signal
import subprocess
import sys
import time
from functools import partial
from typing import TYPE_CHECKING, Any, Self

import pytest

from tests.helpers.databases import create, data_id, owned
from tests.helpers.examples import by_profile
from tests.inprocess.cluster import InProcessCluster
from tests.inprocess.programs import run_cli
from tests.live.daemons import Daemon, wait_until

if TYPE_CHECKING:
    from collections.abc import Sequence

WEEK_NS = 7 * 86_400 * 10**9
SETTLE_S = 60.0


def node_command(through: Daemon, *words: str) -> subprocess.CompletedProcess[str]:
    """Run ``dsdb node`` against one daemon."""
    return run_cli("-host", through.address, "node", *words)


def done(through: Daemon, *words: str) -> str:
    """Run a ``dsdb node`` command that must succeed, and return its output."""
    finished = node_command(through, *words)
    assert finished.returncode == 0, (words, finished.stdout, finished.stderr)
    return finished.stdout


def holdings(through: Daemon) -> dict[str, dict[str, Any]]:
    """Return the nodes from GET /cluster/nodes, keyed by data node ID."""
    return {str(node["data_id"]): node for node in through.get("/cluster/nodes").json["nodes"]}


def moves(through: Daemon) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = through.get("/cluster/moves").json["moves"]
    return found


class Client:
    """A context manager that sends requests to the given nodes, one at a time and ``pause_s`` apart."""

    def __init__(self, nodes: Sequence[Daemon], pause_s: float) -> None:
        self.failed: list[str] = []
        self._pause_s = pause_s
        self._nodes = list(nodes)
        self._is_stopped = False

    def __enter__(self) -> Self:
        self._running = self._nodes[0].cluster.background(self._run)
        return self

    def __exit__(self, *_: object) -> None:
        self._is_stopped = True
        self._running.result()

    def leave_out(self, node: Daemon) -> None:
        """Stop sending requests to ``node``."""
        self._nodes = [other for other in self._nodes if other is not node]

    def _run(self) -> None:
        raise NotImplementedError


class Writer(Client):
    """Writes points across ``weeks`` weeks until it is stopped, and records their values in ``acknowledged``.

    A request that is rejected or gets no response is retried on the next node. ``failed`` lists the requests for which
    all retries failed.
    """

    def __init__(
        self, nodes: Sequence[Daemon], *, weeks: int, consistency: str, pause_s: float, retry_s: float = 20.0
    ) -> None:
        super().__init__(nodes, pause_s)
        self.acknowledged: set[int] = set()
        self._weeks = weeks
        self._consistency = consistency
        self._retry_s = retry_s

    def _run(self) -> None:
        first = 1_000_000
        while not self._is_stopped:
            numbers = range(first, first + 50)
            first += 50
            lines = "\n".join(
                f"cpu,host=h{number % 40} value={number}i {(number % self._weeks) * WEEK_NS + number}"
                for number in numbers
            )
            if self._write(lines):
                self.acknowledged.update(numbers)
            time.sleep(self._pause_s)

    def _write(self, lines: str) -> bool:
        deadline_s, turn, answer = time.monotonic() + self._retry_s, 0, ""
        while time.monotonic() < deadline_s:
            nodes = self._nodes
            turn += 1
            try:
                found = nodes[turn % len(nodes)].write(lines, db="d", consistency=self._consistency, timeout_s=10)
            except OSError as error:
                answer = str(error)
            else:
                if found.status == 204:
                    return True
                answer = f"{found.status} {found.body.decode()}"
                if found.status < 500:
                    break
            time.sleep(0.1)
        self.failed.append(answer)
        return False


def write_everywhere(node: Daemon, lines: str) -> None:
    """Retry a write with explicit timestamps until all owners confirm. On a busy host an owner may appear down."""
    wait_until(
        lambda: node.write(lines, db="d", consistency="all").status == 204, "every owner has the points", SETTLE_S
    )


def fill(node: Daemon, *, weeks: int, per_week: int) -> set[int]:
    """Write points for ``weeks`` weeks to all owners, and return their values."""
    for week in range(weeks):
        lines = "\n".join(
            f"cpu,host=h{number % 40} value={week * per_week + number}i {week * WEEK_NS + number}"
            for number in range(per_week)
        )
        write_everywhere(node, lines)
    return set(range(weeks * per_week))


def values(node: Daemon) -> set[int]:
    """Return all values, as queried through ``node``. An unavailable shard causes an error."""
    return {row[1] for row in node.rows("SELECT value FROM cpu", db="d", epoch="ns")}


def is_settled(nodes: Sequence[Daemon]) -> bool:
    """Return True if no transfer is pending and no previous owner still holds data."""
    held = holdings(nodes[0]).values()
    return not moves(nodes[0]) and all(node["former"] == 0 for node in held if node["state"] != "down")


@pytest.mark.slow
def test_add_and_remove_nodes_during_writes(cluster: InProcessCluster) -> None:
    nodes = cluster.grow(3)
    create(nodes, "d", "REPLICATION 2")
    expected = fill(nodes[0], weeks=5, per_week=400)
    fourth = cluster.add(join=[nodes[0].meta_address]).start()
    cluster.wait_servers(4)
    new = data_id(fourth)

    before = nodes[1].query("SHOW SHARDS"), moves(nodes[1])
    plan = json.loads(done(nodes[1], "add", new, "-dry-run", "-format", "json"))
    assert plan["moves"]
    assert {move["to"] for move in plan["moves"]} == {int(new)}
    assert plan["bytes"] == sum(move["bytes"] for move in plan["moves"]) > 0
    assert before == (nodes[1].query("SHOW SHARDS"), []), "a dry run changes nothing"

    with Writer([*nodes, fourth], weeks=5, consistency="quorum", pause_s=by_profile(quick=0.2, full=0.01)) as writer:
        wait_until(lambda: len(writer.acknowledged) > 100, "points are written", SETTLE_S)
        output = done(nodes[0], "add", new)
        assert f"node {new} has its share" in output
        taken = [shard for shard, owners in owned(nodes[0], "d").items() if new in owners]
        assert len(taken) == len(plan["moves"])
        # Each shard still has 2 replicas, and the nodes' shard counts differ by at most one.
        counts = [node["shards"] for node in holdings(nodes[0]).values()]
        assert max(counts) - min(counts) <= 1, counts
        assert all(len(owners) == 2 for owners in owned(nodes[0], "d").values())

        leaving = next(node for node in nodes if not node.is_leader())
        number = data_id(leaving)
        staying = [node for node in (*nodes, fourth) if node is not leaving]
        writer.leave_out(leaving)
        assert f"node {number} no longer owns any shards" in done(staying[0], "drain", number)
        assert holdings(staying[0])[number]["state"] == "draining"
        assert all(number not in owners for owners in owned(staying[0], "d").values())
        assert f"node {number} was removed" in done(staying[0], "remove", number)
        assert leaving.wait_exit(SETTLE_S) == 13
    assert writer.failed == []
    wait_until(lambda: is_settled(staying), "previous owners have removed their files", SETTLE_S)
    expected |= writer.acknowledged
    for node in staying:
        assert values(node) == expected
    cluster.wait_servers(3)
    # Check that the replicas are complete without hints, by killing one node.
    staying[0].kill()
    for node in staying[1:]:
        wait_until(lambda node=node: values(node) == expected, "two of three nodes hold every point", SETTLE_S)
    assert all("Traceback" not in node.log for node in cluster.daemons)


@pytest.mark.slow
def test_cancelled_add_leaves_shards_in_place(cluster: InProcessCluster) -> None:
    first = cluster.add().start()
    create([first], "d", "REPLICATION 1")
    expected = fill(first, weeks=4, per_week=1_000)
    slow = {"transfer": ['max-throughput = "20"', "max-shards = 1"]}
    second = cluster.add(join=[first.meta_address], settings=slow).start()
    cluster.wait_servers(2)
    new = data_id(second)
    assert "started: run 'dsdb node list' to see the progress" in done(first, "add", new, "-detach")
    assert moves(first)
    with (
        cluster.real_time(),
        subprocess.Popen(
            [
                sys.executable,
                "-m",
                "dsdb_cli.main",
                "node",
                "add",
                new,
                "-host",
                first.host,
                "-port",
                str(first.http_port),
            ],
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            # Background jobs of a shell ignore SIGINT, and their children inherit that.
            preexec_fn=partial(signal.signal, signal.SIGINT, signal.SIG_DFL),
        ) as waiting,
    ):
        try:
            assert waiting.stdout is not None
            while " complete, " not in waiting.stdout.readline():
                assert waiting.poll() is None
            waiting.send_signal(signal.SIGINT)
            _, errors = waiting.communicate(timeout=SETTLE_S)
        finally:
            waiting.kill()
    assert (waiting.returncode, "the operation continues in the background" in errors) == (130, True), errors
    assert moves(first)
    assert f"node {new} keeps its current shards" in done(second, "cancel", new)
    assert moves(first) == []
    holding = holdings(first)[new]
    assert (holding["state"], holding["incoming"]) == ("up", 0)
    wait_until(
        lambda: "cancelled" in {row[7] for row in first.rows("SHOW REPAIRS")},
        "the receiver has cancelled the transfer",
        SETTLE_S,
    )
    assert values(second) == expected


def test_operations_that_would_lose_data_or_quorum_are_rejected(cluster: InProcessCluster) -> None:
    nodes = cluster.grow(3)
    create(nodes, "d", "REPLICATION 1")
    fill(nodes[0], weeks=2, per_week=50)
    asked, lost = nodes[0], nodes[2]
    number = data_id(lost)
    shards = sorted(int(shard) for shard, owners in owned(asked, "d").items() if owners == {number})
    lost.kill()
    wait_until(lambda: holdings(asked)[number]["state"] == "down", "the other nodes detect that it is down", SETTLE_S)
    before = asked.query("SHOW SHARDS")
    for words in (("drain", number), ("remove", number), ("replace", number, data_id(nodes[1]))):
        refused = node_command(asked, *words)
        assert refused.returncode == 1, refused.stdout
        assert "rejected:" in refused.stdout
        noun = "shard" if len(shards) == 1 else "shards"
        assert f"every owner of {noun} {', '.join(map(str, shards))} is down" in refused.stdout
    # With one of three meta nodes down, removing another voter would lose the quorum.
    refused = node_command(asked, "remove", data_id(nodes[1]), "-dry-run")
    assert refused.returncode == 1
    assert "would make metadata changes impossible" in refused.stdout
    assert before == asked.query("SHOW SHARDS")
    assert holdings(asked)[number]["state"] == "down", "not draining"
    answer = asked.get("/cluster/plan")
    assert answer.status == 405
    missing = node_command(asked, "add", "99")
    assert (missing.returncode, "node 99 not found" in missing.stderr) == (1, True), missing

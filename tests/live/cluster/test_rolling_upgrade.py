"""Nodes of each release are upgraded to this version one at a time, while the cluster serves requests."""

from __future__ import annotations

import contextlib
import http.client
import re
import threading
from collections import Counter
from functools import partial
from typing import TYPE_CHECKING, Any

import pyarrow.parquet as pq
import pytest

from dsdbd.version import VERSION
from tests.helpers.examples import by_profile
from tests.live.daemons import Daemon, wait_until
from tests.live.offline.imports import wait_for_newest_format
from tests.live.released import RELEASES, released_environ

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence
    from pathlib import Path

    from tests.live.daemons import Cluster

pytestmark = pytest.mark.slow

BY_TIME_AND_TAG = ("time = {}", "id = '{}'")
PAUSE_S = by_profile(quick=0.25, full=0.05)
"""The delay before each background write and count."""


def beyond_loopback(cluster: Cluster, environ: Mapping[str, str], secret: Path, **settings: Sequence[str]) -> Daemon:
    """Add a node that listens beyond loopback, so it has a secret and encrypts if its peer supports that."""
    daemon = cluster.add(
        join=[one.meta_address for one in cluster.daemons[:1]],
        settings={"": ['hostname = "127.0.0.1"'], "meta": [f'cluster-secret-file = "{secret}"'], **settings},
    )
    daemon.environ = {**environ, "DSDB_META_HTTP_BIND_ADDRESS": f":{daemon.meta_port}"}
    return daemon


def is_raised(daemon: Daemon) -> bool:
    return "feature level raised" in daemon.log


def stored_units(daemon: Daemon) -> list[str]:
    """Return the timestamp unit of each row in the daemon's segments; the unit identifies the segment format."""
    units: list[str] = []
    for path in (daemon.root / "data" / "d").rglob("*.parquet"):
        # Rows of a segment that was just compacted are counted by the next call.
        with contextlib.suppress(FileNotFoundError):
            about = pq.ParquetFile(path)
            units += [about.schema_arrow.field("time").type.unit] * about.metadata.num_rows
    return units


class Traffic:
    """Clients that write, count and delete through whichever node responds, until the end of the block.

    Each write and delete is repeated until it is acknowledged, and every later query must reflect it.
    ``conditions`` are templates for DELETE; ``rounds`` counts how often all of them have been applied.
    """

    def __init__(self, cluster: Cluster, conditions: Sequence[str]) -> None:
        self._cluster = cluster
        self._conditions = conditions
        self._ended = threading.Event()
        self._threads = [threading.Thread(target=work) for work in (self._write, self._count, self._delete)]
        self._turns: Counter[int] = Counter()
        self.sent = self.acknowledged = self.answers = self.rounds = 0
        self.wrong: list[str] = []

    def __enter__(self) -> Traffic:
        self._cluster.daemons[0].query("CREATE DATABASE live WITH REPLICATION 3")
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ended.set()
        for thread in self._threads:
            thread.join()

    def _send(self, send: Callable[[Daemon], Any], pause_s: float = PAUSE_S) -> Any:
        """Send a request to the next node; return None if it is down. The delay leaves CPU time to starting nodes.

        Each thread has its own turn, so three rounds of deletes send every statement to every node.
        """
        self._ended.wait(pause_s)
        self._turns[thread := threading.get_ident()] += 1
        try:
            return send(self._cluster.daemons[self._turns[thread] % 3])
        except (OSError, ValueError, http.client.HTTPException):
            return None

    def _write(self) -> None:
        while not self._ended.is_set():
            self.sent += 1
            line = f"m v=1i {self.sent}"
            while not self._ended.is_set():
                answer = self._send(partial(Daemon.write, lines=line, db="live", consistency="quorum"))
                if answer is not None and answer.status == 204:
                    self.acknowledged += 1
                    break

    def _count(self) -> None:
        while not self._ended.is_set():
            before = self.acknowledged
            document = self._send(
                lambda daemon: daemon.query("SELECT count(v) FROM m", db="live", consistency="quorum")
            )
            result = {"error": "down"} if document is None else document.get("results", [{"error": "rejected"}])[0]
            if "error" in result:
                continue
            self.answers += 1
            count = result["series"][0]["values"][0][1] if "series" in result else 0
            if not before <= count <= self.sent:
                self.wrong.append(f"{count} of {before} acknowledged and {self.sent} sent points")

    def _delete(self) -> None:
        """In each round, write one point for each condition and one more, then delete all but that last point."""
        while not self._ended.is_set():
            first = self.rounds * 10
            numbers = range(first, first + len(self._conditions) + 1)
            lines = "\n".join(f"pruned,id={number} v={number}i {number}" for number in numbers)
            self._until_done(
                lambda daemon, lines=lines: daemon.write(lines, db="live", consistency="quorum").status == 204 or None
            )
            for condition, number in zip(self._conditions, numbers, strict=False):
                self._until_done(
                    partial(rows_or_none, statement=f"DELETE FROM pruned WHERE {condition.format(number)}")
                )
            rows = self._until_done(partial(rows_or_none, statement="SELECT v FROM pruned"))
            if rows is None:
                return
            self.rounds += 1
            if [value for _, value in rows] != self.survivors():
                self.wrong.append(f"after {self.rounds} rounds of deletes: {rows}")

    def survivors(self) -> list[int]:
        """Return the values that the finished rounds of deletes leave."""
        return [number * 10 + len(self._conditions) for number in range(self.rounds)]

    def _until_done(self, send: Callable[[Daemon], Any]) -> Any:
        """Repeat a request until it returns something other than None; return None if the traffic stops first."""
        while not self._ended.is_set():
            if (result := self._send(send, 0.05)) is not None:
                return result
        return None


def rows_or_none(daemon: Daemon, statement: str) -> list[list[Any]] | None:
    result = daemon.query(statement, db="live", consistency="quorum").get("results", [{"error": "rejected"}])[0]
    return None if "error" in result else [row for series in result.get("series", ()) for row in series["values"]]


@pytest.mark.parametrize("version", RELEASES)
def test_writes_and_deletes_continue_during_a_rolling_upgrade(cluster: Cluster, version: str) -> None:
    cluster.grow(3, environ=released_environ(version))
    # Version 0.1.0 cannot delete by value.
    conditions = BY_TIME_AND_TAG if version == "0.1.0" else (*BY_TIME_AND_TAG, "v = {}")
    with Traffic(cluster, conditions) as traffic:

        def wait_for_progress(more_rounds: int = 3) -> None:
            rounds, acknowledged, answers = traffic.rounds, traffic.acknowledged, traffic.answers
            wait_until(
                lambda: (
                    traffic.rounds >= rounds + more_rounds
                    and traffic.acknowledged > acknowledged
                    and traffic.answers > answers
                ),
                "deletes, writes and queries succeed",
                60,
            )

        wait_for_progress(by_profile(quick=1, full=3))
        for upgraded, daemon in enumerate(cluster.daemons, 1):
            daemon.stop()
            # At least one round starts and finishes while the node is down.
            wait_for_progress(by_profile(quick=2, full=3))
            daemon.environ = {}
            daemon.start()
            expected = sorted([VERSION] * upgraded + [version] * (3 - upgraded))
            wait_until(
                lambda expected=expected: (
                    sorted(node["version"] or "" for node in cluster.daemons[0].status()["nodes"]) == expected
                ),
                "the status shows which nodes are upgraded",
            )
            wait_for_progress()
    assert traffic.wrong == []
    for reader in cluster.daemons:
        # The last write was acknowledged by a quorum, and may still be on its way to the third replica.
        rows = partial(reader.rows, db="live", consistency="quorum")
        assert traffic.acknowledged <= rows("SELECT count(v) FROM m")[0][1] <= traffic.sent
        finished = rows(f"SELECT v FROM pruned WHERE time < {traffic.rounds * 10}")
        assert [value for _, value in finished] == traffic.survivors()


def test_rolling_upgrade_keeps_all_points_and_raises_feature_level(cluster: Cluster, tmp_path: Path) -> None:
    environ = released_environ()
    secret = tmp_path / "secret"
    secret.write_text("the secret of all nodes")
    secret.chmod(0o600)
    for _ in range(3):
        beyond_loopback(cluster, environ, secret, data=['cache-snapshot-write-cold-duration = "200ms"']).start()
    cluster.wait_servers(3)
    cluster.daemons[0].query("CREATE DATABASE d WITH REPLICATION 3")
    written = 0
    with Traffic(cluster, BY_TIME_AND_TAG) as traffic:
        for upgraded, daemon in enumerate(cluster.daemons):
            assert not any(is_raised(one) for one in cluster.daemons), f"with {upgraded} of 3 upgraded"
            daemon.stop()
            daemon.environ = {"DSDB_META_HTTP_BIND_ADDRESS": f":{daemon.meta_port}"}
            daemon.start()
            cluster.wait_servers(3)
            encrypting = [True] * (upgraded + 1) + [None] * (2 - upgraded)
            wait_until(
                lambda daemon=daemon, encrypting=encrypting: (
                    [node["encrypts"] for node in daemon.status()["nodes"]] == encrypting
                ),
                "the upgraded nodes encrypt",
            )
            for position, through in enumerate(cluster.daemons):
                write = partial(through.write, f"m,through={written} v={written}i {written}", db="d", consistency="all")
                if position > upgraded:
                    # The circuit breaker of version 0.1.0 stays open for a moment after a peer has restarted.
                    wait_until(lambda write=write: write().status == 204, "the old node reaches all owners")
                answer = write()
                assert answer.status == 204, answer.body
                written += 1
            through.query(f"CREATE DATABASE after_{upgraded}")
            for reader in cluster.daemons:
                assert reader.rows("SELECT count(v) FROM m", db="d") == [["1970-01-01T00:00:00Z", written]]
            if upgraded < 2:
                # Any of the files may be transferred to a node that runs the first release.
                wait_until(
                    lambda daemon=daemon, count=written: len(stored_units(daemon)) >= count, "files hold the points"
                )
                assert set(stored_units(daemon)) == {"ns"}
        wait_until(lambda: traffic.answers > 3 and traffic.acknowledged > 3, "queries and writes succeed")
    assert traffic.wrong == []
    for reader in cluster.daemons:
        assert reader.rows("SELECT count(v) FROM m", db="live")[0][1] >= traffic.acknowledged > 3
    wait_until(lambda: any(is_raised(one) for one in cluster.daemons), "the feature level of the new version")

    for daemon in cluster.daemons:
        wait_for_newest_format(daemon)
    assert cluster.daemons[0].write(f"m v=1i {written}", db="d").status == 204
    wait_until(lambda: "us" in stored_units(cluster.daemons[0]), "a file of the new format")

    late = beyond_loopback(cluster, environ, secret).start(wait=False)
    wait_until(
        lambda: "install the same version as on the other members" in late.log,
        "a node of the first release is rejected",
    )
    # The first release also rejects a member's directories, whose files it would quarantine as corrupt.
    back = cluster.daemons[2]
    back.stop()
    files = sorted((back.root / "data").rglob("*.parquet"))
    back.environ = {**back.environ, **environ}
    back.start(wait=False)
    wait_until(lambda: "node.json has format 5" in back.log, "the first release rejects the directories")
    assert files and sorted((back.root / "data").rglob("*.parquet")) == files
    names = {row[0] for row in cluster.daemons[0].rows("SHOW DATABASES")}
    assert names == {"d", "live", "after_0", "after_1", "after_2"}


@pytest.mark.parametrize("version", ["0.2.0", "0.3.0"])
def test_release_can_return_only_until_the_last_node_is_upgraded(cluster: Cluster, version: str) -> None:
    released = released_environ(version)
    first, last = cluster.grow(2, environ=released)
    for node, environ in ((first, {}), (first, released), (first, {}), (last, {})):
        node.stop()
        node.environ = environ
        node.start()
    wait_until(lambda: '"format": 5' in (first.root / "meta" / "node.json").read_text(), "the upgrade is complete")
    first.stop()
    first.environ = released
    assert first.start(wait=False).wait_exit(60) != 0
    assert re.search(r"node\.json (has|uses) format 5", first.log)


def test_only_shard_groups_created_after_the_upgrade_are_partitioned(cluster: Cluster) -> None:
    nodes = cluster.grow(3, environ=released_environ("0.3.0"))
    nodes[0].rows("CREATE DATABASE d WITH REPLICATION 2 SHARD DURATION 1d")
    hosts, cpus, times = [f"h{number}" for number in range(6)], range(4), []
    clause = "ALTER RETENTION POLICY autogen ON d PARTITION BY cpu"

    def write_and_read(writer: Daemon, new_day: int) -> None:
        """Create a shard group, add points to it and to all earlier groups, and read each host on every node."""
        fresh = [day * 86_400 + new_day for day in range(new_day + 1)]
        # Repeat the earlier points too: if their placement changed, they would be counted twice.
        times.extend(fresh)
        lines = "\n".join(f"m,host={host},cpu={cpu} v=1 {at}" for host in hosts for cpu in cpus for at in times)
        wait_until(lambda: writer.write(lines, db="d", precision="s", consistency="all").status == 204, "the write")
        for reader in nodes:
            counts = reader.rows("; ".join(f"SELECT count(v) FROM m WHERE host = '{host}'" for host in hosts), db="d")
            assert [count for _, count in counts] == [len(cpus) * len(times)] * len(hosts)

    def layouts() -> list[list[Any]]:
        text = "SELECT partition_tag, shard_id, owners FROM system.shards WHERE database = 'd' ORDER BY shard_id"
        return nodes[0].get("/sql", q=text, db="d").json["rows"]

    def upgrade(node: Daemon) -> None:
        node.stop()
        node.environ = {}
        node.start()
        wait_until(lambda: all(row["state"] == "up" for one in nodes for row in one.status()["nodes"]), "all are up")

    write_and_read(nodes[0], 0)
    for number, node in enumerate(nodes[:-1]):
        upgrade(node)
        assert "DSDB 0.4.0 or later" in str(node.query(clause))
        write_and_read(node, 2 * number + 1)
        write_and_read(nodes[-1], 2 * number + 2)
        assert node.rows("SHOW SHARDS") == nodes[-1].rows("SHOW SHARDS"), "both versions choose the same owners"
    old = layouts()
    assert [tag for tag, *_ in old] == [None] * 15

    upgrade(nodes[-1])
    wait_until(lambda: "error" not in str(nodes[0].query(clause.replace("BY cpu", "AUTO"))), "the level is raised")
    write_and_read(nodes[0], 5)
    nodes[1].rows(clause)
    write_and_read(nodes[2], 6)
    assert layouts()[: len(old)] == old
    assert [tag for tag, *_ in layouts()[len(old) :]] == ["host"] * 3 + ["cpu"] * 3
    assert "partition tag host, 1 of 3 shards" in str(
        nodes[0].rows("EXPLAIN SELECT v FROM m WHERE host = 'h0' AND time >= 5d", db="d")
    )


def test_time_conditions_work_in_mixed_version_cluster(cluster: Cluster) -> None:
    cluster.grow(2, environ=released_environ())
    upgraded, other = cluster.daemons
    other.query("CREATE DATABASE d WITH REPLICATION 1 SHARD DURATION 1h; CREATE DATABASE copied WITH REPLICATION 2")
    lines = "\n".join(f"m,host=h{minute % 5} v={minute} {minute * 60 * 10**9}" for minute in range(600))
    for database in ("d", "copied"):
        assert other.write(lines, db=database, consistency="all").status == 204
    upgraded.stop()
    upgraded.environ = {}
    upgraded.start()
    cluster.wait_servers(2)

    def values(daemon: Daemon, statement: str) -> list[int]:
        return [value for _, value in daemon.rows(statement, db="d")]

    average = "SELECT moving_average(max(v), 4) FROM m WHERE time >= 5h AND time < 5h3m GROUP BY time(1m)"
    assert values(upgraded, average) == [298.5, 299.5, 300.5]
    assert values(other, average) == [300.5]  # the old version's behaviour
    steps = "SELECT sum(d) FROM (SELECT difference(v) AS d FROM m) WHERE time >= 5h AND time < 7h GROUP BY time(1h)"
    assert values(upgraded, steps) == [59, 60]
    either = "time = 7m OR time >= 3h AND time < 3h2m OR time = 9h"
    assert values(upgraded, f"SELECT v FROM m WHERE {either}") == [7, 180, 181, 540]
    assert values(upgraded, f"SELECT count(v) FROM m WHERE {either}") == [4]
    # SQL reads rows only from upgraded nodes.
    rows = "SELECT count(DISTINCT v) FROM m"
    assert upgraded.get("/sql", q=rows, db="copied").json["rows"] == [[600]]
    assert upgraded.get("/sql", q=rows, db="d").json["error"].endswith("upgrade it first")
    assert upgraded.query(f"DELETE FROM m WHERE {either}", db="d") == {"results": [{"statement_id": 0}]}
    for daemon in cluster.daemons:
        assert values(daemon, "SELECT count(v) FROM m") == [596]
    # Version 0.1.0 has no deletes by value. An upgraded node either applies one to every replica or rejects it.
    for database, before in (("d", 596), ("copied", 600)):
        error = upgraded.query("DELETE FROM m WHERE v >= 590", db=database).get("error")
        assert error is None or error.endswith("upgrade it first")
        for daemon in cluster.daemons:
            assert daemon.rows("SELECT count(v) FROM m", db=database)[0][1] == (before if error else before - 10)

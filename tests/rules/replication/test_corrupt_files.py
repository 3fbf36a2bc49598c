"""If a query hits a corrupt file, another replica serves the query and repair restores the rows."""

from __future__ import annotations

import http.client
import urllib.request
from typing import TYPE_CHECKING

import pyarrow.parquet as pq
import pytest

from dsdbd.errors import STALE_RESULT
from dsdbd.storage.scan.block_reader import DEFAULT_BATCH_ROWS
from tests.inprocess.cluster import InProcessCluster
from tests.live.daemons import Daemon, wait_until
from tests.live.digests import are_equal
from tests.rules.guarantees.statements import guarantee
from tests.rules.replication.replicas import Replicas, select

if TYPE_CHECKING:
    from pathlib import Path

COUNT = 500
SETTLED_S = 5.0
SETTINGS = {
    "data": ['cache-snapshot-write-cold-duration = "1s"', "read-cache-size = 1"],
    # Only the corruption may trigger a repair.
    "anti-entropy": ['check-interval = "1h"'],
}


def damage(path: Path) -> None:
    """Change a byte in the values of the column v."""
    about = pq.read_metadata(path).row_group(0)
    (chunk,) = (one for at in range(about.num_columns) if (one := about.column(at)).path_in_schema == "v")
    with path.open("r+b") as file:
        file.seek(chunk.data_page_offset + chunk.total_compressed_size // 2)
        (byte,) = file.read(1)
        file.seek(-1, 1)
        file.write(bytes([byte ^ 0xFF]))


@pytest.mark.slow
def test_query_fails_over_from_corrupt_replica(cluster: InProcessCluster) -> None:
    nodes = cluster.grow(2, settings=SETTINGS)
    nodes[0].query("CREATE DATABASE d WITH REPLICATION 2")
    lines = "\n".join(f"m,host=h{number % 5} v={number / 3} {number}" for number in range(COUNT))
    assert nodes[0].write(lines, db="d", consistency="all").status == 204
    home = nodes[0].root / "data" / "d"
    wait_until(lambda: any(home.rglob("*.parquet")), "the points are in a file", 60, 0.1)
    wait_until(lambda: are_equal(nodes, "d"), "both have the points", 60, 0.1)
    # Very recent rows are excluded from comparisons, because some may still be in flight.
    cluster.advance(SETTLED_S)
    (path,) = home.rglob("*.parquet")
    damage(path)
    # Both the query that detects the corruption and all later queries must return every row.
    for _ in range(20):
        values = nodes[0].rows("SELECT v FROM m", db="d")
        assert len(values) == COUNT
    assert (path.parent / "corrupt" / path.name).exists()
    wait_until(lambda: are_equal(nodes, "d"), "repair has brought the rows back", 60, 0.1)
    wait_until(lambda: nodes[0].get("/health").json["status"] == "pass", "the warning has cleared", 60, 0.1)
    assert str(path.parent / "corrupt" / path.name) in str(nodes[0].get("/health").json["notices"])

    # Without another owner the rows remain missing, so the warning lasts until the file is removed.
    nodes[0].query("CREATE DATABASE single WITH REPLICATION 1")
    assert nodes[0].write(lines, db="single").status == 204
    path = wait_until(lambda: next(cluster.root.glob("*/data/single/**/*.parquet"), None), "a file", 60, 0.1)
    owner = next(node for node in nodes if path.is_relative_to(node.root))
    assert owner.stop() == 0
    path.write_bytes(b"corrupt")
    owner.start().query("SELECT v FROM m", db="single")
    wait_until(lambda: "/single/" in str(owner.get("/health").json["checks"]), "the warning", 60, 0.1)
    (path.parent / "corrupt" / path.name).unlink()
    assert "/single/" not in str(owner.get("/health").json)


@guarantee("A SQL statement that has already sent rows from a local replica fails instead")
def test_sql_restarts_on_a_corrupt_shard_unless_it_has_sent_rows(cluster: InProcessCluster) -> None:
    """The worker has already received rows of the first shard, and must not count them twice."""
    one_thread = ['max-memory = "120m"', "max-concurrent-queries = 1"]  # more threads would read further ahead
    node, _ = cluster.grow(2, settings=SETTINGS | {"sql": one_thread})
    node.rows("CREATE DATABASE d WITH REPLICATION 2")
    # A scan would read smaller shards together.
    rows = 3 * DEFAULT_BATCH_ROWS
    for start_ns in range(0, 3 * 10**15, 10**15):
        lines = "m v=1 " + "\nm v=1 ".join(map(str, range(start_ns, start_ns + DEFAULT_BATCH_ROWS)))
        assert node.write(lines, db="d", consistency="all").status == 204
    wait_until(lambda: len({path.parent for path in segments(node, "d")}) == 3, "the first flushes")

    def erase(*paths: Path) -> None:
        for path in paths:
            with path.open("r+b") as file:
                file.write(bytes(path.stat().st_size))

    earlier = set(segments(node, "d"))
    assert node.write(f"m v=1 {10**18}", db="d", consistency="all").status == 204
    erase(*wait_until(lambda: set(segments(node, "d")) - earlier, "the flush"))
    response = node.get("/sql", q="SELECT sum(abs(v)), median(v) FROM m", db="d", timeout_s=60)
    assert response.json.get("rows") == [[rows + 1, 1]], response

    wait_for_health(node, "has restored")
    url = node.url("/sql", db="d", q="SELECT v + year(time) AS x FROM m WHERE time < '1971-01-01'")

    def read_while_files_are_erased() -> bytes:
        with urllib.request.urlopen(url, timeout=60) as streamed:
            assert b"[1971" in streamed.read(1000)
            erase(*earlier)
            try:
                return streamed.read()
            except http.client.IncompleteRead as aborted:
                return aborted.partial

    end = cluster.background(read_while_files_are_erased).result()[-1000:]
    assert b"retry the query" in end


def fill(node: Daemon, database: str, replicas: int, start_ns: int = 0) -> None:
    node.rows(f"CREATE DATABASE {database} WITH REPLICATION {replicas}")
    lines = "\n".join(f"m,host=h{number % 5} v={number / 3} {start_ns + number}" for number in range(COUNT))
    assert node.write(lines, db=database, consistency="all").status == 204


def segments(node: Daemon, database: str) -> list[Path]:
    return wait_until(lambda: sorted(node.root.glob(f"data/{database}/*/*/*/*.parquet")), "the flush", 60)


def wait_for_health(node: Daemon, text: str, count: int = 1) -> None:
    def is_reported() -> bool:
        health = node.get("/health").json
        return str([health["checks"], health.get("notices")]).count(text) >= count

    wait_until(is_reported, text, 60)


def is_warned(node: Daemon) -> bool:
    return STALE_RESULT in node.get("/query", q="SELECT v FROM m", db="d").body.decode()


@pytest.mark.slow
def test_replicas_heal_in_turn_but_not_if_both_are_corrupt(cluster: InProcessCluster) -> None:
    first = cluster.add(settings=SETTINGS).start()
    second = cluster.add(join=[first.meta_address], settings=SETTINGS | {"meta": ["enabled = false"]}).start()
    fill(first, "d", 2)
    for node, repairs in ((second, 1), (first, 1), (second, 2)):
        second.stop()
        first.stop()
        segments(node, "d")[0].write_bytes(b"corrupt")
        first.start()
        second.start()
        wait_for_health(node, "has restored", repairs)
        assert len(node.rows("SELECT v FROM m", db="d", allow_stale="false")) == COUNT

    for path in [*segments(first, "d"), *segments(second, "d")]:
        damage(path)
    assert is_warned(first) and is_warned(second)
    for node in (first, second):
        wait_for_health(node, "no intact replica")
    assert is_warned(first) and is_warned(second)


def test_each_shard_is_read_from_its_intact_replica_without_repair(cluster: InProcessCluster) -> None:
    nodes = cluster.grow(2, settings=SETTINGS | {"anti-entropy": ["enabled = false"]})
    for start_ns in (0, 10**18):
        fill(nodes[0], "d", 2, start_ns)
    wait_until(lambda: all(len(segments(node, "d")) == 2 for node in nodes), "both flushes", 60)
    for at, node in enumerate(nodes):
        damage(segments(node, "d")[at])
    for node in nodes * 2:
        assert len(node.rows("SELECT v FROM m", db="d", allow_stale="false")) == 2 * COUNT
        wait_for_health(node, "has not restored")


@pytest.mark.slow
def test_corrupt_wal_heals_and_a_copy_of_a_corrupt_replica_does_not(cluster: InProcessCluster) -> None:
    first = cluster.add().start()
    fill(first, "d", 1)
    first.stop()
    damage(segments(first, "d")[0])
    first.start()
    second = cluster.add(join=[first.meta_address], settings={"meta": ["enabled = false"]}).start()
    fill(first, "logged", 2)
    assert first.write("other v=1", db="logged", consistency="all").status == 204
    second.kill()
    for path in second.root.glob("wal/*.wal"):
        path.write_bytes(path.read_bytes().replace(b"host=h", b"host=X"))
    wait_for_health(second.start(), "has restored")
    assert len(second.rows("SELECT v FROM m", db="logged", allow_stale="false")) == COUNT

    first.rows("ALTER RETENTION POLICY autogen ON d REPLICATION 2")
    for node in (second, first):
        wait_for_health(node, "no intact replica")
        assert is_warned(node)


@guarantee("Two losses cause no warning")
def test_damaged_end_of_the_wal_loses_only_the_last_write(cluster: InProcessCluster) -> None:
    (node,) = Replicas(cluster, 1).owners
    assert node.write("m,write=last v=1 1", db="d").status == 204
    node.kill()
    (path,) = node.root.glob("wal/*.wal")
    path.write_bytes(path.read_bytes().replace(b"write=last", b"write=lost"))
    assert select(node.start(), allow_stale="false") == ([0], "")


@guarantee("points of a corrupt file that an otherwise intact replica also lacks")
def test_repair_from_an_intact_replica_ends_the_warning_even_if_it_lacks_points(cluster: InProcessCluster) -> None:
    replicas = Replicas(cluster, 2)
    _, node = replicas.owners
    replicas.plant([node], 1)
    node.stop()
    segments(node, "d")[0].write_bytes(b"corrupt")
    wait_for_health(node.start(), "has restored")
    assert select(node, allow_stale="false") == ([0], "")

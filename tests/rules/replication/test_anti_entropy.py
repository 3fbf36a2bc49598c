"""Anti-entropy repair, with hinted handoff disabled, restores all missed or lost points."""

from __future__ import annotations

import random
import shutil
import threading
import time
from typing import TYPE_CHECKING

import msgspec
import numpy as np
import pytest

from dsdbd.coordinator.reads.scatter_gather import ReadRequest
from dsdbd.coordinator.writes.deletes import DeleteRequest
from dsdbd.model.columns import Batch, Column, Points
from dsdbd.model.encoding.batch_codec import encode_batch
from dsdbd.model.field_type import FieldType
from dsdbd.storage.blocks.tombstone import Tombstone, encode_tombstones
from tests.helpers.examples import by_profile
from tests.inprocess.cluster import InProcessCluster
from tests.live.daemons import Daemon, wait_until
from tests.live.digests import are_equal, shards, signed_request, summaries
from tests.rules.guarantees.statements import guarantee

if TYPE_CHECKING:
    from collections.abc import Iterator

HOUR_NS = 3600 * 10**9
SETTINGS = {"hinted-handoff": ["enabled = false"], "anti-entropy": ['check-interval = "500ms"']}
EQUAL_S = 30.0


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Daemon]]:
    with InProcessCluster(tmp_path_factory.mktemp("repair")) as made:
        yield made.grow(3, settings=SETTINGS)


def create(nodes: list[Daemon], name: str) -> None:
    nodes[0].query(f"CREATE DATABASE {name} WITH REPLICATION 3 SHARD DURATION 1h")
    wait_until(lambda: all([name] in node.rows("SHOW DATABASES") for node in nodes), "the database is known everywhere")


def lines(numbers: range, value: str = "{n}i") -> str:
    return "\n".join(f'cpu,host=h{n % 7} v={value.format(n=n)},text="t{n % 3}" {n * HOUR_NS // 40}' for n in numbers)


def write_everywhere(node: Daemon, text: str, name: str) -> None:
    """Retry a write until all owners confirm. An owner may be considered down for 0.5 s after it starts."""
    wait_until(lambda: node.write(text, db=name, consistency="all").status == 204, "every owner has the points")


def rows(node: Daemon, name: str) -> list[list[object]]:
    return sorted(node.rows("SELECT v, text, host FROM cpu", db=name, epoch="ns"), key=lambda row: (row[0], row[3]))


def wait_equal(nodes: list[Daemon], name: str) -> None:
    wait_until(lambda: are_equal(nodes, name), f"all replicas of {name} are equal", EQUAL_S, 0.1)


def away_and_others(nodes: list[Daemon]) -> tuple[Daemon, Daemon, Daemon]:
    away = next(node for node in nodes if not node.is_leader())
    first, second = (node for node in nodes if node is not away)
    return away, first, second


@pytest.mark.slow
def test_repair_delivers_missed_writes_and_deletes_without_hints(nodes: list[Daemon]) -> None:
    create(nodes, "d")
    write_everywhere(nodes[0], lines(range(100)), "d")
    away, first, second = away_and_others(nodes)
    away.kill()
    assert first.write(lines(range(50, 180)), db="d", consistency="quorum").status == 204
    assert second.write(lines(range(20), "-{n}i"), db="d", consistency="quorum").status == 204
    answer = first.get("/query", db="d", q=f"DELETE FROM cpu WHERE host = 'h3' AND time < {2 * HOUR_NS}")
    assert (answer.status, answer.json["code"]) == (504, "outcome_unknown"), "no hint exists for the owner"
    assert second.write("mem f=1 1", db="d", consistency="quorum").status == 204
    expected = rows(first, "d")
    assert len(expected) == 180 - len([n for n in range(80) if n % 7 == 3])
    away.start()
    wait_equal(nodes, "d")
    assert rows(away, "d") == expected
    repairs = [row for row in first.rows("SHOW REPAIRS") if row[2] == "d"]
    assert repairs
    assert {row[4] for row in repairs} == {"repair"}
    stats = away.query("SHOW STATS FOR 'antiEntropy'")["results"][0]["series"][0]
    counters = dict(zip(stats["columns"], stats["values"][0], strict=True))
    assert counters["rows"] > 0
    assert counters["deletions"] > 0
    for node in (first, second):
        node.kill()
    assert rows(away, "d") == expected, "the node reads its local replicas"
    for node in (first, second):
        node.start(wait=False)
    for node in (first, second):
        node.wait_ready()


@pytest.mark.slow
def test_lost_or_corrupt_replica_is_repaired(nodes: list[Daemon]) -> None:
    create(nodes, "lost")
    write_everywhere(nodes[0], lines(range(120)), "lost")
    expected = rows(nodes[0], "lost")
    victim, *others = away_and_others(nodes)
    assert victim.stop() == 0, "the rows in memory are written to files"
    gone, corrupt = shards(others[0], "lost")[:2]
    directory = victim.root / "data" / "lost" / "autogen"
    shutil.rmtree(directory / str(gone))
    files = list((directory / str(corrupt)).rglob("*.parquet"))
    assert files
    for path in files:
        raw = bytearray(path.read_bytes())
        raw[len(raw) // 3 : len(raw) // 3 + 64] = bytes(64)
        path.write_bytes(raw)
    victim.start()
    wait_equal(nodes, "lost")
    assert rows(victim, "lost") == expected


@pytest.mark.slow
def test_replicas_converge_under_writes_without_reverting_overwrites(nodes: list[Daemon]) -> None:
    create(nodes, "hot")
    write_everywhere(nodes[0], lines(range(80)), "hot")
    away, first, second = away_and_others(nodes)
    newest: dict[int, int] = {}
    stop = threading.Event()
    failures: list[object] = []

    def write() -> None:
        """Overwrite the same points repeatedly, and record the last acknowledged values."""
        turn = 0
        while not stop.is_set():
            time.sleep(by_profile(quick=0.02, full=0.002))
            turn += 1
            number = random.randrange(80)
            node = (first, second)[turn % 2]
            try:
                answer = node.write(
                    f"cpu,host=h{number % 7} v={turn}i {number * HOUR_NS // 40}", db="hot", consistency="quorum"
                )
            except OSError as error:
                failures.append(error)
                return
            if answer.status != 204:
                failures.append((answer.status, answer.body))
                return
            newest[number] = turn

    writer = first.cluster.background(write)
    try:
        wait_until(lambda: failures or len(newest) > 30, "writes continue", EQUAL_S)
        away.kill()
        wait_until(lambda: failures or len(newest) > 60, "writes continue", EQUAL_S)
        # The delete and the ongoing writes overlap with the data that the down owner will pull.
        assert first.get("/query", db="hot", q="DELETE FROM cpu WHERE host = 'h9'").status == 504
        away.start()
        wanted = shards(first, "hot")
        before = max(newest.values())
        wait_until(
            lambda: failures or max(newest.values()) > before + 50,
            "writes continue while replicas are repaired",
            EQUAL_S,
        )
    finally:
        stop.set()
        writer.result()
    assert not failures
    wait_equal(nodes, "hot")
    assert set(summaries(away, wanted)) == set(wanted)
    for node in nodes:
        held = {row[0]: row[1] for row in rows(node, "hot")}
        assert {number: held[number * HOUR_NS // 40] for number in newest} == newest


@guarantee("Repair never restores deleted points")
def test_repair_preserves_deletes_and_later_writes(nodes: list[Daemon]) -> None:
    """Three nodes go down in turn, and each misses a different delete and rewrite of the same points."""
    create(nodes, "turns")
    write_everywhere(nodes[0], lines(range(60)), "turns")
    for turn, away in enumerate(nodes):
        away.kill()
        _delete_and_write_again([node for node in nodes if node is not away], turn)
        away.start(wait=False)
        away.wait_ready()
    wait_equal(nodes, "turns")
    expected = {(n * HOUR_NS // 40, f"h{n % 7}", n) for n in range(60) if n % 7 > 2}
    expected |= {((turn + 7) * HOUR_NS // 40, f"h{turn}", 1000) for turn in range(3)}
    for node in nodes:
        assert {(row[0], row[3], row[1]) for row in rows(node, "turns")} == expected


def test_node_rejects_requests_for_shard_it_does_not_own(nodes: list[Daemon]) -> None:
    """The sender has old metadata, and must look up the owners again."""
    nodes[0].query("CREATE DATABASE alone WITH REPLICATION 1 SHARD DURATION 1h")
    lines_of_all = "\n".join(f"cpu,host=h{number} v=1 1" for number in range(20))
    assert nodes[0].write(lines_of_all, db="alone").status == 204
    owners = {row[0]: str(row[-1]) for row in nodes[0].rows("SHOW SHARDS") if row[1] == "alone"}
    numbers = {str(row[0]): row[1] for row in nodes[0].servers()["data_nodes"]}
    points = Points(
        "cpu", [b"cpu,host=x"], np.zeros(1, np.int32), np.ones(1, np.int64), {"v": Column(FieldType.FLOAT, np.ones(1))}
    )
    body = encode_batch(Batch(1, (points,)))
    deleted = msgspec.msgpack.encode(
        DeleteRequest(1, 0, [(min(owners), 0)], [encode_tombstones([Tombstone("cpu", None, 0, 9, 1)])])
    )
    for shard_id, owner in owners.items():
        other = next(node for node in nodes if node.address != numbers[owner])
        read = msgspec.msgpack.encode(ReadRequest("schema", "alone", "autogen", [shard_id]))
        for path, sent in (
            (f"/internal/shards/{shard_id}", body),
            ("/internal/delete", deleted),
            ("/internal/read", read),
        ):
            if path == "/internal/delete" and shard_id != min(owners):
                continue
            answer = signed_request(other, "POST", path, sent)
            assert (answer.status, answer.json["code"]) == (503, "not_owner"), answer.body
        unknown = msgspec.msgpack.encode(ReadRequest("schema", "unknown", "autogen", [shard_id]))
        answer = signed_request(other, "POST", "/internal/read", unknown)
        assert (answer.status, answer.json["code"]) == (503, "shard_unavailable"), answer.body
        assert not (other.root / "data" / "alone" / "autogen" / str(shard_id)).exists()


def _delete_and_write_again(others: list[Daemon], turn: int) -> None:
    def delete() -> bool:
        answer = others[0].get("/query", db="turns", q=f"DELETE FROM cpu WHERE host = 'h{turn}'")
        return answer.status == 504 and answer.json["error"].startswith("the points were not deleted on every owner")

    again = f'cpu,host=h{turn} v=1000i,text="again" {(turn + 7) * HOUR_NS // 40}'
    wait_until(delete, "it is deleted at two owners", 60, 0.2)
    wait_until(
        lambda: others[1].write(again, db="turns", consistency="quorum").status == 204, "it is written again", 60, 0.2
    )

"""ALTER MEASUREMENT in a cluster, with crashes and with other requests between its steps."""

from __future__ import annotations

import itertools
import threading
import time
from typing import TYPE_CHECKING, Any

import pytest

from tests.helpers.databases import create
from tests.inprocess.cluster import InProcessCluster, Node
from tests.live.daemons import wait_until
from tests.rules.coordinator.breakpoints import paused
from tests.rules.coordinator.test_deletes import DONE, HOUR_NS

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

pytestmark = pytest.mark.slow

HOSTS, TIMES = "abcd", (1, 2, HOUR_NS + 1)
ORIGINAL = sorted(f"m,host={host} {field}={at} {at}" for host in HOSTS for field in "vw" for at in TIMES)
TAG_VALUE = "ALTER MEASUREMENT m RENAME TAG host VALUE 'a' TO 'z'"
FIELD = "ALTER MEASUREMENT m RENAME FIELD v TO x"
EFFECTS: dict[str, Callable[[str], str]] = {
    "ALTER MEASUREMENT m RENAME TO n": lambda line: line.replace("m,", "n,"),
    "ALTER MEASUREMENT m DROP FIELD v": lambda line: "" if " v=" in line else line,
    FIELD: lambda line: line.replace(" v=", " x="),
    "ALTER MEASUREMENT m RENAME TAG host TO node": lambda line: line.replace("host=", "node="),
    TAG_VALUE: lambda line: line.replace("=a", "=z"),
}
_databases = (f"d{number}" for number in itertools.count())


def request(node: Node, statement: str, database: str) -> Callable[[], Any]:
    return lambda: node.query(statement, db=database, timeout_s=60)


@pytest.fixture(scope="module")
def shared(shared_cluster: InProcessCluster) -> InProcessCluster:
    shared_cluster.grow(3)
    return shared_cluster


@pytest.fixture
def nodes(shared: InProcessCluster) -> Iterator[list[Node]]:
    """Three available nodes. The leader is last, so that killing another node does not cause an election."""
    nodes = shared.daemons[:3]
    wait_until(
        lambda: all(row["state"] == "up" for node in nodes for row in node.status()["nodes"]), "all nodes are up"
    )
    yield sorted(nodes, key=Node.is_leader)
    for (name,) in shared.leader().rows("SHOW DATABASES"):
        shared.leader().rows(f"DROP DATABASE {name} NOW")


def filled(nodes: list[Node], replicas: int = 2) -> str:
    database = next(_databases)
    create(nodes, database, f"REPLICATION {replicas} SHARD DURATION 1h")
    wait_until(lambda: nodes[0].write("\n".join(ORIGINAL), db=database, consistency="all").status == 204, "stored")
    return database


def values(node: Node, database: str) -> list[str]:
    """Return every value in the database as a line of line protocol."""
    (result,) = node.query("SELECT * FROM /./ GROUP BY *", db=database, epoch="ns")["results"]
    return sorted(
        f"{series['name']},{tags} {name}={value} {at}"
        for series in result.get("series", ())
        for tags in [",".join(f"{key}={text}" for key, text in series["tags"].items() if text)]
        for at, *row in series["values"]
        for name, value in zip(series["columns"][1:], row, strict=True)
        if value is not None
    )


def altered(statement: str, lines: list[str] = ORIGINAL) -> list[str]:
    return sorted(filter(None, map(EFFECTS[statement], lines)))


def assert_finishes(nodes: list[Node], database: str, expected: list[str]) -> None:
    wait_until(
        lambda: nodes[0].query("DELETE FROM m WHERE time < 0", db=database) == DONE, "the change has ended", 60, 1
    )
    for node in nodes:
        assert values(node, database) == expected


@pytest.mark.parametrize("step", ["check", "write-copies", "delete-originals", "finish"])
def test_change_is_cancelled_or_completed_after_its_coordinator_crashes(nodes: list[Node], step: str) -> None:
    changes = [(statement, filled(nodes)) for statement in EFFECTS]
    with paused(nodes[0], step, *(request(nodes[0], *change) for change in changes)):
        nodes[0].kill()
    nodes[0].start()
    for statement, database in changes:
        assert_finishes(nodes, database, ORIGINAL if step == "check" else altered(statement))


@pytest.mark.parametrize("step", ["check", "write-copies", "delete-originals", "finish"])
def test_interrupted_merge_keeps_the_old_and_new_points_of_its_target(nodes: list[Node], step: str) -> None:
    changes = [(statement, filled(nodes)) for statement in ("ALTER MEASUREMENT m RENAME TO n", TAG_VALUE)]
    targets = dict(zip(changes, ("n,host=a", "m,host=z"), strict=True))

    def write(at: int) -> None:
        for (_, database), series in targets.items():
            assert nodes[1].write(f"{series} v=9 {at}", db=database, consistency="all").status == 204

    write(3)
    with paused(nodes[0], step, *(request(nodes[0], *change) for change in changes)):
        write(4)
        nodes[0].kill()
    nodes[0].start()
    for (statement, database), series in targets.items():
        history = ORIGINAL if step == "check" else altered(statement)
        assert_finishes(nodes, database, sorted([*history, f"{series} v=9 3", f"{series} v=9 4"]))


def test_leader_completes_the_change_of_a_coordinator_that_stays_down(
    nodes: list[Node], shared: InProcessCluster
) -> None:
    database, roles = filled(nodes), {"meta": ["enabled = false"], "data": ["enabled = false"]}
    coordinator = shared.add(join=[nodes[2].meta_address], settings=roles).start()
    with paused(coordinator, "delete-originals", request(coordinator, TAG_VALUE, database)):
        coordinator.kill()
    assert_finishes(nodes, database, altered(TAG_VALUE))
    assert "needs every node" in str(nodes[1].query(FIELD, db=database))
    nodes[2].rows(f"DROP DATA SERVER {nodes[2].servers()['query_nodes'][0][0]}")
    assert nodes[1].query(FIELD, db=database) == DONE


def test_change_continues_after_an_owner_has_missed_copies(nodes: list[Node]) -> None:
    changes = [(statement, filled(nodes, replicas=3)) for statement in EFFECTS]
    with paused(nodes[0], "write-copies", *(request(nodes[0], *change) for change in changes)) as responses:
        nodes[1].kill()
    wait_until(lambda: b"statement is incomplete" in nodes[0].get("/health").body, "the health check warns")
    nodes[1].start()
    for (statement, database), response in zip(changes, responses, strict=True):
        assert "continues in the background" in str(response.result())
        assert_finishes(nodes, database, altered(statement))


@pytest.mark.parametrize("statement", EFFECTS)
def test_copies_of_a_stalled_coordinator_do_not_undo_later_requests(nodes: list[Node], statement: str) -> None:
    database = filled(nodes)
    with paused(nodes[0], "write-copies", request(nodes[0], statement, database)) as (response,):
        assert nodes[1].query(statement, db=database) == DONE
        nodes[1].rows("DELETE WHERE time = 1", db=database)
    assert response.result() == DONE
    assert_finishes(nodes, database, [line for line in altered(statement) if not line.endswith(" 1")])


@pytest.mark.parametrize("step", ["send-points", "send-tombstones"])
def test_change_waits_for_an_earlier_request_on_another_node(nodes: list[Node], step: str) -> None:
    database, late = filled(nodes), "m,host=a w=7 7"
    earlier, lines = {
        "send-points": (lambda: nodes[1].write(late, db=database), [*ORIGINAL, late]),
        "send-tombstones": (
            request(nodes[1], "DELETE FROM m WHERE host = 'a' AND time = 1", database),
            [line for line in ORIGINAL if not ("=a" in line and line.endswith(" 1"))],
        ),
    }[step]
    with paused(nodes[1], step, earlier):
        response = nodes[0].cluster.background(request(nodes[0], TAG_VALUE, database))
        nodes[0].cluster.advance(1)
        assert not response.done()
    assert response.result() == DONE
    assert_finishes(nodes, database, altered(TAG_VALUE, lines))


def test_conflicting_statements_are_rejected_but_writes_are_kept(nodes: list[Node]) -> None:
    database = filled(nodes)
    shard = next(row[0] for row in nodes[1].rows("SHOW SHARDS") if row[1] == database)
    nodes[1].rows(f"CREATE RETENTION POLICY p ON {database} DURATION INF REPLICATION 1")
    nodes[1].rows(f"DROP RETENTION POLICY p ON {database}")
    newer = [*(f"m,host={host} {field}=9 1" for host in HOSTS for field in "wx"), "m,host=a v=9 9"]
    with paused(nodes[0], "write-copies", request(nodes[0], FIELD, database)):
        for statement in (
            "DELETE WHERE time = 1",
            "DROP SERIES FROM /m/",
            "DROP MEASUREMENT m",
            TAG_VALUE,
            "ALTER MEASUREMENT other RENAME TO m",
            f"DROP SHARD {shard}",
            f"DROP RETENTION POLICY autogen ON {database}",
            f"UNDROP RETENTION POLICY p ON {database}",
        ):
            assert f"{FIELD} is in progress" in str(nodes[1].query(statement, db=database))
        assert nodes[1].write("\n".join([*newer, "other v=1"]), db=database).status == 204
        nodes[1].rows("ALTER MEASUREMENT other RENAME TO third; DELETE FROM third", db=database)
    assert_finishes(nodes, database, sorted([*newer, *(line for line in altered(FIELD) if not line.endswith(" 1"))]))


def test_undrop_resumes_the_change_of_a_dropped_database(nodes: list[Node]) -> None:
    database = filled(nodes)
    with paused(nodes[0], "delete-originals", request(nodes[0], TAG_VALUE, database)):
        nodes[1].rows(f"DROP DATABASE {database}")
    nodes[1].rows(f"UNDROP DATABASE {database} AS restored")
    assert_finishes(nodes, "restored", altered(TAG_VALUE))


def test_no_concurrent_write_or_overwrite_is_lost(nodes: list[Node]) -> None:
    database, done = filled(nodes), threading.Event()

    def write(node: Node) -> list[str]:
        lines: dict[int, str] = {}
        for number in itertools.takewhile(lambda _: not done.is_set(), itertools.count()):
            at = number // 2
            lines[at] = f"m,host={node.root.name} w={number} {at}"
            assert node.write(lines[at], db=database, consistency="one").status == 204
            time.sleep(0.01)
        return list(lines.values())

    writers = [node.cluster.background(write, node) for node in nodes]
    try:
        for node, (old, new) in zip(nodes, itertools.pairwise("vyzx"), strict=True):
            node.rows(f"ALTER MEASUREMENT m RENAME FIELD {old} TO {new}", db=database)
    finally:
        done.set()
    written = [writer.result() for writer in writers]
    assert all(len(lines) > 3 for lines in written)
    expected = sorted(itertools.chain(altered(FIELD), *written))
    wait_until(lambda: all(values(node, database) == expected for node in nodes), "every node returns every value")

"""DELETE by value, combined with type changes, renames and UNDROP, on three nodes with two replicas."""

from __future__ import annotations

import itertools
import json
from collections.abc import Iterator

import pytest

from tests.helpers.databases import create, drop_databases
from tests.inprocess.cluster import InProcessCluster, Node
from tests.live.daemons import request

WEEK_S = 7 * 86_400
_names = (f"d{number}" for number in itertools.count())


class Database:
    """A new database whose requests are sent to the nodes in turn."""

    def __init__(self, nodes: list[Node]) -> None:
        self.name, self.nodes = next(_names), nodes
        self._next = itertools.cycle(nodes)
        create(nodes, self.name, "REPLICATION 2 NAME raw")

    def write(self, *lines: str, status: int = 204, **params: str) -> None:
        answer = next(self._next).write("\n".join(lines), db=self.name, precision="s", consistency="all", **params)
        assert answer.status == status, answer

    def error(self, statement: str) -> str:
        answer = next(self._next).query(statement.replace("$db", self.name), db=self.name)
        return answer.get("error") or answer["results"][0].get("error", "")

    def run(self, *statements: str) -> None:
        for statement in statements:
            assert self.error(statement) == "", statement

    def rows(self, statement: str) -> list[list]:
        first, *others = (node.rows(statement, db=self.name, consistency="linearizable") for node in self.nodes)
        assert all(one == first for one in others)
        return first

    def values(self, statement: str) -> list:
        return [row[1] for row in self.rows(statement)]

    def drop_oldest_shards(self) -> list[int]:
        series = self.nodes[0].query("SHOW SHARDS", consistency="linearizable")["results"][0]["series"]
        (shards,) = (one["values"] for one in series if one["name"] == self.name)
        oldest = [row[0] for row in shards if row[4] == min(one[4] for one in shards)]
        self.run(*(f"DROP SHARD {shard}" for shard in oldest))
        return oldest


@pytest.fixture(scope="module")
def nodes(shared_cluster: InProcessCluster) -> list[Node]:
    return shared_cluster.grow(3)


@pytest.fixture(autouse=True)
def emptied(nodes: list[Node]) -> Iterator[None]:
    yield
    drop_databases(nodes[0])


@pytest.fixture
def db(nodes: list[Node]) -> Database:
    return Database(nodes)


@pytest.mark.slow
@pytest.mark.parametrize("source", ["FROM pump", "FROM /pump/", ""])
def test_points_without_the_field_survive_everywhere(db: Database, source: str) -> None:
    db.run("CREATE RETENTION POLICY years ON $db DURATION INF REPLICATION 2")
    db.write('pump,id=1 flow=1,status="fault" 1', "pump,id=1 flow=2 2", f"pump,id=1 flow=3 {WEEK_S}", "pump2 flow=4 1")
    db.write("pump,id=1 mean=5 1", rp="years")
    # The first statement removes the field's last value. Repeating it must not treat the name as an absent tag.
    for times in ("", "", f" AND time >= {WEEK_S}s"):
        db.run(f"DELETE {source} WHERE status != 'ok'{times}")
        assert db.values("SELECT flow FROM /pump/") == [2, 3, 4]
        assert db.values("SELECT mean FROM years.pump") == [5]


@pytest.mark.slow
def test_every_type_of_a_field_is_compared(db: Database) -> None:
    values = ["1.5", "2i", '"unavailable"', "true"]
    db.write(
        *(f"power v={value} {week * WEEK_S}" for week, value in enumerate(values)), f'power v="9" {2 * WEEK_S + 1}'
    )
    db.run("DELETE FROM power WHERE v = 'unavailable' OR v = true OR v > 1.7")
    assert db.values("SELECT v::float FROM power") == [1.5]
    assert db.values("SELECT v::string FROM power") == ["9"]
    assert db.rows("SHOW FIELD KEYS") == [["v", "float"], ["v", "string"]]


@pytest.mark.slow
def test_large_delete_keeps_interleaved_points_of_other_type(db: Database) -> None:
    db.write(*(f"m,s=a v=1 {week * WEEK_S + at}" for week in (0, 2) for at in range(6_000)), f'm,s=a v="x" {WEEK_S}')
    db.write("m,s=a other=7 -1", "m v=0 5")
    db.run("DELETE FROM m WHERE v > 0")
    assert db.values("SELECT v::float FROM m") == [0]
    assert db.values("SELECT v::string FROM m") == ["x"]
    assert db.values("SELECT other FROM m") == [7]


@pytest.mark.slow
def test_a_deleted_field_no_longer_hides_a_tag(db: Database) -> None:
    db.write("m,entity=a v=1 1", "m,entity=b v=2,entity=10 2", "m,entity=c v=3 3")
    assert "both a tag and a field" in db.error("DELETE FROM m WHERE entity != 'a'")
    assert db.values("SELECT v FROM m") == [1, 2, 3]
    db.run("DELETE FROM m WHERE entity = 10")
    assert db.values("SELECT v FROM m WHERE entity = 'a'") == [1]
    assert db.rows("SHOW FIELD KEYS") == [["v", "float"]]
    db.run("DROP SERIES FROM m WHERE entity = 'a'")
    assert db.values("SELECT v FROM m") == [3]


@pytest.mark.slow
def test_all_nodes_accept_new_type_after_last_value_is_deleted(db: Database) -> None:
    db.write("m other=1 0")
    for value, wrong in (("1", '"a"'), ('"a"', "1"), ("true", '"a"'), ("1", "true")):
        db.write(f"m v={value} 1")
        # This linearizable read also makes every node learn of the new type.
        assert len(db.rows("SELECT v FROM m")) == 1
        for _ in db.nodes:
            db.write(f"m v={wrong} 2", status=400)
        for _ in db.nodes:
            db.write(f"m v={value} 1")
        db.run("DELETE FROM m WHERE time = 1s")


@pytest.mark.slow
@pytest.mark.parametrize("statement", ["DELETE FROM m WHERE v > 100", "DELETE WHERE host = 'bad'"])
@pytest.mark.parametrize("dropped", ["shards", "policy"])
def test_deleted_values_are_not_restored(db: Database, dropped: str, statement: str) -> None:
    db.write("m,host=a v=1 1", "m,host=bad v=999 2", f"m,host=a v=2 {WEEK_S}")
    if dropped == "shards":
        undrops = [f"UNDROP SHARD {shard}" for shard in db.drop_oldest_shards()]
    else:
        db.run("DROP RETENTION POLICY raw ON $db")
        undrops = ["UNDROP RETENTION POLICY raw ON $db"]
    db.run(statement, *undrops)
    assert db.values("SELECT v FROM raw.m") == [1, 2]


@pytest.mark.slow
@pytest.mark.parametrize(
    "statement", ["DELETE FROM /cel/", "DELETE FROM cellar WHERE s != 'ok'", "DROP MEASUREMENT cellar"]
)
@pytest.mark.parametrize("between", ["rename", "new policy"])
def test_restored_points_can_be_deleted(db: Database, between: str, statement: str) -> None:
    db.write('cellar t=1,s="bad" 1', f"cellar t=2 {WEEK_S}")
    shards = db.drop_oldest_shards()
    if between == "rename":
        db.run("ALTER MEASUREMENT cellar RENAME TO vault")
    else:
        db.run("DROP RETENTION POLICY raw ON $db", "CREATE RETENTION POLICY raw ON $db DURATION INF REPLICATION 2")
    db.write(f"cellar t=3 {WEEK_S}")
    db.run(*(f"UNDROP SHARD {shard}" for shard in shards))
    assert db.values("SELECT t FROM cellar") == [1, 3]
    db.run(statement)
    assert db.values("SELECT t FROM cellar") == ([3] if "WHERE" in statement else [])


def test_rename_accepts_name_used_in_other_retention_policy(db: Database) -> None:
    db.run("CREATE RETENTION POLICY years ON $db DURATION INF REPLICATION 2")
    db.write("pump v=1 1")
    db.write("room v=2 1", rp="years")
    db.run("ALTER MEASUREMENT pump RENAME TO room")
    assert (db.values("SELECT v FROM room"), db.values("SELECT v FROM years.room")) == ([1], [2])


@pytest.mark.slow
def test_v2_delete_keeps_the_points_that_influxdb_2_keeps(db: Database) -> None:
    db.write('m v=1,status="a" 0', "m v=2 2", "m,host=a v=3 3", "m,host=a--b v=4 4")
    times = {"start": "1970-01-01T00:00:00Z", "stop": "1971-01-01T00:00:00Z"}

    def delete(**body: str) -> int:
        url = db.nodes[0].url("/api/v2/delete", bucket=db.name)
        return request("POST", url, json.dumps(times | body).encode()).status

    for predicate in ('status=""', 'status="a"', 'host=""', "host=''", '_measurement=""', 'host="a" AND room=""'):
        assert delete(predicate=predicate) == 204, predicate
    for predicate in (" ", '_name="m"', 'Time="1970-01-01T00:00:00Z"', "host=a--b", '_measurement!="a"', '_field="v"'):
        assert delete(predicate=predicate) == 400, predicate
    assert db.values("SELECT v FROM m") == [1, 2, 3, 4]
    assert delete(Predicate='host="a--b"') == 204
    assert db.values("SELECT v FROM m") == [1, 2, 3]
    db.write("m,host=7 v=5 5", "m,host=b v=6 6")
    for predicate, left in (("status!=b", [1, 2, 3, 5, 6]), ("host=7", [1, 2, 3, 6]), ("host!=a", [1, 2, 3])):
        assert delete(predicate=predicate) == 204
        assert db.values("SELECT v FROM m") == left, predicate


@pytest.mark.slow
def test_a_field_without_values_is_not_read_as_a_tag_after_a_rename(db: Database) -> None:
    db.write('m status="bad" 1', "m v=1 2")
    db.run(
        "DELETE FROM m WHERE status != 'ok'", "ALTER MEASUREMENT m RENAME TO n", "DELETE FROM n WHERE status != 'ok'"
    )
    assert db.values("SELECT v FROM n") == [1]

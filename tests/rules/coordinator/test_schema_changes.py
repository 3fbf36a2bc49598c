"""After ALTER MEASUREMENT, a database is equal to a database whose points were written with the new names."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from tests.helpers.databases import drop_databases
from tests.inprocess.cluster import InProcessCluster, Node
from tests.live.daemons import request
from tests.rules.coordinator.test_deletes import HOUR_NS
from tests.rules.coordinator.test_marker_fields import create

pytestmark = pytest.mark.slow

QUERIES = (
    "SELECT * FROM m, n GROUP BY *",
    "SELECT v::string, x::string, v::boolean, x::boolean FROM m GROUP BY *",
    "SELECT __stale__, __histogram__, __nonfinite__v, __nonfinite__x FROM m GROUP BY *",
    "SHOW MEASUREMENTS; SHOW SERIES; SHOW FIELD KEYS; SHOW TAG KEYS; SHOW TAG VALUES WITH KEY =~ /./",
)
TYPES = ["m v=1.5,w=1 1", f"m v={2**62 + 1}i {HOUR_NS}", f'm v="a",w=t {2 * HOUR_NS}', f"m v=t {3 * HOUR_NS}"]
MARKED = ["m,k=a v=1,__histogram__=0 0", "m,k=a __nonfinite__v=1,w=2 1000000000", "m,k=a __stale__=1 2000000000"]
EXTREMES = ["m,k=a v=1 -9223372036854775806", "m,k=a v=2 9223372036854775806"]


def replaced(lines: list[str], old: str, new: str) -> tuple[list[str], list[str]]:
    return lines, [line.replace(old, new) for line in lines]


@pytest.fixture(scope="module")
def node(shared_cluster: InProcessCluster) -> Node:
    """One of two nodes, so that a changed series can move to a remote shard."""
    return shared_cluster.grow(2)[0]


@pytest.fixture(autouse=True)
def emptied(node: Node) -> Iterator[None]:
    yield
    drop_databases(node)


def results(node: Node, database: str) -> list[Any]:
    promql = node.get(
        f"/prometheus/{database}/api/v1/query_range", query='{__name__=~".+"}', start="0", end="3", step="1"
    )
    assert promql.status == 200
    sql = request("POST", node.url("/sql", db=database), b"SELECT * FROM m ORDER BY ALL").json
    return [promql.json, sql.get("columns"), sql.get("rows"), *(node.query(one, db=database) for one in QUERIES)]


@pytest.mark.parametrize(
    ("change", "before", "after"),
    [
        ("RENAME FIELD v TO x", *replaced(TYPES, "v=", "x=")),
        ("RENAME FIELD v TO x", *replaced(MARKED, "v=", "x=")),
        ("RENAME FIELD v TO x", ["m,v=a v=1 1"], ["m,v=a x=1 1"]),
        (r'RENAME FIELD v TO "é ,=\"\\x"', ["m v=1 1"], [r"m é\ \,\=\"\x=1 1"]),
        ("DROP FIELD v", TYPES, ["m w=1 1", f"m w=t {2 * HOUR_NS}"]),
        ("DROP FIELD v", MARKED, ["m,k=a w=2 1000000000", MARKED[2]]),
        ("DROP FIELD v", ["m,v=a v=1,w=2 1", "m,k=b v=1 1"], ["m,v=a w=2 1"]),
        ("DROP FIELD v", ["m v=1 1", "n v=1 1"], ["n v=1 1"]),
        ("RENAME TAG k VALUE 'b' TO 'a'", *replaced([*MARKED, "m,k=b v=5 3000000000"], "k=b", "k=a")),
        ("RENAME TAG k VALUE 'a' TO 'b'", *replaced([*EXTREMES, "m,k=b v=5 0"], "k=a", "k=b")),
        ("RENAME TO n", *replaced([*TYPES, f"n v=3i {HOUR_NS + 1}", f'n w="a" {3 * HOUR_NS + 1}'], "m ", "n ")),
        ("RENAME TAG k TO j", *replaced(MARKED, "k=", "j=")),
        ("RENAME TAG k TO j", *replaced(EXTREMES, "k=", "j=")),
        ('RENAME TAG v TO "a ,="', ["m,k=b,v=a v=1 1", "m v=2 1"], [r"m,a\ \,\==a,k=b v=1 1", "m v=2 1"]),
        (r"RENAME TAG k VALUE 'a b' TO '\'é,'", *replaced([r"m,k=a\ b v=1 1", "m,k=c v=2 1"], r"a\ b", r"'é\,")),
        ("RENAME TAG k VALUE 'a' TO 'b'", *replaced(["m,j=a,k=a v=1 1", "m,j=b v=2 1"], "k=a", "k=b")),
    ],
)
def test_all_query_languages_see_the_change(node: Node, change: str, before: list[str], after: list[str]) -> None:
    database, expected = create(node, before), results(node, create(node, after))
    assert results(node, database) != expected
    node.rows(f"ALTER MEASUREMENT m {change}", db=database)
    assert results(node, database) == expected
    assert "not found" in node.query(f"ALTER MEASUREMENT m {change}", db=database)["results"][0]["error"]
    # If a copy were in the wrong shard or column, this write would duplicate it.
    assert node.write("\n".join(after), db=database).status == 204
    assert results(node, database) == expected


def test_rejected_statement_changes_nothing(node: Node) -> None:
    database = create(node, ["m,k=a v=1 1", f"m,k=a,long={'x' * 40_000} v=1 {HOUR_NS}"])
    node.rows(f"CREATE RETENTION POLICY other ON {database} DURATION INF REPLICATION 1")
    assert node.write("m,j=c,k=b w=1,__nonfinite__n=0 1", db=database, rp="other").status == 204
    before = results(node, database)
    for change, reason in {
        "RENAME FIELD v TO w": 'already has a field "w"',
        "RENAME FIELD v TO v": 'already has a field "v"',
        "RENAME FIELD v TO n": 'already has a field "n"',
        "RENAME FIELD v TO j": 'already has a tag "j"',
        "RENAME FIELD v TO time": "reserved",
        "RENAME FIELD v TO __stale__": "reserved",
        'RENAME FIELD v TO ""': "must not be empty",
        r'RENAME FIELD v TO "a\nb"': "line break",
        "RENAME FIELD k TO x": "field not found",
        "DROP FIELD k": "it is a tag",
        "DROP FIELD time": "field not found",
        "DROP FIELD __nonfinite__n": "marker field",
        "RENAME TAG k TO j": 'already has a tag "j"',
        "RENAME TAG k TO w": 'already has a field "w"',
        "RENAME TAG v TO x": "tag key not found",
        f"RENAME TAG k TO {'y' * 40_000}": "series key would exceed",
        "RENAME TAG k VALUE 'a' TO 'a'": "must differ",
        "RENAME TO m": "must differ",
        "RENAME TAG k VALUE 'c' TO 'd'": "tag value not found",
        "RENAME TAG k VALUE '' TO 'd'": "must not be empty",
        r"RENAME TAG k VALUE 'a' TO 'd\\'": "backslash",
    }.items():
        assert reason in node.query(f"ALTER MEASUREMENT m {change}", db=database)["results"][0]["error"]
    assert "measurement not found" in str(node.query("ALTER MEASUREMENT x DROP FIELD v", db=database))
    assert results(node, database) == before


def test_old_field_names_can_return_with_another_type(node: Node) -> None:
    database = create(node, ['m v=1,w="a" 1'])
    node.rows("ALTER MEASUREMENT m DROP FIELD v; ALTER MEASUREMENT m RENAME FIELD w TO v", db=database)
    assert node.write('m v="b",w=t 2', db=database).status == 204
    assert b"field type conflict" in node.write("m v=3 3", db=database).body
    assert results(node, database) == results(node, create(node, ['m v="a" 1', 'm v="b",w=t 2']))


def test_undrop_restores_old_names_but_not_dropped_fields(node: Node) -> None:
    database = create(node, ["m v=1,w=2 1"])
    node.rows(f"CREATE RETENTION POLICY other ON {database} DURATION INF REPLICATION 1")
    assert node.write("m v=3,w=4 1", db=database, rp="other").status == 204
    node.rows(f"DROP RETENTION POLICY other ON {database}")
    node.rows("ALTER MEASUREMENT m DROP FIELD w; ALTER MEASUREMENT m RENAME FIELD v TO x", db=database)
    node.rows(f"UNDROP RETENTION POLICY other ON {database}")
    assert node.rows("SELECT v, w, x FROM other.m", db=database, epoch="ns") == [[1, 3, None, None]]

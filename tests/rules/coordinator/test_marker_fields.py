"""Marker fields change no InfluxQL or SQL result, but are returned on request, copied and deleted with their points."""

from __future__ import annotations

import itertools
import random
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import psycopg
import pytest

from tests.helpers.databases import drop_databases
from tests.inprocess.cluster import InProcessCluster, Node
from tests.inprocess.programs import run_cli
from tests.live.backup.programs import must_run
from tests.live.daemons import free_port, wait_until
from tests.rules.services.sinks import HttpSink

pytestmark = pytest.mark.slow

MINUTE_NS = 60 * 10**9
MARKERS = ("__stale__", "__nonfinite__value", "__histogram__")
RANGE = "time >= 0 AND time < 5h"
INFLUXQL = (
    "SELECT * FROM m",
    "SELECT *::field FROM /.*/ GROUP BY *",
    "SELECT /_|a/ FROM m, wide",
    "SELECT * FROM m ORDER BY time DESC LIMIT 1",
    "SELECT * FROM wide GROUP BY * LIMIT 3 OFFSET 2",
    "SELECT * FROM m GROUP BY * SLIMIT 2 SOFFSET 1",
    "SELECT * FROM wide WHERE value > 50 OR pod = 'p1'",
    "SELECT pod, value FROM m WHERE time >= 3h",
    "SELECT * FROM only",
    "SELECT count(*) FROM /.*/",
    "SELECT last(*), first(*) FROM wide GROUP BY pod",
    "SELECT last(*) FROM m",
    "SELECT max(value), * FROM wide",
    "SELECT difference(/./) FROM m GROUP BY *",
    f"SELECT sum(*) FROM m WHERE {RANGE} GROUP BY time(20m), pod fill(previous)",
    "SELECT count(*) FROM m WHERE time < 5h GROUP BY time(1m) LIMIT 5",
    "SELECT count(*) FROM m WHERE time >= 3h AND time < 5h GROUP BY time(30m), pod fill(0)",
    "SELECT * FROM (SELECT * FROM wide) ORDER BY time DESC LIMIT 4",
    "SELECT count(*) FROM (SELECT * FROM m GROUP BY *) GROUP BY *",
    "SHOW FIELD KEYS",
    "SHOW FIELD KEYS LIMIT 1",
    "SHOW FIELD KEY CARDINALITY",
    "SHOW FIELD KEY EXACT CARDINALITY WHERE pod = 'p1'",
)
SQL = (
    "SELECT * FROM m ORDER BY time, pod",
    "SELECT * FROM wide ORDER BY time, pod",
    "SELECT time, pod FROM wide ORDER BY time, pod",
    "SELECT value FROM m ORDER BY time DESC LIMIT 1",
    "SELECT time, n FROM wide ORDER BY time LIMIT 7",
    "SELECT time FROM wide WHERE pod = 'p2' ORDER BY time DESC LIMIT 5",
    "SELECT DISTINCT ON (pod) pod, time, value FROM wide ORDER BY pod, time DESC",
    "SELECT count(*) FROM m",
    "SELECT count(*) FROM wide WHERE value IS NULL",
    "SELECT count(*) FROM wide WHERE value > 50 OR pod = 'p1'",
    "SELECT count(*) FROM m WHERE time >= '1970-01-01T03:00:00Z'",
    "SELECT min(time), max(time) FROM m",
    "SELECT pod, count(*), count(n), sum(n), max(value) FROM wide GROUP BY pod ORDER BY pod",
    "SELECT date_trunc('hour', time) AS t, count(*), min(value) FROM m GROUP BY t ORDER BY t",
    "SELECT table_name FROM information_schema.tables WHERE table_schema = 'public' ORDER BY 1",
    "SELECT table_name, column_name FROM information_schema.columns WHERE table_schema = 'public' ORDER BY 1, 2",
)
_numbers = itertools.count()


def sample_lines(seed: int) -> tuple[list[str], list[str]]:
    """Return ordinary points and marker points. The oldest and newest rows, and the last shards, have only markers."""
    chance = random.Random(seed)
    ordinary, markers = [], ["only,pod=p0 __stale__=1 0"]
    for name, pod, minute in itertools.product(("m", "wide"), range(4), range(0, 240, 4)):
        series, time_ns = f"{name},__name__={name},pod=p{pod}", (minute + pod) * MINUTE_NS
        has_value = 4 <= minute < 170 and chance.random() < 0.7
        if has_value:
            fields = [f"value={chance.randrange(100)}", f"n={chance.randrange(9)}i", 'text="a"']
            chosen = fields[:1] if name == "m" else chance.sample(fields, chance.randint(1, 3))
            ordinary.append(f"{series} {','.join(chosen)} {time_ns}")
        if not has_value or chance.random() < 0.2:
            markers.append(f"{series} {chance.choice(MARKERS)}=1 {time_ns}")
    return ordinary, markers


ORDINARY, MARKED = sample_lines(35)


def create(node: Node, lines: list[str]) -> str:
    """Create a database that holds the given points, and return its name."""
    name = f"d{next(_numbers)}"
    node.rows(f"CREATE DATABASE {name} WITH DURATION INF REPLICATION 1 SHARD DURATION 1h")
    assert not lines or node.write("\n".join(lines), db=name).status == 204
    return name


def stored(node: Node, database: str, source: str = "/.*/", where: str = "") -> list[Any]:
    """Return the series of the given measurements with all fields, including the markers."""
    statement = f"SELECT value, n, text, {', '.join(MARKERS)} FROM {source} {where} GROUP BY *"
    (result,) = node.query(statement, db=database, epoch="ns")["results"]
    assert "error" not in result, result
    return result.get("series", [])


@pytest.fixture(scope="module")
def nodes(shared_cluster: InProcessCluster) -> list[Node]:
    """Two nodes. Every shard has one owner, so each node reads both local and remote shards."""
    first = shared_cluster.add(pgsql_port=free_port()).start()
    second = shared_cluster.add(join=[first.meta_address]).start()
    shared_cluster.wait_servers(2)
    return [first, second]


@pytest.fixture(autouse=True)
def emptied(nodes: list[Node]) -> Iterator[None]:
    yield
    drop_databases(nodes[0])


def sql_results(node: Node, database: str, dialect: str) -> dict[str, list[Any]]:
    address = f"host={node.host} port={node.pgsql_port} dbname={database} user=test"
    with psycopg.connect(address, autocommit=True, prepare_threshold=None) as connection:
        connection.execute(f"SET dsdb.dialect = {dialect}")
        return {statement: connection.execute(statement).fetchall() for statement in SQL}


def assert_same_results(node: Node, plain: str, marked: str) -> None:
    for statement in INFLUXQL:
        expected = node.query(statement, db=plain)
        assert "error" not in str(expected), statement
        assert node.query(statement, db=marked) == expected, statement
    for dialect in ("duckdb", "postgresql"):
        without, with_markers = (sql_results(node, database, dialect) for database in (plain, marked))
        for statement in SQL:
            assert without[statement], statement
            assert with_markers[statement] == without[statement], (statement, dialect)


def test_markers_change_no_result_on_one_node(cluster: InProcessCluster) -> None:
    (node,) = cluster.grow(1, pgsql_port=free_port())
    plain, marked = create(node, ORDINARY), create(node, ORDINARY + MARKED)
    assert_same_results(node, plain, marked)
    assert node.stop() == 0
    assert any(node.root.rglob("*.parquet"))
    assert_same_results(node.start(), plain, marked)


def test_markers_change_no_result_from_remote_shards(nodes: list[Node]) -> None:
    node = nodes[0]
    assert_same_results(node, create(node, ORDINARY), create(node, MARKED + ORDINARY))


def test_sql_counts_every_type_of_a_field_next_to_markers(nodes: list[Node]) -> None:
    node = nodes[0]
    database = create(node, [])
    for hour, value in enumerate(("1", '"a"', "true")):
        time_ns = 60 * hour * MINUTE_NS
        assert node.write(f"m value={value} {time_ns}\nm __stale__=1 {time_ns + 1}", db=database).status == 204
    for statement, expected in {
        "SELECT count(*) FROM m": [b"3"],
        "SELECT time_ns FROM m ORDER BY time DESC LIMIT 1": [b"%d" % (120 * MINUTE_NS)],
    }.items():
        assert node.get("/sql", q=statement, db=database, format="csv").body.split()[1:] == expected


def test_named_markers_are_returned(nodes: list[Node]) -> None:
    node = nodes[0]
    database = create(node, ["m value=5 1", "m __stale__=1 2", "m __nonfinite__value=-1 3"])
    for statement, expected in {
        'SELECT value::float, "__stale__"::float, "__histogram__"::float FROM m GROUP BY *': [
            [1, 5, None, None],
            [2, None, 1, None],
        ],
        "SELECT *, __nonfinite__value FROM m": [[1, 5, None], [3, None, -1]],
        "SELECT * FROM (SELECT __stale__ FROM m)": [[2, 1]],
        "SELECT count(__stale__) FROM m": [[0, 1]],
    }.items():
        assert node.rows(statement, db=database, epoch="ns") == expected, statement
    listed = node.rows("SHOW FIELD KEYS", db=database, markers="true")
    assert listed == [["__nonfinite__value", "float"], ["__stale__", "float"], ["value", "float"]]


def test_select_into_keeps_markers_only_if_it_copies_whole_series(nodes: list[Node]) -> None:
    node = nodes[0]
    plain, marked = create(node, ORDINARY), create(node, ORDINARY + MARKED)
    for wildcard in ("*", "*::field"):
        copy = create(node, [])
        node.rows(f"SELECT {wildcard} INTO {copy}..:MEASUREMENT FROM /.*/ GROUP BY *", db=marked)
        assert stored(node, copy) == stored(node, marked) != stored(node, plain)
    for number, statement in enumerate(
        (
            "SELECT * INTO {} FROM m",
            "SELECT * INTO {} FROM m GROUP BY * ORDER BY time DESC LIMIT 1",
            "SELECT *, last(value) INTO {} FROM m GROUP BY *",
            f"SELECT max(*) INTO {{}} FROM m WHERE {RANGE} GROUP BY time(1h), *",
        )
    ):
        target = f"t{number}"
        assert node.rows(statement.format(target), db=marked) == node.rows(statement.format(target), db=plain)
        listing = f"SHOW FIELD KEYS FROM {target}"
        assert node.rows(listing, db=marked, markers="true") == node.rows(listing, db=plain), statement


@pytest.mark.parametrize("output_format", ["lines", "parquet", "csv"])
def test_export_and_import_keep_markers(nodes: list[Node], tmp_path: Path, output_format: str) -> None:
    node, path = nodes[0], str(tmp_path / "export")
    database, port = create(node, ORDINARY + MARKED), str(node.http_port)
    before = stored(node, database)
    assert run_cli("export", "-port", port, "-database", database, "-format", output_format, path).returncode == 0
    node.rows(f"DROP DATABASE {database}")
    assert run_cli("import", "-port", port, path).returncode == 0
    assert stored(node, database) == before


def test_import_from_a_running_cluster_keeps_markers(nodes: list[Node], cluster: InProcessCluster) -> None:
    database, (target,) = create(nodes[0], ORDINARY + MARKED), cluster.grow(1)
    assert (
        run_cli(
            "import", "-port", str(target.http_port), "-database", database, f"http://{nodes[0].address}"
        ).returncode
        == 0
    )
    assert stored(target, database) == stored(nodes[0], database)


def test_backup_and_restore_keep_markers(nodes: list[Node], tmp_path: Path) -> None:
    node = nodes[0]
    database = create(node, ORDINARY + MARKED)
    must_run("backup", "-host", node.address, "-database", database, tmp_path / "backup")
    must_run("restore", "-host", node.address, "-database", database, "-newdb", "restored", tmp_path / "backup")
    assert stored(node, "restored") == stored(node, database)


def test_subscriptions_receive_markers(nodes: list[Node]) -> None:
    node, line = nodes[0], "m,pod=a __stale__=1 2"
    database = create(node, [])
    with HttpSink() as sink:
        node.rows(f"CREATE SUBSCRIPTION s ON {database}.autogen DESTINATIONS ALL '{sink.url}'")
        assert node.write(line, db=database).status == 204
        wait_until(lambda: sink.lines == [line], "the marker is forwarded")
        node.rows(f"DROP SUBSCRIPTION s ON {database}.autogen")


def test_undrop_keeps_markers_written_since_the_drop(nodes: list[Node]) -> None:
    node = nodes[0]
    database = create(node, ["m,pod=a value=5 1"])
    node.rows(f"DROP DATABASE {database}; CREATE DATABASE {database}")
    assert node.write("m,pod=a __stale__=1 2", db=database).status == 204
    node.rows(f"UNDROP DATABASE {database}")
    assert node.rows("SELECT value, __stale__ FROM m", db=database, epoch="ns") == [[1, 5, None], [2, None, 1]]


@pytest.mark.parametrize(
    ("statement", "remaining"),
    [
        ("DELETE FROM m WHERE time <= 2", [3, 4, 5]),
        ("DELETE FROM m WHERE pod = 'a'", [4, 5]),
        ("DROP SERIES FROM m WHERE pod = 'b'", [1, 2, 3]),
        ("DROP MEASUREMENT m", []),
        ("DELETE FROM m WHERE value != 7", [2, 3, 5]),
        ("DELETE FROM m WHERE value = 7 OR pod = 'b'", [1, 2]),
        ("DELETE FROM m WHERE __stale__ = 1", [1, 3, 4, 5]),
    ],
)
def test_deletes_treat_markers_as_ordinary_points(nodes: list[Node], statement: str, remaining: list[int]) -> None:
    node = nodes[0]
    lines = ["a value=5 1", "a __stale__=1 2", "a value=7 3", "b value=5,__histogram__=1 4", "b __nonfinite__value=0 5"]
    database = create(node, [f"m,pod={line}" for line in lines])
    node.rows(statement, db=database)
    assert sorted(row[0] for series in stored(node, database) for row in series["values"]) == remaining


@pytest.mark.parametrize("condition", ["value > 5", "value != 5", "value != 5 AND pod = 'a'"])
def test_delete_by_value_spares_a_measurement_that_has_only_markers(nodes: list[Node], condition: str) -> None:
    node = nodes[0]
    database = create(node, ["m,pod=a __nonfinite__value=0 1"])
    node.rows(f"DELETE FROM m WHERE {condition}", db=database)
    assert node.rows("SELECT __nonfinite__value FROM m", db=database, epoch="ns") == [[1, 0]]


def test_large_delete_by_value_keeps_the_markers_between_its_points(nodes: list[Node]) -> None:
    node = nodes[0]
    database = create(node, [f"m {'value' if time % 5_000 else '__stale__'}=1 {time}" for time in range(1, 12_000)])
    node.rows("DELETE FROM m WHERE value = 1", db=database)
    assert node.rows("SELECT value, __stale__ FROM m", db=database, epoch="ns") == [[5_000, None, 1], [10_000, None, 1]]


def test_rename_changes_the_name_tag_and_keeps_markers(nodes: list[Node]) -> None:
    node = nodes[0]
    others = ["m,__name__=other value=1 1", "m,pod=m value=2 2"]
    database = create(node, ORDINARY + MARKED + others)
    new = r"a\ b"
    renamed = [line.replace("m,__name__=m,", f"{new},__name__={new},") for line in ORDINARY + MARKED]
    expected = create(node, renamed + [new + line[1:] for line in others])
    node.rows('ALTER MEASUREMENT m RENAME TO "a b"', db=database)
    assert stored(node, database) == stored(node, expected)
    # If the renamed series were stored in the wrong shards, this write would duplicate their points.
    assert node.write("\n".join(renamed), db=database).status == 204
    assert stored(node, database) == stored(node, expected)


def test_rename_sees_measurements_that_have_only_markers(nodes: list[Node]) -> None:
    node = nodes[0]
    database = create(node, ["a,__name__=a __nonfinite__value=0 1", "m,__name__=m value=1 1"])
    assert "already has points" in str(node.query("ALTER MEASUREMENT m RENAME TO a", db=database))
    node.rows("ALTER MEASUREMENT a RENAME TO b", db=database)
    assert node.rows("SHOW MEASUREMENTS", db=database) == [["b"], ["m"]]
    assert node.rows("SELECT __name__, __nonfinite__value FROM b", db=database, epoch="ns") == [[1, "b", 0]]

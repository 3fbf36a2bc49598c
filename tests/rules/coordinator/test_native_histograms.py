"""InfluxQL and SQL see the same bucket series whether native histograms are stored as one row or as in 0.3.0."""

import itertools
import random

import pytest

from dsdbd.query.histograms import bucket_series
from dsdbd.query.paging import pager
from dsdbd.storage import residency
from tests.helpers.databases import drop_databases
from tests.helpers.histograms import random_histogram, random_layout, stored_forms
from tests.inprocess.programs import run_cli
from tests.live.backup.programs import must_run
from tests.live.daemons import wait_until

pytestmark = pytest.mark.slow

MINUTE_NS = 60 * 10**9
EVERYTHING = "SELECT value, __histogram__, __stale__ FROM h_bucket GROUP BY *"
STORED = "SELECT value, __histogram__, __stale__, __native__ FROM h_bucket GROUP BY *"
CONDITIONS = (
    "time >= 0",
    "le = '1'",
    "le = '+Inf'",
    "le != '+Inf' AND pod = 'p1'",
    "le =~ /^(2|0\\.5)$/ AND time >= 70m AND time < 130m",
    "(le !~ /\\./ AND zone = '' OR pod = 'p2')",
    "(value > 6 OR le = '4')",
)
SELECTS = (
    "SELECT * FROM h_bucket WHERE {}",
    "SELECT value, le FROM h_bucket WHERE {} GROUP BY pod ORDER BY time DESC LIMIT 3 OFFSET 1",
    "SELECT value FROM h_bucket WHERE {} GROUP BY * SLIMIT 4 SOFFSET 1",
    "SELECT last(value) FROM h_bucket WHERE {} GROUP BY le",
    "SELECT first(value), le, pod FROM h_bucket WHERE {}",
    "SELECT count(*), sum(value) FROM /.*/ WHERE {}",
    "SELECT sum(value), median(value) FROM h_bucket WHERE {} AND time < 3h GROUP BY time(40m), le",
    "SELECT sum(d) FROM (SELECT difference(value) AS d FROM h_bucket GROUP BY *) WHERE {} GROUP BY le",
)
SHOWS = ("SHOW SERIES WHERE {}", "SHOW TAG VALUES WITH KEY IN (le, pod) WHERE {} LIMIT 9", "SHOW TAG KEYS WHERE {}")
INFLUXQL = (
    EVERYTHING,
    *(select.format(condition) for select in SELECTS for condition in CONDITIONS),
    *(show.format(condition) for show in SHOWS for condition in CONDITIONS[:-1]),
    "SHOW SERIES LIMIT 30 OFFSET 5",
    "SHOW FIELD KEYS",
    "SHOW TAG VALUES FROM h_bucket WITH KEY = le",
    "SHOW TAG VALUES CARDINALITY WITH KEY = le",
    "SHOW MEASUREMENTS WHERE le = '77'",
    "SHOW SERIES EXACT CARDINALITY GROUP BY le",
    "SHOW SERIES EXACT CARDINALITY WHERE pod != zone AND le = '2'",
)
SQL = (
    "SELECT * FROM h_bucket ORDER BY ALL",
    "SELECT count(*) FROM h_bucket",
    "SELECT le, count(*), sum(value) FROM h_bucket WHERE pod <> 'p0' GROUP BY le ORDER BY le",
    "SELECT time, value FROM h_bucket WHERE le = '1' AND pod = 'p1' ORDER BY time DESC LIMIT 3",
    "SELECT DISTINCT ON (pod, le) pod, le, value FROM h_bucket ORDER BY pod, le, time DESC",
)
_numbers = itertools.count()


def sample_lines(seed):
    """Return the current and the released form of a history in which the upgrade happened after half an hour."""
    choose, current, released = random.Random(seed), [], []
    common = [f"other{number},le=1 value=1 {70 * MINUTE_NS}" for number in range(17)]
    for pod, minute in itertools.product(range(5), range(0, 180, 5)):
        series, time_ns = f"h_bucket,__name__=h_bucket,pod=p{pod}" + r",zone=a\ b" * (pod % 2), minute * MINUTE_NS
        if minute % 45 == 0:
            layout = random_layout(choose)
        if (pod, minute) == (4, 175):
            layout = {"schema": -53, "custom_values": [77]}
        elif choose.random() < 0.05:
            common.append(f"{series},le=+Inf __stale__=1 {time_ns}")
            continue
        line, lines = stored_forms(series, random_histogram(choose, layout, 0.5 if pod == 3 else 1), time_ns)
        current += [line] if minute >= 30 else lines
        released += lines
        if pod in (1, 2) and choose.random() < 0.7:
            common += [f"{series},le={bound} value=7 {time_ns}" for bound in ("0.5", "1", "2", "2.5")]
    return current + common, released + common


def create(node, lines, options=""):
    name = f"d{next(_numbers)}"
    node.rows(f"CREATE DATABASE {name} WITH DURATION INF REPLICATION 1 SHARD DURATION 1h {options}")
    assert not lines or node.write("\n".join(lines), db=name).status == 204
    return name


def result(node, database, statement=EVERYTHING):
    (found,) = node.query(statement, db=database, epoch="ns")["results"]
    assert "error" not in found, (statement, found)
    return found


def sql(node, database, statement, **options):
    response = node.get("/sql", q=statement, db=database, format="csv", **options)
    assert response.status == 200, response.body
    return response.body.decode().splitlines()[1:]


def assert_same_results(node, current, released, statements=INFLUXQL):
    for statement in statements:
        expected = result(node, released, statement)
        assert expected.get("series"), statement
        assert result(node, current, statement) == expected, statement
    for statement in SQL:
        assert sql(node, current, statement) == sql(node, released, statement), statement


@pytest.fixture(scope="module")
def nodes(shared_cluster):
    found = shared_cluster.grow(3, settings={"retention": ['check-interval = "1s"']})
    wait_until(lambda: all(one.call(lambda s: s.node.metadata.state.feature_level) >= 10 for one in found), "level 10")
    return found


@pytest.fixture
def node(nodes):
    yield nodes[0]
    drop_databases(nodes[0])


@pytest.fixture
def pair(node):
    return [create(node, lines) for lines in sample_lines(9)]


@pytest.mark.parametrize(("seed", "partition"), list(enumerate(["OFF", "BY pod", "BY zone", "BY le"])))
def test_results_on_a_cluster(node, seed, partition):
    current, released = (create(node, lines, f"PARTITION {partition}") for lines in sample_lines(seed))
    assert_same_results(node, current, released, INFLUXQL[seed % 3 :: 3] if seed else INFLUXQL)
    # Spark reads each shard separately.
    shards = sql(node, current, f"SELECT shard_id FROM system.shards WHERE database = '{current}'")
    rows = [row for shard in shards for row in sql(node, current, SQL[0], shards=shard)]
    assert sorted(rows) == sorted(sql(node, released, SQL[0]))


def test_results_from_cold_shards_in_small_parts(cluster, monkeypatch):
    (node,) = cluster.grow(1)
    pair = [create(node, lines, "PARTITION OFF SHARDS 2") for lines in sample_lines(5)]
    assert node.stop() == 0
    monkeypatch.setattr(residency, "_MAX_SMALL_SHARD_FILES", -1)
    monkeypatch.setattr(pager, "SLICE_ROWS", 100)
    monkeypatch.setattr(bucket_series, "_BATCH_CHARS", 700)
    assert_same_results(node.start(), *pair, INFLUXQL[::-2])
    line, lines = stored_forms("late_bucket", {"schema": -53, "custom_values": [77]}, 1)
    assert node.write(line, db=pair[0]).status == node.write("\n".join(lines), db=pair[1]).status == 204
    for statement in ("SHOW SERIES", "SELECT count(value) FROM /.*/"):
        assert result(node, pair[0], statement) == result(node, pair[1], statement)


@pytest.mark.parametrize("condition", ["pod != 'p0'", *CONDITIONS[1:4], "value > 6"])
def test_select_into(node, pair, condition):
    copies = [create(node, []) for _ in pair]
    for source, copy in zip(pair, copies, strict=True):
        node.rows(f"SELECT * INTO {copy}..:MEASUREMENT FROM /.*/ WHERE {condition} GROUP BY *", db=source)
    assert result(node, copies[0]) == result(node, copies[1])
    assert ("series" in result(node, copies[0], "SELECT __native__ FROM h_bucket")) == condition.startswith("pod")


@pytest.mark.parametrize("output_format", ["lines", "parquet", "csv"])
def test_export_and_import(node, pair, tmp_path, output_format):
    before, port, path = result(node, pair[0], STORED), str(node.http_port), str(tmp_path / "export")
    assert run_cli("export", "-port", port, "-database", pair[0], "-format", output_format, path).returncode == 0
    node.rows(f"DROP DATABASE {pair[0]}")
    assert run_cli("import", "-port", port, path).returncode == 0
    assert result(node, pair[0], STORED) == before
    assert result(node, pair[0]) == result(node, pair[1])


def test_import_from_a_running_cluster(node, pair, cluster):
    (target,) = cluster.grow(1)
    assert (
        node.write("e count=1,1=0,2=1,__histogram__=1 1\ne count=1,4=0,8=1,__histogram__=1 2", db=pair[0]).status == 204
    )
    done = run_cli("import", "-port", str(target.http_port), "-database", pair[0], f"http://{node.address}")
    assert done.returncode == 0, done
    for statement in (STORED, "SELECT *, __histogram__ FROM e"):
        assert result(target, pair[0], statement) == result(node, pair[0], statement)


def test_backup_and_restore(node, pair, tmp_path):
    must_run("backup", "-host", node.address, "-database", pair[0], tmp_path / "backup")
    must_run("restore", "-host", node.address, "-database", pair[0], "-newdb", "restored", tmp_path / "backup")
    assert result(node, "restored") == result(node, pair[1])


def test_downsampling(node, pair):
    before = result(node, pair[0], STORED)
    node.rows(f"ALTER RETENTION POLICY autogen ON {pair[0]} DOWNSAMPLE TO 1h AFTER 1d")

    def is_done(services):
        groups = services.node.metadata.state.databases[pair[0]].policies["autogen"].shard_groups
        return all(group.downsampled_ns for group in groups)

    wait_until(lambda: node.call(is_done), "the shard groups are downsampled")
    assert result(node, pair[0], STORED) == before
    assert_same_results(node, *pair, INFLUXQL[::8])


def test_changes_to_whole_histograms_or_classic_buckets(node, pair):
    for statement in (
        "ALTER MEASUREMENT h_bucket RENAME TAG le VALUE '2.5' TO '2.50'",
        "ALTER MEASUREMENT h_bucket RENAME TAG zone TO area",
        "DROP SERIES WHERE le = '2.50'",
        "DELETE WHERE le = '1' AND time < 30m",
        "DELETE WHERE pod = 'p0' AND le =~ /./",
        "DELETE FROM h_bucket WHERE pod = 'p1' AND value >= 0",
        "DELETE WHERE time > 2h",
        "ALTER MEASUREMENT h_bucket RENAME TO g_bucket",
        "ALTER MEASUREMENT g_bucket DROP FIELD value",
    ):
        before = result(node, pair[0], read := "SELECT * FROM /bucket/ GROUP BY *")
        for database in pair:
            node.rows(statement, db=database)
        assert result(node, pair[0], read) == result(node, pair[1], read) != before, statement


def test_changes_to_some_buckets_are_rejected(node, pair):
    for statement in (
        "DROP SERIES WHERE le = '77'",
        "DELETE WHERE le = '+Inf'",
        "DELETE WHERE le != '1'",
        "DELETE WHERE value > 6",
        "EXPLAIN DELETE WHERE le = '77'",
        "ALTER MEASUREMENT h_bucket RENAME TAG le TO bound",
        "ALTER MEASUREMENT h_bucket RENAME TAG le VALUE '77' TO '78'",
        "ALTER MEASUREMENT h_bucket RENAME TAG le VALUE '+Inf' TO 'inf'",
        "ALTER MEASUREMENT h_bucket RENAME FIELD value TO v",
    ):
        assert "histograms=classic" in str(node.query(statement, db=pair[0])), statement
    assert result(node, pair[0], "SELECT * FROM /.*/") == result(node, pair[1], "SELECT * FROM /.*/")


@pytest.mark.parametrize("text", ["not base64", "é", "AAAA", "CAU="])
def test_malformed_histogram(node, text):
    database = create(node, [f'h_bucket,le=+Inf value=1,__native__="{text}" 5'])
    message = "h_bucket,le=+Inf at time 5 is not a valid histogram"
    for statement in (EVERYTHING, "SELECT count(value) FROM h_bucket", "SHOW SERIES"):
        assert message in str(node.query(statement, db=database))
    assert message in node.get("/sql", q=SQL[0], db=database).body.decode()
    assert node.rows("SELECT __native__ FROM h_bucket", db=database, epoch="ns") == [[5, text]]
    node.rows("DELETE WHERE time = 5", db=database)
    assert "series" not in result(node, database)


def test_marker_without_buckets(node):
    database = create(node, ["a,le=+Inf value=1,__native__=2 5", 'b,le=+Inf value=0,__native__="" 5'])
    assert node.rows("SELECT count(value) FROM a", db=database, epoch="ns") == [[0, 1]]
    assert node.rows("SELECT count(value) FROM b", db=database, epoch="ns") == [[0, 1]]

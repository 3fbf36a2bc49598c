"""The PARTITION and SHARDS clauses: their effect, how they are shown, and that copies of a database keep them."""

from __future__ import annotations

from collections import Counter

import pytest

from dsdbd.meta.state.partitions import value_hash
from tests.inprocess.programs import run_cli
from tests.live.daemons import request, wait_until

WEEK_S = 7 * 86_400
ODD_TAG = r'"a\" SHARDS 3; NAME \\é"'
POLICIES = {"autogen": [f"BY {ODD_TAG}", 2], "named": ["BY rack", 0], "off": ["OFF", 0], "fixed": ["", 3]}


@pytest.fixture(scope="module")
def node(shared_cluster):
    return shared_cluster.grow(2)[0]


def settings(node, database="d"):
    return {row[0]: row[9:] for row in node.rows(f"SHOW RETENTION POLICIES ON {database}")}


def write_week(node, database, week):
    lines = [f"m,host=h{n},rack={'big' if n > 20 else n} v=1 {week * WEEK_S}" for n in range(100)]
    assert node.write("\n".join(lines), db=database, precision="s").status == 204


def layouts(node, database):
    groups = node.call(lambda services: services.node.metadata.state).databases[database].policies["autogen"]
    return [(group.partition and group.partition.tag, len(group.shards)) for group in groups.shard_groups]


def must_run(command, node, *words):
    done = run_cli(command, "-host", node.address, *words)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.slow
def test_clauses_apply_to_new_groups_only(node):
    node.rows("CREATE DATABASE d WITH REPLICATION 1 PARTITION BY rack")
    for week, (clauses, shown) in enumerate(
        [
            ("DEFAULT", ["BY rack"]),
            ("SHARDS 5", ["BY rack", 5]),
            ("PARTITION OFF", ["OFF", 5]),
            ("PARTITION AUTO SHARDS AUTO", []),
        ]
    ):
        node.rows(f"ALTER RETENTION POLICY autogen ON d {clauses}")
        assert settings(node) == {"autogen": shown}
        write_week(node, "d", week)
    assert layouts(node, "d") == [("rack", 2), ("rack", 5), (None, 5), ("host", 2)]
    widths = [len(node.rows(f"SHOW {what}")[0]) for what in ("RETENTION POLICIES ON d", "SHARD GROUPS", "SHARDS")]
    assert widths == [5, 6, 8], "automatic partitioning must not add to InfluxDB's columns"


@pytest.mark.slow
@pytest.mark.parametrize("hosts", [20, 120])
def test_first_write_of_a_fleet_is_distributed_evenly(node, hosts):
    node.rows(f"CREATE DATABASE fleet{hosts} WITH REPLICATION 1 SHARDS 6")
    for week, count in enumerate((hosts, 300)):
        lines = [f"m,host=h{n} v=1 {week * WEEK_S}" for n in range(count)]
        assert node.write("\n".join(lines), db=f"fleet{hosts}", precision="s").status == 204
    state = node.call(lambda services: services.node.metadata.state)
    first, second = (one.partition.salt for one in state.databases[f"fleet{hosts}"].policies["autogen"].shard_groups)
    assert first == second and bool(first) == (hosts == 120)
    assert hosts == 20 or max(Counter(value_hash(f"h{n}", first) % 6 for n in range(hosts)).values()) <= 22
    assert all(len(node.rows(f"SELECT v FROM m WHERE host = 'h{n}'", db=f"fleet{hosts}")) == 2 for n in range(20))


@pytest.mark.slow
def test_sql_shows_the_partition_of_each_group(node):
    node.rows("CREATE DATABASE shown WITH REPLICATION 1 PARTITION BY rack")
    write_week(node, "shown", 0)
    node.rows("ALTER RETENTION POLICY autogen ON shown PARTITION OFF")
    write_week(node, "shown", 1)
    text = b"SELECT DISTINCT partition_tag, spread_values FROM system.shards WHERE database = 'shown' ORDER BY 1"
    assert request("POST", node.url("/sql", db="shown"), text).json["rows"] == [["rack", ["big"]], [None, []]]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("tag", "reason"),
    [("", "1 to 255 bytes"), ("é" * 128, "1 to 255 bytes"), ("Time", "time is not a tag"), (r"a\nb", "control")],
    ids=["empty", "long", "time", "newline"],
)
def test_invalid_tag_changes_nothing(node, tag, reason):
    node.rows("CREATE DATABASE kept")
    before = node.rows("SHOW DATABASES"), node.rows("SHOW RETENTION POLICIES ON kept")
    for start in (
        "CREATE DATABASE e WITH",
        "CREATE RETENTION POLICY p ON kept",
        "ALTER RETENTION POLICY autogen ON kept",
    ):
        assert reason in str(node.query(f'{start} DURATION 9w REPLICATION 1 SHARDS 2 PARTITION BY "{tag}"'))
    assert (node.rows("SHOW DATABASES"), node.rows("SHOW RETENTION POLICIES ON kept")) == before


def test_repeated_create_must_not_contradict_the_clauses(node):
    for clauses in ("PARTITION BY rack SHARDS 2", "PARTITION BY rack", "DURATION INF"):
        node.rows(f"CREATE DATABASE again WITH {clauses}")
    for clauses in ("PARTITION AUTO", "SHARDS AUTO"):
        assert "conflicts" in str(node.query(f"CREATE DATABASE again WITH {clauses}"))
    assert settings(node, "again") == {"autogen": ["BY rack", 2]}


def test_write_that_needs_too_many_shards_is_rejected(node):
    node.rows("CREATE DATABASE wide WITH SHARDS 1024")
    response = node.write("\n".join(f"m v=1 {week * WEEK_S}" for week in range(33)), db="wide", precision="s")
    assert (response.status, "more than 32 new shard groups" in response.json["error"]) == (400, True)
    assert response.json["error"].startswith("partial write"), "an agent would repeat the write forever"
    assert layouts(node, "wide") == []


@pytest.mark.slow
def test_write_creates_more_groups_than_fit_in_one_command(node):
    node.rows("CREATE DATABASE long WITH REPLICATION 1")
    lines = "\n".join(f"m,host=a v=1 {week * WEEK_S}" for week in range(200))
    assert node.write(lines, db="long", precision="s").status == 204
    assert node.rows("SELECT count(v) FROM m", db="long", epoch="s") == [[0, 200]]


def test_backup_omits_the_defaults_for_earlier_releases(node):
    node.rows("CREATE DATABASE plain WITH PARTITION AUTO SHARDS AUTO")
    (database,) = (one for one in node.get("/cluster/backup").json["databases"] if one["name"] == "plain")
    assert database["policies"][0].keys().isdisjoint({"partition_by", "shard_count"})


def create_policies(node, database):
    node.rows(f"CREATE DATABASE {database} WITH PARTITION BY {ODD_TAG} SHARDS 2")
    for name, clause in (("named", "PARTITION BY rack"), ("off", "PARTITION OFF"), ("fixed", "SHARDS 3")):
        node.rows(f"CREATE RETENTION POLICY {name} ON {database} DURATION INF REPLICATION 1 {clause}")
    write_week(node, database, 0)


@pytest.mark.slow
def test_restore_keeps_the_clauses(node, tmp_path):
    create_policies(node, "saved")
    must_run("backup", node, "-database", "saved", tmp_path / "backup")
    must_run("restore", node, "-database", "saved", "-newdb", "restored", tmp_path / "backup")
    assert settings(node, "restored") == POLICIES
    assert layouts(node, "restored") == layouts(node, "saved")


@pytest.mark.slow
@pytest.mark.parametrize("form", ["lines", "csv", "parquet"])
def test_export_keeps_the_clauses(node, form, tmp_path):
    create_policies(node, form)
    must_run("export", node, "-database", form, *(() if form == "lines" else ("-format", form)), tmp_path / form)
    node.rows(f"DROP DATABASE {form} NOW; CREATE DATABASE {form} WITH NAME other")
    must_run("import", node, tmp_path / form)
    assert settings(node, form) == {"other": ["", 0], **POLICIES}
    if form == "lines":
        portable = [line for line in (tmp_path / form).read_text().splitlines() if line.startswith("CREATE")]
        assert sum("PARTITION" not in line and "SHARDS" not in line for line in portable) == len(POLICIES)


@pytest.mark.slow
def test_offline_import_keeps_the_clauses(node, shared_cluster):
    source = shared_cluster.add().start()
    create_policies(source, "offline")
    source.stop()
    must_run("import", node, source.root)
    assert settings(node, "offline") == POLICIES


@pytest.mark.slow
def test_clauses_wait_for_feature_level_5(node, shared_cluster, tmp_path):
    create_policies(node, "early")
    must_run("backup", node, "-database", "early", tmp_path / "backup")
    with pytest.MonkeyPatch.context() as patch:
        # The node announces the previous feature level until it is restarted.
        for module in ("startup.member", "cluster.membership.detection.failure_detector"):
            patch.setattr(f"dsdbd.{module}.FEATURE_LEVEL", 4)
        old = shared_cluster.add().start()
        must_run("restore", old, "-database", "early", tmp_path / "backup")
        for statement in (
            "CREATE DATABASE d WITH PARTITION OFF",
            "CREATE RETENTION POLICY p ON early DURATION INF REPLICATION 1 SHARDS AUTO",
            "ALTER RETENTION POLICY autogen ON early PARTITION BY rack",
        ):
            assert "DSDB 0.4.0 or later" in str(old.query(statement))
        assert settings(old, "early") == {name: [] for name in POLICIES}
        old.stop()
    old.start()
    wait_until(lambda: "error" not in str(old.query(statement)), "the clause is accepted")

"""REPLICA LABEL and OTLP TRANSLATION: how they are set and shown, and that copies of a database keep them."""

import pytest

from tests.rules.coordinator.test_partition_clauses import must_run

BOTH = "REPLICA LABEL replica OTLP TRANSLATION PROMETHEUS"


@pytest.fixture(scope="module")
def node(shared_cluster):
    return shared_cluster.grow(1)[0]


def options(node, database):
    return next(row[1:] for row in node.rows("SHOW OPTIONS") if row[0] == database)


def test_options_change_independently(node):
    for statement, expected in (
        (f"CREATE DATABASE d WITH {BOTH}", ["replica", "prometheus"]),
        ("CREATE DATABASE d WITH REPLICA LABEL replica", ["replica", "prometheus"]),
        ("CREATE DATABASE d", ["replica", "prometheus"]),
        ('ALTER DATABASE d REPLICA LABEL "off"', ["off", "prometheus"]),
        ("ALTER DATABASE d OTLP TRANSLATION OFF", ["off", "off"]),
        ("ALTER DATABASE d REPLICA LABEL OFF", ["", "off"]),
        ("CREATE DATABASE d WITH REPLICATION 1 REPLICA LABEL OFF NAME autogen", ["", "off"]),
    ):
        node.rows(statement)
        assert options(node, "d") == expected
    assert "options" not in next(one for one in node.get("/cluster/backup").json["databases"] if one["name"] == "d")


def test_invalid_statements(node):
    node.rows("CREATE DATABASE e")
    for statement, reason in (
        (f"CREATE DATABASE e WITH {BOTH}", "change them with ALTER DATABASE"),
        (f"ALTER DATABASE missing {BOTH}", "database not found"),
        (f"ALTER DATABASE e {BOTH} REPLICA LABEL b", "duplicate REPLICA"),
        ("ALTER DATABASE e", "expected REPLICA LABEL, OTLP TRANSLATION"),
        ("ALTER DATABASE e REPLICA LABEL 'a'", "in double quotes"),
        ("ALTER DATABASE e REPLICA LABEL __name__", "cannot be the replica label"),
        ("ALTER DATABASE e REPLICA LABEL " + "x" * 256, "at most 255 bytes"),
        ("ALTER DATABASE e OTLP TRANSLATION ON", "expected PROMETHEUS, OFF"),
    ):
        assert reason in node.get("/query", q=statement).body.decode()
    assert options(node, "e") == ["", "off"]


@pytest.mark.slow
def test_restore_and_undrop_keep_the_options(node, shared_cluster, tmp_path):
    node.rows(f"CREATE DATABASE saved WITH {BOTH}")
    assert node.write("m v=1", db="saved").status == 204
    must_run("backup", node, "-database", "saved", tmp_path / "backup")
    must_run("restore", node, "-database", "saved", "-newdb", "restored", tmp_path / "backup")
    node.rows("DROP DATABASE saved; CREATE DATABASE saved; UNDROP DATABASE saved")
    assert options(node, "restored") == options(node, "saved") == ["replica", "prometheus"]
    with pytest.MonkeyPatch.context() as patch:
        for module in ("startup.member", "cluster.membership.detection.failure_detector"):
            patch.setattr(f"dsdbd.{module}.FEATURE_LEVEL", 9)
        old = shared_cluster.add().start()
        must_run("restore", old, "-database", "saved", tmp_path / "backup")
        for statement in (f"CREATE DATABASE d WITH {BOTH}", "ALTER DATABASE saved REPLICA LABEL OFF"):
            assert "DSDB 0.4.0 or later" in str(old.query(statement))
        assert options(old, "saved") == ["", "off"]
        old.stop()

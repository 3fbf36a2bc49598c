"""The EXCEPT list of a DOWNSAMPLE clause in statements, renames, backups and upgrades."""

import pytest

from tests.live.backup.programs import must_run
from tests.live.daemons import wait_until

LIST = r'"a b", door, "none", /^alarm_\d\//'
CREATE = "CREATE RETENTION POLICY p ON d DURATION INF REPLICATION 1 DEFAULT DOWNSAMPLE TO 1h AFTER 30d"
ALTER = "ALTER RETENTION POLICY p ON d DOWNSAMPLE TO 2h AFTER 60d"


@pytest.fixture
def node(cluster):
    (node,) = cluster.grow(1)
    node.rows(f"CREATE DATABASE d; {CREATE} EXCEPT {LIST}")
    return node


def listed(node, database="d"):
    (table,) = node.query(f"SHOW RETENTION POLICIES ON {database}")["results"][0]["series"]
    return dict(zip(table["columns"], table["values"][-1], strict=True)).get("downsampleExcept")


def test_list_changes_only_on_request(node):
    node.rows(f"{CREATE} EXCEPT door, {LIST}")
    assert "already exists" in str(node.query(f"{CREATE} EXCEPT door"))
    node.rows(f"EXPLAIN {ALTER} EXCEPT other")
    assert node.query(ALTER) == {"results": [{"statement_id": 0}]}
    node.stop()
    node.start()
    assert listed(node) == LIST
    (warning,) = node.query(f'{ALTER} EXCEPT /^do/, "none"')["results"][0]["messages"]
    assert r'no longer exempt from downsampling: "a b", /^alarm_\d\//;' in warning["text"]
    assert listed(node) == '"none", /^do/'
    node.rows(f"{ALTER} EXCEPT NONE")
    assert listed(node) is None


def test_renamed_measurement_stays_exempt(node):
    node.rows(f"{ALTER} EXCEPT absent, door, /^alarm/")
    assert node.write("door v=1\nalarm1 v=1\nalarm2 v=1\ndoors v=1", db="d").status == 204
    assert "not found" in str(node.query("ALTER MEASUREMENT absent RENAME TO x", db="d"))
    for old, new in {"door": "gate", "alarm1": "bell", "alarm2": "alarm3", "doors": "gates"}.items():
        node.rows(f"ALTER MEASUREMENT {old} RENAME TO {new}", db="d")
    assert listed(node) == "absent, bell, door, gate, /^alarm/"


def test_restore_prints_the_list(node, tmp_path):
    assert node.write("door v=1", db="d").status == 204
    must_run("backup", "-host", node.address, "-database", "d", tmp_path / "backup")
    node.rows("DROP DATABASE d NOW")
    output = must_run("restore", "-host", node.address, "-database", "d", tmp_path / "backup")
    node.rows(output.partition("to resume it, run: ")[2].splitlines()[0])
    assert listed(node) == LIST


def test_list_waits_for_feature_level_8(cluster):
    with pytest.MonkeyPatch.context() as patch:
        for module in ("startup.member", "cluster.membership.detection.failure_detector"):
            patch.setattr(f"dsdbd.{module}.FEATURE_LEVEL", 7)
        node = cluster.add().start()
        node.rows(f"CREATE DATABASE d; {CREATE}")
        assert "DSDB 0.4.0 or later" in str(node.query(f"{ALTER} EXCEPT door"))
        node.stop()
    node.start()
    wait_until(lambda: "error" not in str(node.query(f"{ALTER} EXCEPT door")), "the list is accepted")

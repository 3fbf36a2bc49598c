"""A backup never silently omits the points of a corrupt file, or replaces the backups that have them."""

from __future__ import annotations

import pytest

from tests.live.backup.programs import must_run, run
from tests.live.daemons import wait_until
from tests.rules.replication.test_corrupt_files import COUNT, SETTINGS, damage, fill, segments, wait_for_health

pytestmark = pytest.mark.slow


def test_backup_uses_an_intact_replica_or_fails(cluster, tmp_path):
    settings = SETTINGS | {"anti-entropy": ["enabled = false"]}
    first = cluster.add(settings=settings).start()
    second = cluster.add(join=[first.meta_address], settings=settings | {"meta": ["enabled = false"]}).start()
    backups = tmp_path / "backups"
    flags = ("-host", first.address, "-database", "d")
    fill(first, "d", 2)

    def corrupt(*nodes):
        for node in (second, first):
            node.stop()
        for node in nodes:
            segments(node, "d")[0].write_bytes(b"corrupt")
        for node in (first, second):
            node.start()

    corrupt(first)
    must_run("backup", *flags, backups)
    corrupt(second)
    assert first.write("other v=1 1", db="d").status == 204
    failed = run("backup", *flags, "-keep", "1", backups)
    assert (failed.code, "lacks the points of a corrupt file" in failed.output) == (1, True), failed
    must_run("restore", *flags, "-newdb", "restored", backups)
    assert len(first.rows("SELECT v FROM m", db="restored")) == COUNT

    assert "earlier backups are kept" in run("backup", *flags, "-keep", "1", "-stale", backups).output
    assert len(list(backups.glob("meta.*"))) == 2
    for arguments in (("-verify",), (*flags, "-newdb", "partial")):
        assert "warning: the backup may lack points of d.autogen" in (
            output := must_run("restore", *arguments, backups)
        )
    assert "verified" not in output

    rename = "ALTER MEASUREMENT m RENAME TO n"
    assert first.write("m v=1 1000", db="d").status == 204
    assert "has lost points" in first.get("/query", q=rename, db="d").body.decode()
    first.rows("ALTER MEASUREMENT other RENAME TO unaffected", db="d")
    must_run("restore", *flags, "-number", "0", backups)
    for node in (first, second):
        for path in node.root.glob("data/d/**/corrupt/*.parquet"):
            path.unlink()
        wait_until(lambda node=node: "corrupt file" not in str(node.get("/health").json), "the gap is closed")
    first.rows(rename, db="d")
    assert len(first.rows("SELECT v FROM n", db="d")) == COUNT + 1


def test_backup_discovers_damage_and_the_intact_replica_is_kept(cluster, tmp_path):
    settings = {"data": SETTINGS["data"][:1], "anti-entropy": ["enabled = false"]}
    first = cluster.add(settings=settings).start()
    second = cluster.add(join=[first.meta_address], settings=settings | {"meta": ["enabled = false"]}).start()

    def erase(path):
        path.write_bytes(bytes(path.stat().st_size))

    for name, node, corrupt in (("values1", first, damage), ("footer", first, erase), ("values2", second, damage)):
        flags = ("-host", node.address, "-database", name)
        fill(first, name, 2)
        must_run("backup", *flags, tmp_path / name)  # The owner now has cached digests.
        corrupt(segments(node, name)[0])
        assert "again" in must_run("backup", *flags, "-full", tmp_path / name)
        assert f"{COUNT} rows, all intact" in must_run("restore", "-verify", tmp_path / name)
        wait_for_health(node, f"/data/{name}/")

    fill(first, "intact", 2)
    assert segments(first, "intact") and segments(second, "intact")
    names = ("values1", "footer", "values2", "intact")
    for name in names:
        first.rows(f"ALTER RETENTION POLICY autogen ON {name} REPLICATION 1")
    wait_until(
        lambda: not all(any(node.root.glob("data/intact/*/*")) for node in (first, second)), "a replica is removed", 60
    )
    for name in names:
        assert len(first.rows("SELECT v FROM m", db=name, allow_stale="false")) == COUNT

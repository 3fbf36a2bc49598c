"""A backup never silently omits the points of a corrupt file, or replaces the backups that have them."""

from __future__ import annotations

import pytest

from tests.live.backup.programs import must_run, run
from tests.live.replication.test_corrupt_files import COUNT, SETTINGS, fill, segments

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

"""A restore accounts for the number of rows that the backup has reported."""

from tests.live.backup.programs import must_run


def test_restore_explains_a_lower_row_count(cluster, tmp_path):
    node = cluster.add().start()
    node.rows("CREATE DATABASE d")
    assert node.write("m a=1,b=2,c=3 1\nn a=1,b=2 1", db="d").status == 204
    flags = ("-host", node.address, "-database", "d")
    assert "1 file, 5 rows" in must_run("backup", *flags, tmp_path / "backup")
    report = must_run("restore", *flags, "-newdb", "copy", tmp_path / "backup")
    assert "files have 5 rows, which yielded 2 rows" in report and "restored 1 shard: 1 file, 2 rows" in report

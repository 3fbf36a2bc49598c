"""A backup of names that differ only in case can be stored on a file system that ignores case."""

import itertools
import json

import pytest

from tests.inprocess.programs import run_cli

pytestmark = pytest.mark.slow
ROWS = 17_000
"""Enough for a measurement to get its own files."""


def test_paths_stay_distinct_in_incremental_backups(cluster, tmp_path):
    node, path = cluster.add().start(), tmp_path / "backups"
    node.rows("CREATE DATABASE d; CREATE DATABASE D")
    for names in (["Steps"], ["steps", "shard.json"]):
        for database, name in itertools.product("dD", names):
            lines = (f"{name} v={ord(name[1]) + ord(name[0]) + ord(database)} {at}" for at in range(ROWS))
            assert node.write("\n".join(lines), db=database).status == 204
        assert run_cli("backup", "-host", node.address, path).returncode == 0
    files = [file for shard in json.loads((path / "meta.01").read_text())["shards"] for file in shard["files"]]
    assert len({file["path"].casefold() for file in files}) == len(files)
    assert all(file["path"].split("/")[1] == (file["measurement"] or "%") for file in files)
    for database in "dD":
        assert run_cli("restore", "-host", node.address, "-database", database, "-newdb", "c", path).returncode == 0
        assert node.query("SELECT sum(v) FROM /./", db="c") == node.query("SELECT sum(v) FROM /./", db=database)
        node.rows("DROP DATABASE c NOW")

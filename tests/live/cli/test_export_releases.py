"""Exports from an earlier release, and imports into one, never lose a type silently."""

from __future__ import annotations

from pathlib import Path

import pytest

from dsdb_cli.main import run
from tests.live.daemons import Cluster
from tests.live.released import released_environ

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("version", ["0.3.0", "0.4.0"])
def test_several_types_on_an_earlier_release(
    cluster: Cluster, tmp_path: Path, capsys: pytest.CaptureFixture[str], version: str
) -> None:
    node, file = cluster.add(environ=released_environ(version)).start(), tmp_path / "d.lp"
    export = ["export", "-host", node.address, "-overwrite", "-database", "d", str(file)]
    node.rows("CREATE DATABASE d")
    assert node.write("m v=1i 1", db="d").status == 204
    assert run(export) == 0
    assert node.write(f'm v="a" {10**18}', db="d").status == 204
    assert run(export) == 0
    text = file.read_text()
    assert sorted(text.splitlines()[-2:]) == [f'm v="a" {10**18}', "m v=1i 1"]
    assert run(["import", "-host", node.address, str(file)]) == 0
    file.write_text(text + '# MIXED-TYPES: {"m":{"v":["integer","string"]}}\nm v="a" 2\n')
    assert run(["import", "-host", node.address, str(file)]) == 1
    assert "field type conflict" in capsys.readouterr().err


def test_import_into_a_release_without_partitions(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    source, target = cluster.add().start(), cluster.add(environ=released_environ("0.3.0")).start()
    options = 'CONSISTENCY quorum READ CONSISTENCY quorum PARTITION BY "a b" SHARDS 2'
    source.rows(f'CREATE DATABASE d WITH {options} NAME "p SHARDS 3"')
    source.rows("CREATE RETENTION POLICY short ON d DURATION 30d REPLICATION 1 PARTITION OFF")
    assert source.write("m v=1 1", db="d").status == 204
    assert run(["import", "-host", target.address, f"http://{source.address}"]) == 0
    assert capsys.readouterr().err.count("Not copied: READ CONSISTENCY, PARTITION and SHARDS") == 2
    policies = {row[0]: (row[1], row[5]) for row in target.rows("SHOW RETENTION POLICIES ON d")}
    assert policies == {"p SHARDS 3": ("0s", "quorum"), "short": ("720h0m0s", "")}
    assert target.rows("SELECT v FROM m", db="d", epoch="ns") == [[1, 1]]

"""Exports from an earlier release, and imports into one, never lose a type silently."""

from __future__ import annotations

from pathlib import Path

import pytest

from dsdb_cli.main import run
from tests.live.daemons import Cluster
from tests.live.released import released_environ

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("version", ["0.3.0", "0.4.0"])
def test_several_types_fail_clearly_on_an_earlier_release(
    cluster: Cluster, tmp_path: Path, capsys: pytest.CaptureFixture[str], version: str
) -> None:
    node, file = cluster.add(environ=released_environ(version)).start(), tmp_path / "d.lp"
    export = ["export", "-host", node.address, "-overwrite", "-database", "d", str(file)]
    node.rows("CREATE DATABASE d")
    assert node.write("m v=1i 1", db="d").status == 204
    assert run(export) == 0
    assert node.write(f'm v="a" {10**18}', db="d").status == 204
    assert run(export) == 1
    assert "needs DSDB 0.5.0 or later" in capsys.readouterr().err
    text = file.read_text()
    assert text.endswith("\nm v=1i 1\n")
    file.write_text(text + '# MIXED-TYPES: {"m":{"v":["integer","string"]}}\nm v="a" 2\n')
    assert run(["import", "-host", node.address, str(file)]) == 1
    assert "field type conflict" in capsys.readouterr().err

"""Selection of the backup to read from a directory."""

from __future__ import annotations

from pathlib import Path

import pytest

from dsdb_cli.errors import ShellError
from dsdb_tools.backup.flags import parse_restore
from dsdb_tools.backup.verify import list_backups, open_directory


@pytest.mark.parametrize("name", ["20260101T000000Z.manifest", "data/home/autogen/1/000000001-000000001.tsm"])
def test_restore_of_influxdb_files_suggests_import(tmp_path: Path, name: str) -> None:
    (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / name).write_bytes(b"{}")
    options = parse_restore([str(tmp_path)], {})
    with pytest.raises(ShellError, match=f"InfluxDB 1.x files: 'dsdb import {tmp_path}' copies"):
        open_directory(options)
    with pytest.raises(ShellError, match="dsdb import"):
        list_backups(options, print)

"""`dsdb import` of files into a real daemon: stored points, counts and error reports."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from tests.live.daemons import Daemon

pytestmark = pytest.mark.slow


def test_two_policies_of_one_database(cluster: Daemon, dsdb: Any, tmp_path: Path) -> None:
    path = tmp_path / "export.txt"
    path.write_text(
        "# DDL\nCREATE DATABASE home WITH NAME raw\nCREATE DATABASE home WITH NAME yearly\n# DML\n"
        "# CONTEXT-DATABASE:home\n# CONTEXT-RETENTION-POLICY:raw\nroom t=20.5 1\n"
        "# CONTEXT-DATABASE:home\n# CONTEXT-RETENTION-POLICY:yearly\nroom t=19.5 1\n"
    )
    for _ in range(2):  # on the second run, everything already exists
        done = dsdb("import", path, "-host", cluster.address)
        assert (done.returncode, done.stdout) == (0, "")
        assert done.stderr.endswith(f"{path}: 2 rows read: 2 points stored, 0 rejected, 0 duplicates.\n")
    assert cluster.rows("SELECT t FROM home.raw.room", epoch="ns") == [[1, 20.5]]
    assert cluster.rows("SELECT t FROM home.yearly.room", epoch="ns") == [[1, 19.5]]


def test_invalid_lines_are_reported_and_valid_lines_stored(cluster: Daemon, dsdb: Any, tmp_path: Path) -> None:
    bad = (3, 700, 701)
    lines = [f"m v={'warm' if number in bad else number} {number}" for number in range(2000)]
    path = tmp_path / "points.txt"
    path.write_text("\n".join(["# made by hand", "", *lines]))
    done = dsdb("import", path, "-database", "bad", "-host", cluster.address)
    assert done.returncode == 1
    assert done.stderr.splitlines()[1:] == [
        *(f"{path}:{number + 3}: invalid boolean: {lines[number]}" for number in bad),
        f"{path}: 2,000 rows read: 1,997 points stored, 3 rejected, 0 duplicates.",
    ]
    assert cluster.rows("SELECT count(v) FROM m", db="bad", epoch="ns") == [[0, 1997]]


def test_many_bad_lines_are_counted(cluster: Daemon, dsdb: Any, tmp_path: Path) -> None:
    path = tmp_path / "points.txt"
    path.write_text("".join(f"m v={number if number % 3 else 'x'} {number}\n" for number in range(6000)))
    done = dsdb("import", path, "-database", "worse", "-host", cluster.address)
    assert done.returncode == 1
    assert f"{path}: 6,000 rows read: 4,000 points stored, 2,000 rejected, 0 duplicates." in done.stderr
    assert len(done.stderr.splitlines()) < 60
    assert cluster.rows("SELECT count(v) FROM m", db="worse", epoch="ns") == [[0, 4000]]


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ([], "dsdb import needs a source: a file, a directory, or the address of a server"),
        (["x", "-since", "yesterday"], 'invalid value "yesterday" for flag -since'),
        (["x", "-precision", "days"], 'invalid value "days" for flag -precision'),
        (["x", "-time-format", "%H:%M"], 'invalid value "%H:%M" for flag -time-format'),
        (["x", "-header", "first"], 'invalid value "first" for flag -header'),
        (["x", "-delimiter", "::"], 'invalid value "::" for flag -delimiter'),
        (["x", "-consistency", "most"], 'invalid value "most" for flag -consistency'),
    ],
)
def test_invalid_arguments_are_rejected(dsdb: Any, words: list[str], message: str) -> None:
    done = dsdb("import", *words)
    assert (done.returncode, done.stdout) == (2, "")
    assert done.stderr.startswith(message)
    assert done.stderr.endswith("Run 'dsdb import -help' for usage.\n")


def test_help(dsdb: Any) -> None:
    assert dsdb("import", "-help").stdout.startswith("Usage of dsdb import:\n")

"""Command lines of `dsdb report` and `dsdb doctor`."""

from __future__ import annotations

from pathlib import Path

import pytest

from dsdb_cli.errors import UsageError
from dsdb_tools.diagnosis.flags import parse_doctor, parse_report


def test_flags_may_precede_or_follow_file_name() -> None:
    options = parse_report(["-anonymous", "out.zip", "-host", "db1:9", "-log=l"], {"DSDB_PASSWORD": "pw"})
    assert options is not None
    assert (options.path, options.server.host, options.server.port) == (Path("out.zip"), "db1", 9)
    assert (options.anonymous, options.log, options.config) == (True, Path("l"), None)
    assert parse_report(["x", "-h"], {}) is None


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("", "specify the name of one new file"),
        ("a.zip b.zip", "specify the name of one new file"),
        ("-format json a.zip", "not defined: -format"),
    ],
)
def test_invalid_report_arguments_are_rejected(line: str, reason: str) -> None:
    with pytest.raises(UsageError, match=reason):
        parse_report(line.split(), {})


def test_doctor_accepts_daemon_flags() -> None:
    options = parse_doctor(["-join", "a:1,b:2", "-hostname=c", "-format", "json"])
    assert options is not None
    assert (options.flags.join, options.flags.hostname, options.output_format) == ("a:1,b:2", "c", "json")
    for wrong in (["x"], ["-format", "csv"]):
        with pytest.raises(UsageError):
            parse_doctor(wrong)

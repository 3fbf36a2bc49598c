"""The output of `dsdb backup` and `dsdb restore`."""

from __future__ import annotations

import pytest

from dsdb_tools.backup.program import run


def test_terminal_escape_codes_in_paths_are_escaped(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["restore", "-verify", "/nowhere/\x1b[31mred"], {}) == 1
    assert "/nowhere/\\x1b[31mred contains no backup" in capsys.readouterr().err

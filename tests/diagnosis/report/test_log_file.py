"""Reading the tail of the local daemon log."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from dsdb_tools.diagnosis.report.log_file import last_lines
from dsdbd.limits import MAX_RECENT_LOG_CHARS


def _line(logger: str, level: str, event: str) -> str:
    return json.dumps({"level": level, "logger": logger, "event": event})


def test_request_log_lines_are_omitted(tmp_path: Path) -> None:
    kept = [_line("daemon", "info", "ready"), _line("query", "warning", "slow query"), "Traceback: {x", "{broken"]
    human = "2026-12-24T04:00:00Z [info     ] 10.0.0.1 - - GET /query  [http]"
    path = tmp_path / "log"
    path.write_text(
        "\n".join([_line("http", "info", "10.0.0.1"), *kept, "", _line("query", "info", "statement"), human])
    )
    assert last_lines(path) == kept


def test_only_tail_of_long_log_is_read(tmp_path: Path) -> None:
    path = tmp_path / "log"
    line = _line("daemon", "info", "x" * 1000)
    path.write_text(f"{line}\n" * 2000 + "last\n")
    lines = last_lines(path)
    assert lines[-1] == "last"
    assert sum(map(len, lines)) <= MAX_RECENT_LOG_CHARS < sum(map(len, lines)) + len(line)


def test_unreadable_log_raises(tmp_path: Path) -> None:
    with pytest.raises(IsADirectoryError):
        last_lines(tmp_path)


def test_without_a_file_the_journal_is_read(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    journal = tmp_path / "journalctl"
    journal.write_text('#!/bin/sh\ncase "$*" in *"-u dsdb"*) echo "dsdbd: the port is in use";; esac\n')
    journal.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    assert last_lines(tmp_path / "none") == ["dsdbd: the port is in use"]
    journal.write_text("#!/bin/sh\n")
    with pytest.raises(FileNotFoundError):
        last_lines(tmp_path / "none")

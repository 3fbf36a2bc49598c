"""Reads the tail of the local daemon log, from the service's log file or otherwise from the systemd journal."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
from typing import TYPE_CHECKING

from dsdbd.limits import MAX_RECENT_LOG_CHARS
from dsdbd.system.log.logs import is_about_request
from dsdbd.system.log.recent_log import RecentLog

if TYPE_CHECKING:
    from pathlib import Path

_READ_BYTES = 32 << 20
"""How much of the log file to read. Nearly all of it may be access log lines, which are discarded."""
_JOURNAL = ("-u", "dsdb", "-o", "cat", "-n", "20000", "--no-pager", "-q")
_JOURNAL_TIMEOUT_S = 20.0
_HUMAN_REQUEST = re.compile(r"(?>.*?\[info\s*\]).*\[(?:http|query)\]")


def last_lines(path: Path) -> list[str]:
    """Return the last log lines, oldest first, excluding the access log, up to MAX_RECENT_LOG_CHARS.

    Raises OSError if neither the file nor the journal can be read.
    """
    try:
        with path.open("rb") as file:
            start = max(0, os.fstat(file.fileno()).st_size - _READ_BYTES)
            file.seek(start)
            lines = file.read(_READ_BYTES).decode(errors="replace").splitlines()[bool(start) :]
    except FileNotFoundError:
        lines = _journal()
        if not lines:
            raise
    recent = RecentLog(MAX_RECENT_LOG_CHARS)
    for line in lines:
        if line and not _is_about_request(line):
            recent.add(line)
    return recent.lines()


def _journal() -> list[str]:
    program = shutil.which("journalctl")
    if program is None:
        return []
    try:
        done = subprocess.run(  # noqa: S603 - a system program with constant arguments
            [program, *_JOURNAL], capture_output=True, timeout=_JOURNAL_TIMEOUT_S, check=False
        )
    except subprocess.TimeoutExpired:
        return []
    return done.stdout.decode(errors="replace").splitlines()


def _is_about_request(line: str) -> bool:
    try:
        found = json.loads(line) if line.startswith("{") else None
    except ValueError:
        found = None
    return is_about_request(found) if isinstance(found, dict) else _HUMAN_REQUEST.match(line) is not None

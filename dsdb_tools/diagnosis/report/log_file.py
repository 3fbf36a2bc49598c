"""Reads the end of the log on this machine: the file of the service, else the journal of systemd."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
from typing import TYPE_CHECKING

from dsdbd.limits import MAX_RECENT_LOG_CHARS
from dsdbd.system.logs import is_about_request
from dsdbd.system.recent_log import RecentLog

if TYPE_CHECKING:
    from pathlib import Path

_READ_BYTES = 32 << 20
"""Of the file: nearly all of it may be about requests, which are left out."""
_JOURNAL = ("-u", "dsdb", "-o", "cat", "-n", "20000", "--no-pager", "-q")
_JOURNAL_TIMEOUT_S = 20.0
_HUMAN_REQUEST = re.compile(r"(?>.*?\[info\s*\]).*\[(?:http|query)\]")


def last_lines(path: Path) -> list[str]:
    """The last lines without those of requests, oldest first, about as many as a node holds in memory.

    Raises OSError where there is neither a file nor a journal that can be read.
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
        done = subprocess.run(  # noqa: S603 - it is the system's own program, with constant arguments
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

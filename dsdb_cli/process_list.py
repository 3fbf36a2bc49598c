"""Hides command-line passwords from the process list, which every user on the host can read."""

from __future__ import annotations

import contextlib
import re
from pathlib import Path

from dsdb_cli.shell.history import holds_secret

_PROCESS = Path("/proc/self")
_LOGIN = re.compile(rb"(https?://[^/:@]*:)([^/]*)(@.*)", re.DOTALL)
"""Matches a URL that contains a user name and password."""
_ARGUMENTS_START = 48
"""The number of the /proc/PID/stat field that holds the address of the command line; see proc(5)."""


def hide_passwords() -> None:
    """Overwrite the passwords in this process's argument memory. On systems without /proc they remain visible."""
    with contextlib.suppress(OSError, ValueError):
        listed = (_PROCESS / "cmdline").read_bytes()
        hidden = without_passwords(listed)
        if hidden == listed:
            return
        # The second field, the program name, may contain spaces and parentheses, so split after it.
        fields = (_PROCESS / "stat").read_text().rpartition(")")[2].split()
        with (_PROCESS / "mem").open("r+b", buffering=0) as memory:
            memory.seek(int(fields[_ARGUMENTS_START - 3]))
            memory.write(hidden)


def without_passwords(command_line: bytes) -> bytes:
    """Return the NUL-separated command line with each secret masked, preserving the length."""
    words = command_line.split(b"\0")
    for index, word in enumerate(words):
        flag, equals, value = word.partition(b"=")
        name = flag.lstrip(b"-") if flag.startswith(b"-") else b""
        if equals and _is_secret(name, value):
            words[index] = flag + equals + _masked(value)
        elif not equals and index + 1 < len(words) and _is_secret(name, words[index + 1]):
            words[index + 1] = _masked(words[index + 1])
        elif login := _LOGIN.fullmatch(word):
            words[index] = login[1] + b"x" * len(login[2]) + login[3]
    return b"\0".join(words)


def _is_secret(flag: bytes, value: bytes) -> bool:
    return flag in (b"password", b"source-password", b"source-header", b"source-token", b"value") or (
        flag == b"execute" and holds_secret(value.decode(errors="replace"))
    )


def _masked(secret: bytes) -> bytes:
    return b"x".ljust(len(secret), b"\0") if secret else b""

"""Generates unique, portable names for exported columns, files and directories. This module performs no I/O."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from urllib.parse import quote

_MAX_FILE_NAME_BYTES = 200


def distinct(names: Iterable[str], taken: Sequence[str] = ()) -> list[str]:
    """Return the names in order, adding a numeric suffix (``host_1``) to any name that is already in use.

    Names are compared case-insensitively, as DuckDB, Spark, Trino and some file systems do.
    """
    used = {name.casefold() for name in taken}
    found = []
    for name in names:
        free, number = name, 0
        while free.casefold() in used:
            number += 1
            free = f"{name}_{number}"
        used.add(free.casefold())
        found.append(free)
    return found


def file_name(name: str) -> str:
    """Return a safe file name, percent-encoding characters that have a meaning in paths or partition names."""
    text = "".join(char if char.isalnum() or char in "-_.+@ " else quote(char, safe="") for char in name)
    if text.startswith((".", "_", " ")):
        # Parquet dataset readers skip files whose names start with a dot or an underscore.
        text = f"%{ord(text[0]):02X}{text[1:]}"
    while len(text.encode()) > _MAX_FILE_NAME_BYTES:
        text = text[:-1]
    return text

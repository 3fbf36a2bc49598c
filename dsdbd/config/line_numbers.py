"""Finds the line number of each TOML key for error messages, because the TOML parser discards them.

This module performs no I/O.
"""

from __future__ import annotations

import re

KeyPath = tuple[str, int | None, str]
"""The location of a key in a TOML file, as a (section, index, key) tuple.

The index is None outside arrays of tables; a section header has the key ``""``.
"""

_HEADER = re.compile(r"""\s*(\[\[?)([^\[\]]++)\]""")
_KEY = re.compile(r"""\s*(?:["']?([A-Za-z0-9_-]+)["']?\s*\.\s*)?["']?([A-Za-z0-9_-]+)["']?\s*=""")


def locate_keys(text: str) -> dict[KeyPath, int]:
    """Return the 1-based number of the first line on which each key and section header appears.

    Lines inside multi-line strings may be misread as keys, which at worst puts a wrong line number in a message.
    """
    lines: dict[KeyPath, int] = {}
    section: str = ""
    index: int | None = None
    counts: dict[str, int] = {}
    for number, line in enumerate(text.splitlines(), 1):
        if header := _HEADER.match(line):
            section, index = (
                ".".join(part.strip() for part in header[2].split(".")).replace('"', "").replace("'", ""),
                None,
            )
            if header[1] == "[[":
                index = counts.get(section, 0)
                counts[section] = index + 1
            lines.setdefault((section, index, ""), number)
        elif key := _KEY.match(line):
            key_path = (key[1], None, key[2]) if key[1] and not section else (section, index, key[2])
            lines.setdefault(key_path, number)
    return lines

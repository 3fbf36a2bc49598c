"""The import source for a JSON or JSON Lines file."""

from __future__ import annotations

import re

from dsdb_cli.importing.kinds import Input
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.tables.json.parsing import is_json_lines
from dsdb_cli.importing.tables.table_source import TableSource

_SUFFIXES = (".json", ".jsonl", ".ndjson", ".geojson")
_LOOSE_START = re.compile(rb"\s*(?:[{\[]|/[/*]|```)")
"""Also matches a comment or a Markdown fence, so that it is reported as invalid JSON."""
_START = re.compile(rb'[\s\x1e]*(?:(?:\[\s*)*\{\s*"(?:[^"\\\n]|\\.)*"\s*:|\[\s*\[\s*["\d\[-]|\[\s*\]\s*\Z)')


def recognise(found: Input) -> bool:
    """Return True if the text starts like JSON records. A bracket is not enough, as in the CSV title ``[Data]``."""
    if any(suffix.lower() in _SUFFIXES for suffix in found.path.suffixes) and _LOOSE_START.match(found.head):
        return True
    return is_json_lines(found.head) or (bool(_START.match(found.head)) and not _is_title(found.head))


def _is_title(head: bytes) -> bool:
    """Return True if the first line is JSON but the next lines are not, as with metadata above a CSV header."""
    first, *others = head.strip().splitlines()[:4]
    return len(others) > 1 and first.rstrip().endswith(b"}") and not re.search(rb'[{}]|":', b"".join(others))


def open_source(found: Input, options: SourceOptions) -> TableSource:
    """Return the source for a JSON file."""
    from dsdb_cli.importing.tables.json.table import JsonTable

    return TableSource(found.path, options, lambda: JsonTable(found.path, options))

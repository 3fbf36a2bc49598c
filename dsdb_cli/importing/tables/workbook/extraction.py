"""Runs the ``worker`` process, and turns its failures into messages."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import msgspec

from dsdb_cli.importing.source import SourceError
from dsdb_cli.importing.tables.workbook.sheets import SHRINK, Sheet


def read_sheets(path: Path, wanted: str) -> list[Sheet]:
    """Return the worksheets of a file, with the cells of those that ``wanted`` lists, or else of the visible ones."""
    command = [sys.executable, "-P", "-m", f"{__package__}.worker", str(path), wanted]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False)  # noqa: S603 - our own module
    log = done.stderr.decode(errors="replace").strip()
    result: list[Sheet] | str
    if not done.returncode:
        result = msgspec.msgpack.decode(done.stdout, type=list[Sheet] | str)
    elif done.returncode < 0 or re.search("MemoryError|alloc|limit exceeded", log):
        result = f"the cells exceed the limit of memory for a workbook of this size. {SHRINK}"
    else:
        cause = log.rpartition("\n")[2].partition(": ")[2]
        result = f"the file is truncated, corrupt or not a workbook ({cause}). Copy or save it again."
    if isinstance(result, str):
        place = ", ".join([str(path), *re.findall("^sheet .*", log, re.MULTILINE)[-1:]])
        raise SourceError(f"{place}: {result}")
    return result

"""Helpers that read a table file without a server."""

from __future__ import annotations

import re
import shlex
from dataclasses import replace
from typing import TYPE_CHECKING

from dsdb_cli.commands.import_options import parse_import
from dsdb_cli.importing.kinds import open_source
from dsdb_cli.importing.source import InputProblem, Note, Points
from dsdbd.model.timestamps import format_rfc3339nano

if TYPE_CHECKING:
    from pathlib import Path

    from dsdb_cli.importing.table_context import Target


def read(path: Path, *flags: str, target: Target | None = None) -> tuple[list[str], list[str], str]:
    """Return the line protocol lines, the locations and causes of skipped rows, and the notes for the user."""
    options = parse_import(["-database", "d", *flags, str(path)], {}).source
    lines, mistakes, notes = [], [], []
    for item in open_source(str(path), replace(options, table=replace(options.table, target=target))).read():
        if isinstance(item, Points):
            assert item.body.count(b"\n") >= item.count
            lines += item.body.decode().splitlines()
        elif isinstance(item, InputProblem):
            mistakes.append(f"{item.place.rpartition(':')[2]}: {item.cause}" + (f": {item.text}" if item.text else ""))
        elif isinstance(item, Note):
            notes.append(item.text)
    return lines, mistakes, "\n".join(notes)


def read_text(directory: Path, text: str, *flags: str) -> tuple[list[str], list[str], str]:
    """Read ``text`` as the file t.csv, and format the timestamps of the resulting lines as RFC 3339."""
    path = directory / "t.csv"
    path.write_text(text)
    lines, mistakes, notes = read(path, *flags)
    return [re.sub(r"-?\d+$", lambda time: format_rfc3339nano(int(time[0])), line) for line in lines], mistakes, notes


def printed_flags(notes: str) -> dict[str, list[str]]:
    """Return the flags that the notes of -dry-run give for each source, file or sheet."""
    found = re.findall(r"^(.*): these flags repeat this reading without detection:\n(.*)", notes, re.MULTILINE)
    return {name: shlex.split(flags) for name, flags in found}

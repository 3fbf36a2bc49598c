"""The import source for a workbook."""

from __future__ import annotations

import zipfile

from dsdb_cli.importing.kinds import Input
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.tables.existing_fields import open_together, sharing_types
from dsdb_cli.importing.tables.table_source import TableSource

_COMPOUND_FILE = b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1"
"""The signature of xls files and of encrypted xlsx files."""
_SUFFIXES = (".xlsx", ".xlsm", ".xlsb", ".ods")


def recognise(found: Input) -> bool:
    """Return True if the content of a file is a workbook. A damaged one is recognized by its suffix."""
    if not found.raw.startswith(b"PK\x03\x04"):
        return found.raw.startswith(_COMPOUND_FILE)
    try:
        with zipfile.ZipFile(found.path) as archive:
            names = {name.lower().replace("\\", "/") for name in archive.namelist()}
    except (zipfile.BadZipFile, NotImplementedError, ValueError, OSError):
        return found.path.suffix.lower() in _SUFFIXES
    return bool(names & {"xl/workbook.xml", "xl/workbook.bin"}) or {"mimetype", "content.xml"} <= names


def open_source(found: Input, options: SourceOptions) -> TableSource:
    """Return the source for a workbook."""
    from dsdb_cli.importing.tables.workbook.selection import open_workbook

    path = found.path
    options = sharing_types(options)
    return TableSource(path, options, lambda: open_together(options, lambda: open_workbook(path, options)))

"""The import source for the CSV formats of InfluxDB 2."""

from __future__ import annotations

import csv
import io
import re
from contextlib import suppress
from dataclasses import replace

from dsdb_cli.importing.kinds import Input
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.tables.cells.blocks import default_measurement
from dsdb_cli.importing.tables.cells.table import CellTable
from dsdb_cli.importing.tables.csv import source as plain
from dsdb_cli.importing.tables.csv.annotated.columns import QUERY_COLUMNS, TYPES
from dsdb_cli.importing.tables.csv.annotated.records import numbered_rows
from dsdb_cli.importing.tables.csv.annotated.table import AnnotatedCsv
from dsdb_cli.importing.tables.csv.annotated.untyped import QueryReader
from dsdb_cli.importing.tables.csv.reader import CsvText
from dsdb_cli.importing.tables.table_source import TableSource

_TYPE = rf"(?:{'|'.join(TYPES)})"
_DECLARATION = re.compile(rf"#(?i:datatype)[ ,;\t].*\b{_TYPE}\b|#(?:constant|concat)[ ,;\t]+{_TYPE}[,;\t:]")
_SHORTHAND = re.compile(rf"[^|=]*\|{_TYPE}(?:[:|].*)?")
_OTHER_DELIMITER = re.compile(rb"^#datatype[^,\n]*?([;\t])", re.MULTILINE)


def recognise(found: Input) -> bool:
    """Return True if a file declares types as InfluxDB 2 does, or has the header of a query result."""
    return _query_header(found) is not None


def open_source(found: Input, options: SourceOptions) -> TableSource:
    """Return the source for a file. Flags that describe it as an ordinary table make it one."""
    path, table, line = found.path, options.table, _query_header(found)
    has_roles = line and {*options.tags, table.time} & {*QUERY_COLUMNS[1:], "_field", "_measurement"}
    if has_roles or (table.header is not None and not found.head.startswith((b"#datatype,", b"#group,", b"#default,"))):
        return plain.open_source(found, options)
    if line and table.target and table.target.types(options.measurement or default_measurement(path), "table"):
        return plain.open_source(found, options)  # This continues an import by version 0.3.0, which had no such reader.
    if line:
        return TableSource(
            path,
            options,
            lambda: CellTable(QueryReader(CsvText(path, options.table), replace(table, header=line)), options),
        )
    if not table.delimiter and (other := _OTHER_DELIMITER.search(found.head)):
        options = replace(options, table=replace(table, delimiter=other[1].decode()))
    return TableSource(path, options, lambda: AnnotatedCsv(path, options))


def _query_header(found: Input) -> int | None:
    """Return the header line of a query result without types, 0 for a file with types, or None for any other file."""
    rows = numbered_rows(io.StringIO(found.head.decode(errors="replace"), newline=""))
    with suppress(csv.Error, ValueError):
        for line, row in rows:
            if _DECLARATION.match(",".join(row)):
                return 0
            if row[:3] == ["", "result", "table"] and "_time" in row:
                return line
            if not row[0].startswith("#"):
                # If the next row has as many vertical bars, they are the delimiter.
                is_delimiter = str(next(rows, "")).count("|") >= str(row).count("|")
                return 0 if len(row) > 1 and any(map(_SHORTHAND.fullmatch, row)) and not is_delimiter else None
    return None

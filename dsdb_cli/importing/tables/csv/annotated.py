"""Reads InfluxDB 2 annotated CSV, which has one value per row and type annotations above each table."""

from __future__ import annotations

import csv
import io
import math
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa

from dsdb_cli.importing.kinds import Input
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import InputProblem, SourceError
from dsdb_cli.importing.tables.rows import Rows
from dsdb_cli.importing.tables.table_source import TableSource
from dsdb_cli.importing.text_input import open_text
from dsdb_cli.output.chunk_file import ChunkFile
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS, parse_time

_NEEDED = ("_time", "_value", "_field", "_measurement")
_OWN = ("", "result", "table", "_start", "_stop", *_NEEDED)
_BATCH_ROWS = 20_000
_TYPES = {
    "double": pa.float64(),
    "long": pa.int64(),
    "unsignedLong": pa.int64(),
    "string": pa.string(),
    "boolean": pa.bool_(),
}


def recognise(found: Input) -> bool:
    """Return True if the file starts with an InfluxDB 2 CSV annotation."""
    return found.head.startswith((b"#datatype,", b"#group,", b"#default,"))


def open_source(found: Input, options: SourceOptions) -> TableSource:
    """Return the source for an annotated CSV file."""
    path = found.path
    assert path is not None
    return TableSource(path, options, lambda: AnnotatedCsv(path))


@dataclass(slots=True)
class _Table:
    """The annotations and column names of one table in an annotated CSV file."""

    types: list[str] = field(default_factory=list)
    groups: list[str] = field(default_factory=list)
    names: list[str] = field(default_factory=list)

    def tags(self) -> list[int]:
        """Return the indexes of the tag columns, which are all string columns that InfluxDB does not reserve."""
        return [place for place, name in enumerate(self.names) if name not in _OWN and self.types[place] == "string"]

    def omitted(self) -> list[str]:
        """Return the columns that are not imported."""
        return [name for place, name in enumerate(self.names) if name not in _OWN and self.types[place] != "string"]


class AnnotatedCsv:
    """An annotated CSV file. Its annotations determine the types and the tags, so nothing is inferred."""

    zone = ""
    tags: Sequence[str] = ()

    def __init__(self, path: Path) -> None:
        self._path = path
        self._omitted: dict[str, None] = {}

    def notes(self) -> Iterator[str]:
        """Yield messages that name the file format and list the CSV columns that are neither tags nor the value."""
        lines = [
            f"  {name}: not imported, because only string columns and _value are supported" for name in self._omitted
        ]
        yield "\n".join(
            [f"{self._path}: InfluxDB 2 annotated CSV; types and tags are taken from the annotations", *lines]
        )

    def can_be_tag(self, field: str) -> bool:  # noqa: ARG002 - part of the Table protocol
        """Return False, because the annotations in the CSV file determine the tags, so -tags cannot add any."""
        return False

    def rows(self, *, with_fields: bool) -> Iterator[Rows | InputProblem]:  # noqa: ARG002 - part of the Table protocol
        """Yield the rows of all tables in the annotated CSV file."""
        table = _Table()
        waiting: list[tuple[int, list[str]]] = []
        with open_text(self._path) as text:
            stream = io.BufferedReader(ChunkFile(iter(text.read, b"")))
            reader = csv.reader(io.TextIOWrapper(stream, "utf-8", errors="replace", newline=""))
            for row in filter(any, reader):
                is_header = row[0].startswith("#") or not table.names or row[1:3] == ["result", "table"]
                if is_header or len(waiting) >= _BATCH_ROWS:
                    yield from self._rows(table, waiting, text.share_read)
                    waiting = []
                if is_header:
                    table = self._header(table, row, reader.line_num)
                    self._omitted |= dict.fromkeys(table.omitted())
                else:
                    waiting.append((reader.line_num, row))
            yield from self._rows(table, waiting, 1.0)

    def _header(self, table: _Table, row: list[str], line: int) -> _Table:
        """Parse an annotation row (such as ``#datatype``) or a header row, and return the updated table definition."""
        if row[0].startswith("#"):
            current = _Table() if table.names else table
            if row[0] == "#datatype":
                current.types = row
            elif row[0] == "#group":
                current.groups = row
            return current
        missing = [name for name in _NEEDED if name not in row]
        if missing or len(table.types) != len(row):
            lack = f"no column {missing[0]}" if missing else "no #datatype line"
            raise SourceError(f"{self._path}:{line}: the table has {lack}: export it unpivoted and with annotations.")
        return _Table(table.types, table.groups, row)

    def _rows(self, table: _Table, rows: list[tuple[int, list[str]]], share: float) -> Iterator[Rows | InputProblem]:
        """Convert CSV rows, which hold one field value each, and yield them grouped by measurement and field."""
        if not rows:
            return
        places = {name: table.names.index(name) for name in _NEEDED}
        kind = _TYPES.get(table.types[places["_value"]], pa.string())
        groups: dict[tuple[str, str], list[tuple[int, int, object, list[str]]]] = defaultdict(list)
        for line, row in rows:
            if len(row) != len(table.names):
                yield InputProblem(
                    f"{self._path}:{line}",
                    f"the row has {len(row)} cells, but the table has {len(table.names)} columns",
                    1,
                )
                continue
            try:
                time_ns, value = parse_time(row[places["_time"]]), _value(row[places["_value"]], kind)
                if not MIN_TIME_NS <= time_ns <= MAX_TIME_NS:
                    raise ValueError("the timestamp is out of range")
            except ValueError as error:
                yield InputProblem(f"{self._path}:{line}", "a timestamp or value cannot be parsed", 1, str(error))
            else:
                groups[row[places["_measurement"]], row[places["_field"]]].append((line, time_ns, value, row))
        for (measurement, key), own in groups.items():
            lines, times, values, kept = zip(*own, strict=True)
            tags = {table.names[place]: pa.array([row[place] for row in kept], pa.string()) for place in table.tags()}
            fields, is_local = {key: pa.array(values, kind)}, np.zeros(len(own), np.bool_)
            yield Rows(measurement, tags, np.array(times), fields, is_local, f"{self._path}:", np.array(lines), share)


def _value(text: str, kind: Any) -> object:
    """Convert a cell to the given Arrow type. Raise ValueError for a number that cannot be stored."""
    if not text or kind == pa.string():
        return text or None
    if kind == pa.bool_():
        return text.lower() == "true"
    number = int(text) if kind == pa.int64() else float(text)
    if not (-(2**63) <= number < 2**63 if kind == pa.int64() else math.isfinite(number)):
        raise ValueError(f"{text} is out of range")
    return number

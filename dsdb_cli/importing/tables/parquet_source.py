"""Reads Parquet: a file, or a directory of files whose names may hold values (``city=Ulm/``)."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import unquote

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq

from dsdb_cli.importing.kinds import Input
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import Definition, Item, NoDatabase, Note, Points, SourceError
from dsdb_cli.importing.tables.column_roles import time_columns
from dsdb_cli.importing.tables.rows import Rows
from dsdbd.model.timestamps import PRECISION_NS

_MAGIC = b"PAR1"
_BATCH_ROWS = 1 << 15
_TIMES = pa.timestamp("ns")


def recognise(found: Input) -> bool:
    """Whether it is a Parquet file, or a directory that has some."""
    if found.path is None or not found.path.is_dir():
        return found.raw.startswith(_MAGIC)
    return next(found.path.rglob("*.parquet"), None) is not None


def open_source(found: Input, options: SourceOptions) -> ParquetSource:
    """The source for such a file or directory."""
    assert found.path is not None
    return ParquetSource(found.path, options)


@dataclass(slots=True)
class _Columns:
    """What the columns of a file are. ``below``: the column with the nanoseconds below a microsecond.

    ``tags`` have the name of the column by key. So has each of ``fields``: an export has several columns for a field
    whose type has changed.
    """

    time: str
    below: str
    tags: dict[str, str] = field(default_factory=dict)
    fields: list[dict[str, str]] = field(default_factory=lambda: [{}])

    def add_field(self, key: str, name: str) -> None:
        """Add a column for a field."""
        if key in self.fields[-1]:
            self.fields.append({})
        self.fields[-1][key] = name


class ParquetSource:
    """One file or directory; ``position`` is the number of batches that are read."""

    def __init__(self, path: Path, options: SourceOptions) -> None:
        self._path = path
        self._options = options
        self._defined: set[bytes] = set()

    def read(self, after: str = "") -> Iterator[Item]:
        """Say for each kind of file what its columns are, then give the points."""
        done, number, told = int(after or 0), 0, ""
        paths = sorted(self._path.rglob("*.parquet")) if self._path.is_dir() else [self._path]
        for place, path in enumerate(paths):
            try:
                with pq.ParquetFile(path) as file:
                    columns = self._columns(path, file.schema_arrow)
                    measurement, database, policy = self._target(path, file.schema_arrow)
                    note = _description(columns, measurement)
                    yield from self._definition(file.schema_arrow)
                    if note != told:
                        yield Note(f"{path}: {note}")
                        told = note
                    for batch in file.iter_batches(_BATCH_ROWS):
                        number += 1
                        if number <= done:
                            continue
                        for fields in columns.fields:
                            rows = self._rows(path, batch, columns, fields, measurement)
                            if number == 1 and not self._options.table.keeps_last:
                                rows.refuse_to_lose(str(path))
                            body, count = rows.lines(self._options)
                            if count:
                                share = (place + 0.5) / len(paths)
                                yield Points(database, policy, body, count, str(number), read=share)
            except (pa.ArrowInvalid, OSError) as error:
                raise SourceError(f"{path} cannot be read: {error}") from error

    def _definition(self, schema: Any) -> Iterator[Definition]:
        """The statement for the policy that a file of an export belongs to, unless the points go elsewhere."""
        statement = (schema.metadata or {}).get(b"dsdb.definition")
        named = self._options.database or self._options.retention_policy
        if statement is not None and not named and statement not in self._defined:
            self._defined.add(statement)
            yield Definition(statement.decode())

    def _target(self, path: Path, schema: Any) -> tuple[str, str, str]:
        """Measurement, database and policy: those of the command line, else those that the file names."""
        named = {key.decode(): value.decode(errors="replace") for key, value in (schema.metadata or {}).items()}
        root = self._path if self._path.is_dir() else path
        measurement = self._options.measurement or named.get("dsdb.measurement") or root.name.partition(".")[0]
        database = self._options.database or named.get("dsdb.database", "")
        if not database:
            raise NoDatabase(path)
        return measurement, database, self._options.retention_policy or named.get("dsdb.retention_policy", "")

    def _columns(self, path: Path, schema: Any) -> _Columns:
        """What each column is: as an export of DSDB says, else by its type."""
        roles = {field.name: (field.metadata or {}).get(b"dsdb.role", b"").decode() for field in schema}
        if "version" in roles.values():
            raise SourceError(
                f"{path} is a segment of a DSDB node and may contain deleted and overwritten values. Pass the node's "
                "data directory to dsdb import, or the directory of a backup to dsdb restore."
            )
        times = [name for name, role in roles.items() if role == "time"] or self._time_columns(schema)
        if not times:
            raise SourceError(f"{path} has no column of times: -time names one of {', '.join(schema.names)}.")
        found = _Columns(times[0], "")
        for one in schema:
            key = (one.metadata or {}).get(b"dsdb.key", one.name.encode()).decode()
            role = roles[one.name]
            is_tag = role == "tag" or (not role and pa.types.is_dictionary(one.type) and not self._options.tags)
            if role == "nanoseconds":
                found.below = one.name
            elif one.name == found.time:
                continue
            elif is_tag or one.name in self._options.tags:
                found.tags[key if role else one.name] = one.name
            elif _field_type(one.type) is not None:
                found.add_field(key, one.name)
        return found

    def _time_columns(self, schema: Any) -> list[str]:
        named = [schema.names[place] for place in time_columns(schema.names, self._options.table.time)]
        if self._options.table.time:
            return named
        typed = [field.name for field in schema if pa.types.is_timestamp(field.type) or pa.types.is_date(field.type)]
        return [name for name in named if name in typed] or typed or named

    def _rows(self, path: Path, batch: Any, columns: _Columns, chosen: dict[str, str], measurement: str) -> Rows:
        times = self._times(path, batch.column(columns.time))
        if columns.below:
            times = times + np.asarray(batch.column(columns.below))
        tags = {key: _texts(batch.column(name)) for key, name in columns.tags.items()}
        if not columns.below:
            tags |= {
                key: pa.array([value] * len(batch))
                for key, value in (_partition(part) for part in path.relative_to(self._path.parent).parts[:-1])
                if key
            }
        fields = {key: batch.column(name).cast(_field_type(batch.column(name).type)) for key, name in chosen.items()}
        valid = np.asarray(batch.column(columns.time).is_valid())
        return Rows(measurement, tags, times, fields).filter(valid)

    def _times(self, path: Path, values: Any) -> Any:
        """Nanoseconds of timestamps in any unit, of days, and of numbers in the unit of -precision."""
        if pa.types.is_integer(values.type) or pa.types.is_floating(values.type):
            if not self._options.precision:
                raise SourceError(f"{path} has times that are numbers: -precision says their unit: s, ms, u or ns.")
            return np.asarray(values.fill_null(0)).astype(np.int64) * PRECISION_NS[self._options.precision]
        if pa.types.is_timestamp(values.type) and values.type.tz is None and self._options.table.zone != "UTC":
            values = pc.assume_timezone(values, self._options.table.zone, ambiguous="earliest", nonexistent="earliest")
        zone = values.type.tz if pa.types.is_timestamp(values.type) else None
        return np.asarray(values.cast(pa.timestamp("ns", zone)).cast(pa.int64()).fill_null(0))


def _partition(part: str) -> tuple[str, str]:
    key, sign, value = part.partition("=")
    return (key, unquote(value)) if sign and value != "__HIVE_DEFAULT_PARTITION__" else ("", "")


def _texts(values: Any) -> Any:
    if pa.types.is_dictionary(values.type):
        return pa.DictionaryArray.from_arrays(values.indices.cast(pa.int32()), values.dictionary.cast(pa.string()))
    return values.cast(pa.string())


def _field_type(arrow_type: Any) -> Any:
    """The type of a field for values of an Arrow type; None for what no field can hold."""
    kind = arrow_type.value_type if pa.types.is_dictionary(arrow_type) else arrow_type
    if pa.types.is_integer(kind):
        return pa.int64()
    if pa.types.is_floating(kind) or pa.types.is_decimal(kind):
        return pa.float64()
    if pa.types.is_boolean(kind):
        return pa.bool_()
    if pa.types.is_string(kind) or pa.types.is_large_string(kind) or pa.types.is_temporal(kind):
        return pa.string()
    return None


def _description(columns: _Columns, measurement: str) -> str:
    tags = ", ".join(columns.tags) or "none"
    fields = ", ".join(dict.fromkeys(key for some in columns.fields for key in some))
    return f"measurement {measurement}; times in {columns.time}; tags {tags}; fields {fields}"

"""Converts the rows of an annotated CSV file according to their declared roles and types."""

from __future__ import annotations

import zoneinfo
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cache, partial
from pathlib import Path

import numpy as np
import pyarrow as pa

from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import InputProblem, SourceError
from dsdb_cli.importing.tables.cells.blocks import default_measurement
from dsdb_cli.importing.tables.csv.annotated.columns import Column, Roles
from dsdb_cli.importing.tables.csv.annotated.datatypes import CONVERTERS, parse_times
from dsdb_cli.importing.tables.csv.annotated.records import Batch, batches
from dsdb_cli.importing.tables.names import EXISTING_TAG, existing_tags, require_tags
from dsdb_cli.importing.tables.rows import Rows
from dsdb_cli.importing.tables.times.zones import fixed_offset_s


class _Rejected(Exception):
    """A row cannot be converted. The arguments are the cause and the cell."""


class AnnotatedCsv:
    """An annotated CSV file. Its annotations determine the types and the tags, so nothing is inferred."""

    def __init__(self, path: Path, options: SourceOptions) -> None:
        self._path = path
        self._options = options
        self._measurement = options.measurement or default_measurement(path)
        self._descriptions: dict[str, None] = {}
        self._fields: set[str] = set()
        self.tags: Sequence[str] = options.tags
        first = next(self._batches(), None)
        self._declared_zone = first.zone if first else ""
        self.zone = options.table.zone or self._declared_zone
        if (
            not options.table.zone
            and fixed_offset_s(self.zone) is None
            and self.zone not in zoneinfo.available_timezones()
        ):
            raise SourceError(f'{path}: "#timezone {self.zone}" is unclear. Specify it, as in -timezone Europe/Berlin.')

    def _batches(self) -> Iterator[Batch]:
        return batches(self._path, self._options.table.encoding or "utf-8", self._options.table.delimiter)

    def notes(self) -> Iterator[str]:
        """Yield a message that names the file format and the role of each column."""
        title = f"{self._path}: InfluxDB 2 annotated CSV; types and tags are taken from the annotations"
        yield "\n  ".join([title, *self._descriptions])

    def settings(self) -> dict[str, tuple[()]]:
        """Return no flags, because the file declares its columns."""
        return {str(self._path): ()}

    def can_be_tag(self, field: str) -> bool:
        """Return True if a field has its own column, so that -tags can select it."""
        return field in self._fields

    def rows(self, *, with_fields: bool) -> Iterator[Rows | InputProblem]:  # noqa: ARG002 - part of the Table protocol
        """Yield the rows of all tables in the annotated CSV file."""
        names: dict[str, None] = {}
        for batch in self._batches():
            if batch.zone != self._declared_zone:
                raise SourceError(
                    f"{self._path}:{batch.rows[0][0]}: #timezone changes above this row. Split the file there."
                )
            roles = Roles(batch.declaration, self._options)
            names |= {one.name: None for one in roles.columns if one.name}
            self._fields.update(roles.fields)
            yield from self._rows(roles, batch)
        if self._fields:
            require_tags(self._path, list(names), self.tags, self._options.table)

    def _columns(self, roles: Roles, measurement: str, key: str) -> tuple[dict[str, Column], dict[str, Column]]:
        """Describe and return the tag and field columns for the rows of a measurement whose ``_field`` is ``key``."""
        existing = existing_tags(measurement, [one for one in roles.fields if one not in roles.tags], self._options)
        self.tags = [*self.tags, *(name for name in existing if name not in self.tags)]
        fields = {
            name: self._continued(measurement, name, one) for name, one in roles.fields.items() if name not in existing
        }
        lines = [f"{roles.time.name}: time", *(f"{name}: tag" for name in roles.tags)]
        lines += [f"{name}: {EXISTING_TAG}" for name in existing]
        lines += [f"{name}: {one.kind or 'field'}" for name, one in fields.items()]
        self._descriptions |= dict.fromkeys([*lines, *(f"{name}: not imported" for name in roles.omitted)])
        value = {key: self._continued(measurement, key, roles.pair[1])} if roles.pair else {}
        return roles.tags | {name: roles.fields[name] for name in existing}, value | fields

    def _continued(self, measurement: str, key: str, column: Column) -> Column:
        """Make durations continue a string field, which is how version 0.3.0 stored them."""
        target = self._options.table.target
        if column.kind == "duration" and target and target.types(measurement, key) == {"string"}:
            return replace(column, kind="string")
        return column

    def _rows(self, roles: Roles, batch: Batch) -> Iterator[Rows | InputProblem]:
        """Convert a batch, and yield its rows grouped by measurement, by ``_field`` and by any undeclared types."""
        prefix, lines = f"{self._path}:", np.array([line for line, _ in batch.rows])
        rows = [roles.complete(row) for _, row in batch.rows]
        times = parse_times([cells[roles.time.position] for cells in rows], roles.time.format, self._options.precision)
        groups: dict[tuple[str, str], list[_Group]] = defaultdict(lambda: [_Group()])
        columns = cache(partial(self._columns, roles))
        for index, ((line, row), cells) in enumerate(zip(batch.rows, rows, strict=True)):
            measurement = (cells[roles.measurement.position] if roles.measurement else "") or self._measurement
            field = cells[roles.pair[0].position] if roles.pair else ""
            try:
                _check(roles, row, cells, has_time=times.is_valid[index])
                values = _values(columns(measurement, field)[1], cells)
            except _Rejected as error:
                yield InputProblem(f"{prefix}{line}", error.args[0], 1, error.args[1])
                continue
            own = groups[measurement, field]
            while not own[-1].add(index, values):
                own.append(_Group())
        for (measurement, field), own in groups.items():
            tagged = columns(measurement, field)[0]
            for group in own:
                at = list(group.rows)
                tags = {key: pa.array([rows[index][one.position] for index in at]) for key, one in tagged.items()}
                fields = {key: pa.array([values.get(key) for values in group.rows.values()]) for key in group.types}
                yield Rows(
                    measurement, tags, times.time_ns[at], fields, times.is_local[at], prefix, lines[at], batch.share
                )


class _Group:
    """Rows in which each field has one type."""

    def __init__(self) -> None:
        self.rows: dict[int, dict[str, object]] = {}
        self.types: dict[str, type] = {}

    def add(self, index: int, values: dict[str, object]) -> bool:
        """Add a row, or return False if one of its values has another type."""
        types = {key: type(value) for key, value in values.items()}
        if types != self.types and any(self.types.get(key, kind) is not kind for key, kind in types.items()):
            return False
        self.rows[index] = values
        self.types |= types
        return True


def _check(roles: Roles, row: Sequence[str], cells: Sequence[str], *, has_time: bool) -> None:
    if len(row) != roles.width and (roles.is_query or any(row[roles.width :])):
        raise _Rejected(f"the row has {len(row)} cells, but the table has {roles.width} columns", "")
    if not has_time:
        raise _Rejected("the row has no valid timestamp", cells[roles.time.position])
    if roles.pair and not cells[roles.pair[0].position]:
        raise _Rejected("the row has no _field", "")


def _values(columns: Mapping[str, Column], cells: Sequence[str]) -> dict[str, object]:
    values = {}
    for key, column in columns.items():
        text, convert = cells[column.position], CONVERTERS.get(column.kind, CONVERTERS["string"])
        try:
            if text and (value := convert(text, column.format)) is not None:
                values[key] = value
        except ValueError as error:
            raise _Rejected(f'the value of field "{key}" {error}', text) from None
    return values

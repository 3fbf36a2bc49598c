"""Adds what is specific to JSON to a table of cells: the tags of groups, stated time zones and invalid lines."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import InputProblem, Skipped, SourceError
from dsdb_cli.importing.tables.cells.numbers import are_too_long
from dsdb_cli.importing.tables.cells.table import CellTable
from dsdb_cli.importing.tables.cells.time_doubts import stated_zone_problem
from dsdb_cli.importing.tables.existing_fields import ExistingFields
from dsdb_cli.importing.tables.json.reader import JsonReader
from dsdb_cli.importing.tables.rows import Rows


class JsonTable(CellTable):
    """The table of a JSON file."""

    def __init__(self, path: Path, options: SourceOptions) -> None:
        if options.table.unpivot and options.table.columns is None:
            raise SourceError(f"{path}: -unpivot applies only to CSV files and workbooks. Omit it for JSON.")
        self._json = JsonReader(path, options)
        groups = sorted(self._json.records.tags - set(options.tags))
        super().__init__(self._json, options, groups)
        self._check_integers(self._existing)
        # The files of a folder are checked for collisions instead.
        for field in self._fields.columns if options.table.columns is None and not self.tags else ():
            self._json.compare(self._existing.reading(*field))

    def _check_integers(self, existing: ExistingFields) -> None:
        """Raise SourceError if a number, as opposed to a string of digits, would make a new field a string field."""
        for field, column in self._fields.columns.items():
            if "long" not in column.examples or column.kind != "string" or column.wanted or existing.kind(*field):
                continue
            if found := self._fields.find_cell(
                field, lambda one: are_too_long(one.cells) & (one.typed is not None and one.typed)
            ):
                raise SourceError(f"{found[0]}: the value {found[1]} {existing.overflow(field[1])}")

    def _check_zones(self) -> None:
        if question := stated_zone_problem(self, self._json.records.zones):
            raise SourceError(question)

    def notes(self) -> Iterator[str]:
        """Yield messages that describe the columns and everything that is not imported."""
        yield from super().notes()
        yield from self._json.notes()

    def rows(self, *, with_fields: bool) -> Iterator[Rows | InputProblem | Skipped]:
        """Reject the lines that are not valid JSON, and then yield the rows."""
        yield from self._json.problems
        yield from super().rows(with_fields=with_fields)

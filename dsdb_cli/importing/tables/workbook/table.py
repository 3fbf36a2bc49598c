"""Adds what is specific to a sheet to a table of cells: floats only, and the two scales of percentages."""

from __future__ import annotations

from collections.abc import Sequence

from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import SourceError
from dsdb_cli.importing.tables.arrays import matches
from dsdb_cli.importing.tables.cells.blocks import CellReader
from dsdb_cli.importing.tables.cells.table import CellTable
from dsdb_cli.importing.tables.cells.units import PLAIN
from dsdb_cli.importing.tables.cells.values import NUMERIC
from dsdb_cli.importing.tables.names import wanted_units

_Field = tuple[str, str]
_TWO_OR_MORE = r"^-?(?:[2-9]|[1-9]\d+)(?:[.,]\d+)?$"


class SheetTable(CellTable):
    """The table of a sheet.

    A number that is displayed as 45% is 0.45, and calamine does not report formats. The text "45%" can therefore belong
    among fractions or among numbers such as 44, in this file or in another, and needs -units.
    """

    _has_integers = False

    def __init__(self, reader: CellReader, options: SourceOptions, own_tags: Sequence[str] = ()) -> None:
        super().__init__(reader, options, own_tags)
        columns = {
            field: column
            for field, column in self._fields.columns.items()
            if column.kind in NUMERIC and not wanted_units(options.table.units, field[1])
        }
        self._check_texts([field for field, column in columns.items() if "%" in column.scale.conversions])
        for field in columns:
            if self._existing.reading(*field).unit == "%" and not self._matching(field, _TWO_OR_MORE):
                self._check_fractions(field)

    def _check_texts(self, fields: Sequence[_Field]) -> None:
        """Raise one SourceError for all columns that have percentages as text."""
        if fields and (found := self._matching(fields[0], "[%％]")):
            flag = self._fields.units_flag(f"{field[1]}={self._likely_unit(field)}" for field in fields)
            raise SourceError(
                f'{found[0]}: "{found[1]}" in column {fields[0][1]} is text, and its scale is ambiguous, because a '
                "number that is formatted as 45% is 0.45. The unit 1 also stores the text 45% as 0.45, and the unit % "
                f"stores it as 45; neither changes numbers. Give the unit, as in {flag}"
            )

    def _check_fractions(self, field: _Field) -> None:
        """Raise SourceError for a nonzero number in a column of small numbers whose field is in percent."""
        if found := self._matching(field, r"^-?[0.]*[1-9]"):
            raise SourceError(
                f"{found[0]}: column {field[1]} has fractions such as {found[1]}, but an earlier table stored 45% as "
                "45. If the cells are formatted as percentages, save the sheet as CSV. Only if this cell means "
                f"{found[1]}%, use {self._fields.units_flag([f'{field[1]}=%'])}"
            )

    def _likely_unit(self, field: _Field) -> str:
        """Return % if the field or the column has numbers that are too large for fractions, and otherwise 1."""
        is_large = max(self._existing.sizes(*field), default=0) >= 2
        return "%" if is_large or self._matching(field, _TWO_OR_MORE) else PLAIN

    def _matching(self, field: _Field, pattern: str) -> tuple[str, str] | None:
        return self._fields.find_cell(field, lambda one: matches(one.cells, pattern))

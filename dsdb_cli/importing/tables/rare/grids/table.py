"""The table of an unpivoted grid, and the messages that suggest -unpivot."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from itertools import islice

from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import InputProblem, Skipped
from dsdb_cli.importing.tables.cells.table import CellTable
from dsdb_cli.importing.tables.names import flag_value
from dsdb_cli.importing.tables.rare.grids.reader import GridReader, heading_name
from dsdb_cli.importing.tables.rare.grids.scan import GridSource
from dsdb_cli.importing.tables.rows import Rows
from dsdb_cli.output.table import counted

_DEFAULT_FIELD = "value"
_STATISTICAL_PLACEHOLDERS = (":", "***", "****", "*****")


class GridTable(CellTable):
    """A table with one row for each cell of a grid. Its numbers are floats, because many series share one field."""

    _has_integers = False

    def __init__(self, source: GridSource, options: SourceOptions) -> None:
        table = options.table
        table = replace(
            table, unpivot=table.unpivot or _DEFAULT_FIELD, missing=table.missing + _STATISTICAL_PLACEHOLDERS
        )
        table = replace(table, zone=table.zone or source.zone)
        self._grids = reader = GridReader(source, replace(options, table=table))
        table = replace(table, time="time", fill_down=(), time_format="" if reader.days else table.time_format)
        super().__init__(reader, replace(options, table=table), [tag for tag in reader.tags if tag not in options.tags])

    def _check(self) -> None:
        if self._grids.days:
            self._times = {("date",): self._grids.days} | self._times
        super()._check()

    def notes(self) -> Iterator[str]:
        """Yield the description of the table, and say what happens to totals."""
        yield from super().notes()
        if names := self._grids.summaries:
            yield f"{self._name}: these columns are stored with the first time of each row: {', '.join(names)}."
        if labels := self._grids.incomplete_labels:
            yield (
                f"{self._name}: warning: some rows have no {' or '.join(labels)}. If they belong to the row above, use "
                f"-fill-down {flag_value(labels)}."
            )
        if skipped := self._grids.skipped:
            yield (
                f"{self._name}: warning: skipping {counted(skipped.total(), 'cell')} in rows or columns that summarize "
                f"other periods, such as {', '.join(islice(skipped, 10))}."
            )

    def rows(self, *, with_fields: bool) -> Iterator[Rows | InputProblem | Skipped]:
        """Yield the cells that have a valid time, and count the totals."""
        if self._grids.skipped:
            yield Skipped("with totals", self._grids.skipped.total())
        for item in super().rows(with_fields=with_fields):
            # -time cannot extend the generated time column.
            yield replace(item, time_columns=(), time_advice=str) if isinstance(item, Rows) else item


def unpivot_advice(source: GridSource) -> str:
    """Return the message that names the flag for a grid."""
    return (
        f"{source.prefix}{source.header.row.number}: {heading_name(source.header.kind)} run across the columns. Use "
        f"-unpivot {_DEFAULT_FIELD} to store each cell at its own time, in a field of that name."
    )

"""Looks for signs that the detected time columns do not give the whole time of each row."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import pyarrow.compute as pc

from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import SourceError
from dsdb_cli.importing.tables.arrays import matches
from dsdb_cli.importing.tables.cells.blocks import Block, CellReader
from dsdb_cli.importing.tables.cells.plan import HeaderPlan
from dsdb_cli.importing.tables.cells.untimed_rows import are_undated, fill_flag
from dsdb_cli.importing.tables.cells.values import PLACEHOLDERS
from dsdb_cli.importing.tables.existing_fields import ExistingFields
from dsdb_cli.importing.tables.names import flag_value
from dsdb_cli.importing.tables.rows import Rows, Table
from dsdb_cli.importing.tables.sparse import dense
from dsdb_cli.importing.tables.times.completion import Completion, is_named_part
from dsdb_cli.importing.tables.times.stated_zone import UTC_CELL, is_zone_name, names_utc, zone_question


class TimeDoubts:
    """Collects the signs in one table.

    Attributes:
        counts_hours: Whether a column of hours reaches 24, so that it may number periods.
        zone_warning: The message about a column of time zones that the target already has.
    """

    def __init__(self, reader: CellReader, options: SourceOptions) -> None:
        self._reader, self._options = reader, options
        self._undated_rows, self._fill_advice = 0, ""
        self.counts_hours = False
        self._zone_cells: dict[str, set[str]] = {}
        self.zone_warning = ""

    def add(self, block: Block, plan: HeaderPlan, cells: Any) -> None:
        """Examine a block whose joined time columns are ``cells``."""
        if len(undated := block.lines[are_undated(block, plan)]):
            self._undated_rows += len(undated)
            self._fill_advice = self._fill_advice or (
                f"{self._reader.prefix}{undated[0]}: many rows have no {plan.time_names[0]}. Use "
                f"{fill_flag(block, plan, self._options.table.fill_down)} if they belong to the row above. With -time "
                f"{flag_value(plan.time_names)}, they are rejected instead."
            )
        if [role for _, role in plan.time.parts] == ["date", "hour"]:
            self.counts_hours |= bool(matches(cells, " 24$").any())
        for key, position in (plan.fields | plan.tags).items():
            if is_zone_name(key) and matches(cells, r"\d[:T ]\d").any():
                zones = pc.unique(dense(block.columns[position]))[:5]
                self._zone_cells.setdefault(key, set()).update(zones.to_pylist())

    def reject_unread_part(self, block: Block, plan: HeaderPlan, existing: ExistingFields) -> None:
        """Raise SourceError for a column such as the week of a year, if other rows could overwrite its rows."""
        if self._options.table.time or plan.is_influx or not any(map(is_named_part, plan.fields)):
            return
        if are_undated(block, plan).mean() > 0.5:
            return  # -fill-down is needed first.
        measurement = self._options.measurement or self._reader.measurement
        times, fields = plan.time.cells(block.columns).to_pylist(), plan.fields_of(measurement)

        def may_be_part(key: str) -> bool:
            cells = dense(block.columns[fields[key]])
            is_one_time, is_quarter = len(set(times)) == 1, bool(matches(cells, "^Q[1-4]$").all())
            if existing.kind(measurement, key):
                return is_one_time and is_quarter and str(cells[0]) not in existing.strings(measurement, key)
            # An annual table can have a column such as the week of each year's peak.
            varies = len(set(zip(times, cells.to_pylist(), strict=True))) > len(set(times))
            return varies or (is_one_time and not is_quarter)

        doubtful = [at for key, at in fields.items() if not is_named_part(key) or may_be_part(key)]
        if advice := Completion(plan.names, block.columns, plan.time, doubtful).named_advice():
            raise SourceError(
                f"{self._reader.prefix}{block.lines[0]}: the time may be incomplete. {advice} Otherwise, use -time "
                f"{flag_value(plan.time_names)}."
            )

    def check_dates(self, rows: int) -> None:
        """Raise SourceError if many of the table's ``rows`` appear to omit their date."""
        if self._undated_rows > max(1, rows // 3) and not self._options.table.time:
            raise SourceError(self._fill_advice)

    def check_zones(self, table: Table, measurements: Sequence[str]) -> None:
        """Raise SourceError if a column states a zone for the times of day. Only warn if the target has the column."""
        for key, cells in self._zone_cells.items():
            zones = {
                "UTC" if UTC_CELL.fullmatch(cell) else cell
                for cell in cells
                if cell and cell.lower() not in PLACEHOLDERS
            }
            question, target = stated_zone_problem(table, zones), self._options.table.target
            if question and not (
                target and any(target.types(one, key) or key in target.tag_keys(one) for one in measurements)
            ):
                raise SourceError(question)
            self.zone_warning = self.zone_warning or question


def stated_zone_problem(table: Table, zones: set[str]) -> str:
    """Return a message if one of the ``zones`` may apply to the timestamps, and otherwise an empty string."""
    for rows in table.rows(with_fields=False) if zones - {"UTC"} and not table.zone else ():
        if isinstance(rows, Rows) and rows.is_local.any() and not names_utc(rows.time_columns):
            return f"{rows.prefix}{rows.numbers[rows.is_local.argmax()]}: {zone_question(sorted(zones))}"
    return ""

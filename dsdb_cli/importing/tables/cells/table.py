"""Reads cells as a table in two passes: the first infers the column types, and the second converts the cells."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

import numpy as np

from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import EmptyTable, InputProblem, NoTimeSeries, Skipped, SourceError
from dsdb_cli.importing.tables.arrays import matches
from dsdb_cli.importing.tables.cells.blocks import Block, CellReader
from dsdb_cli.importing.tables.cells.description import Description
from dsdb_cli.importing.tables.cells.fields import FieldCells, Fields
from dsdb_cli.importing.tables.cells.fill_down import filled_down
from dsdb_cli.importing.tables.cells.plan import HeaderPlan
from dsdb_cli.importing.tables.cells.time_doubts import TimeDoubts
from dsdb_cli.importing.tables.cells.untimed_rows import untimed_rows
from dsdb_cli.importing.tables.existing_fields import ExistingFields
from dsdb_cli.importing.tables.flags import Setting
from dsdb_cli.importing.tables.names import EXISTING_TAG, require_tags
from dsdb_cli.importing.tables.rare_layouts import rare_layouts
from dsdb_cli.importing.tables.rows import Rows, rejected_rows
from dsdb_cli.importing.tables.sparse import holding
from dsdb_cli.importing.tables.times.completion import Completion
from dsdb_cli.importing.tables.times.stated_zone import zone_in_names, zone_warning
from dsdb_cli.importing.tables.times.strings import TimeStrings
from dsdb_cli.output.table import counted

_TIME_START = r"^[^0-9:=]{0,24}[0-9]"


class CellTable:
    """A table of string cells. The constructor reads all cells, and raises SourceError if they are ambiguous.

    ``own_tags`` are the columns that the format makes tags.
    """

    _has_integers = True

    def __init__(self, reader: CellReader, options: SourceOptions, own_tags: Sequence[str] = ()) -> None:
        self._own_tags = own_tags
        self._name = reader.name
        self._options = options
        self._reader = rare_layouts().separated(reader, options)
        self._blocks = self._reader.blocks
        if options.table.fill_down:
            self._blocks = partial(filled_down, self._reader, options.table)
        self._plans: dict[tuple[str, ...], HeaderPlan] = {}
        self._times: dict[tuple[str, ...], TimeStrings] = {}
        self._doubts = TimeDoubts(reader, options)
        self._mismatch = "more or fewer cells than" if self._reader.layout.delimiter == " " else "more cells than"
        self._existing = ExistingFields(self, options)
        self._fields = Fields(reader.name, options.table, self._existing, self._reread)
        self._rows = self._short_rows = self._unmatched_rows = self._first_unmatched_line = 0
        for block in self._blocks():
            self._examine(block)
        self._check()
        is_american = any(times.is_month_first for times in self._times.values())
        indexes = {plan.index for plan in self._plans.values()}
        self._existing_tags = dict.fromkeys(
            key for plan in self._plans.values() for keys in plan.existing_tags.values() for key in keys
        )
        self.tags: Sequence[str] = [*options.tags, *own_tags, *self._existing_tags]
        self.zone = options.table.zone or zone_in_names(name for names in self._times for name in names)
        # The times are needed to find the types of existing fields.
        self._description = Description(self._reader.layout, self._plans, self._times, self.zone, {})
        fields = self._fields.decide(
            self._reader.layout.delimiter, indexes, is_american=is_american, has_integers=self._has_integers
        )
        self._description = replace(self._description, fields=fields)
        self._check_zones()

    def _check_zones(self) -> None:
        self._doubts.check_zones(self, self._fields.measurements())

    def _examine(self, block: Block) -> None:
        self._rows += len(block.lines)
        self._short_rows += block.short_rows
        self._unmatched_rows += len(block.unmatched_lines)
        self._first_unmatched_line = self._first_unmatched_line or int(block.unmatched_lines[:1].sum())
        if not len(block.lines):
            return
        if block.names not in self._plans:
            self._plans[block.names] = HeaderPlan(self._reader, block, self._options, self._own_tags)
            self._doubts.reject_unread_part(block, self._plans[block.names], self._existing)
        plan = self._plans[block.names]
        cells = plan.time.cells(block.columns)
        self._time_strings(plan).add(cells)
        self._doubts.add(block, plan, cells)
        for column in self._field_cells(block, cells):
            self._fields.add(column)

    def _reread(self) -> Iterator[FieldCells]:
        for block in self._blocks():
            if len(block.lines):
                yield from self._field_cells(block, self._plans[block.names].time.cells(block.columns))

    def _field_cells(self, block: Block, time_cells: Any) -> Iterator[FieldCells]:
        plan = self._plans[block.names]
        # Rows without a time, such as totals at the end, are rejected and must not affect the types.
        timed = block.take(np.flatnonzero(matches(time_cells, _TIME_START)))
        for measurement, rows in plan.measurements(timed.columns):
            own = timed.take(rows)
            for key, position in plan.fields_of(measurement).items():
                cells, typed, lines = own.stored(position)
                yield FieldCells((measurement, key), cells, typed, self._reader.prefix, lines)

    def _time_strings(self, plan: HeaderPlan) -> TimeStrings:
        names = plan.time_names
        if names not in self._times:
            self._times[names] = TimeStrings(self._options.table, self._options.precision, is_influx=plan.is_influx)
        return self._times[names]

    def _check(self) -> None:
        """Raise SourceError if the layout or the timestamps are ambiguous, or if a flag refers to an unknown column."""
        if self._unmatched_rows > self._rows:
            raise SourceError(
                f"{self._reader.prefix}{self._first_unmatched_line}: most rows have {self._mismatch} the header. "
                "A number with a "
                "decimal comma needs quotes or a different delimiter. If the header or the delimiter was misdetected, "
                "use -header or -delimiter. To replace the header, list all columns, as in -header 'time,a,b'."
            )
        if not self._rows:
            error = NoTimeSeries if self._reader.layout.skipped_lines > 1 else EmptyTable
            raise error(f"{self._name} has a header, but no row has a timestamp.")
        self._doubts.check_dates(self._rows)
        names = list(dict.fromkeys(name for plan in self._plans.values() for name in plan.names))
        require_tags(self._name, names, self._options.tags, self._options.table)
        for columns, times in self._times.items():
            readings = (self._existing.reading(name, "time") for name in self._fields.measurements())
            if (
                problem := times.problem()
                or self._changed_time(columns[0])
                or max(map(times.compare, readings), default="")
            ):
                line = self._reader.layout.skipped_lines + 1
                raise SourceError(f"{self._reader.prefix}{line}: the time column {' + '.join(columns)} {problem}.")

    def _changed_time(self, name: str) -> str:
        """Return a problem if the detected time column is a field of the target, and otherwise an empty string."""
        target = None if self._options.table.time else self._options.table.target
        if target and any(target.types(measurement, name) for measurement in self._fields.measurements()):
            return "is a field of the stored points, which took their time from another column. Select one with -time"
        return ""

    def can_be_tag(self, field: str) -> bool:
        """Return True if a field corresponds to a column of the file, so that -tags can select it."""
        return any(field in plan.fields and field in plan.names for plan in self._plans.values())

    def settings(self) -> Mapping[str, Iterable[Setting]]:
        """See ``Table``."""
        return {self._name: self._description.settings()}

    def notes(self) -> Iterator[str]:
        """Yield messages that describe the detected layout, time format and column types."""
        lines = [f"{self._name}: {self._layout_description()}"]
        for columns, times in self._times.items():
            zone = f", in {self.zone or 'UTC'}" if times.has_local_times else ""
            lines.append(f"  {' + '.join(columns)}: time, {times.description()}{zone}")
        plans = self._plans.values()
        lines += [f"  {key}: tag" for key in dict.fromkeys(key for plan in plans for key in plan.tags)]
        lines += [f"  {key}: {EXISTING_TAG}" for key in self._existing_tags]
        lines += self._fields.describe({key: name for plan in plans for key, name in plan.renamed.items()})
        yield "\n".join(lines)
        yield from (f"{self._name}: warning: {times.warning}" for times in self._times.values() if times.warning)
        if self._doubts.counts_hours:
            yield f"{self._name}: hour 1 is read as 01:00. If it is the hour that starts at midnight, use -period 1h."
        if self._short_rows:
            rows = counted(self._short_rows, "row")
            yield (
                f"{self._name}: found {rows} with fewer cells than the header; the missing cells are treated as empty."
            )
        if self._doubts.zone_warning:
            yield f"warning: {self._doubts.zone_warning}"
        elif not self.zone and any(times.has_local_times for times in self._times.values()):
            names = [name for columns in self._times for name in columns]
            if warning := zone_warning(names, self._reader.preamble):
                yield f"{self._name}: warning: {warning}"

    def _layout_description(self) -> str:
        parts = self._reader.description()
        if len(self._plans) > 1:
            parts.append(f"{len(self._plans)} different headers")
        measurements = self._fields.measurements()
        parts.append(
            f"measurement {measurements[0]}" if len(measurements) == 1 else f"{len(measurements)} measurements"
        )
        return ", ".join(parts)

    def rows(self, *, with_fields: bool) -> Iterator[Rows | InputProblem | Skipped]:
        """Yield the rows that have a valid time, and reject the other rows."""
        prefix, description = self._reader.prefix, self._description
        for block in self._blocks():
            yield from rejected_rows(prefix, block.unmatched_lines, f"the row has {self._mismatch} the header")
            if not len(block.lines):
                continue
            plan = description.plans[block.names]
            cells = plan.time.cells(block.columns)
            time_ns, is_valid, is_local = description.times[plan.time_names].convert(cells)
            if not is_valid.all():
                yield from untimed_rows(prefix, block, plan, cells, ~is_valid, self._options.table.fill_down)
                block, time_ns, is_local = block.take(np.flatnonzero(is_valid)), time_ns[is_valid], is_local[is_valid]
            for measurement, rows in plan.measurements(block.columns):
                own, at = block.take(rows), slice(None) if rows is None else rows
                fields: dict[str, Any] = {}
                for key, position in plan.fields_of(measurement).items() if with_fields else ():
                    if field := description.fields.get((measurement, key)):
                        converted = field.convert(key, *own.stored(position)[:2])
                        fields |= {name: holding(own.columns[position], values) for name, values in converted.items()}
                tags = plan.tag_values(measurement, own.columns)
                yield Rows(
                    measurement,
                    tags,
                    time_ns[at],
                    fields,
                    is_local[at],
                    prefix,
                    own.lines,
                    block.share,
                    plan.time_names,
                    plan.has_zoned_dates,
                    partial(_time_advice, plan, measurement, own.columns),
                )


def _time_advice(plan: HeaderPlan, measurement: str, columns: Sequence[Any]) -> str:
    return Completion(plan.names, columns, plan.time, list(plan.fields_of(measurement).values())).advice()

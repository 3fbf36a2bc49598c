"""Shard scans for a query plan, which yield filtered rows with their groups and field and tag columns."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from operator import attrgetter
from typing import Any

import msgspec
import numpy as np
import pyarrow as pa

from dsdbd.model.columns import Bools, Column, Int32s, Int64s
from dsdbd.model.field_type import FieldType, hidden_key
from dsdbd.model.metric_storage import is_marker
from dsdbd.model.scan import Edge, MultiScanRequest, ScanChunk, ScanRequest, SeriesSet, runs_of
from dsdbd.query.functions.expressions import evaluate, to_mask
from dsdbd.query.logical_plan import (
    Expr,
    FieldLeaf,
    MeasurementPlan,
    Ref,
    SelectPlan,
    Slot,
    TagLeaf,
    predicate_from_wire,
)
from dsdbd.query.shard_reader import ShardReader
from dsdbd.query.tables.column_ops import can_cast, cast_column, dictionary_column
from dsdbd.query.tables.groups import GroupSet, group_series, tag_values
from dsdbd.query.tables.sorting import run_lengths

_REF = attrgetter("ref")


class ScannedRows(msgspec.Struct, frozen=True):
    """The rows of one measurement and shard that pass the filter, in runs of one series sorted by time.

    Attributes:
        row_numbers: The indices of the rows in ``points`` (int64), or None if all rows passed.
        run_series: For each run, the index of its series in ``points.series`` (int32).
        run_group: For each run, the index of its group in ``groups`` (int32).
        run_starts: For each run, the index of its first row (int64).
        derived: True if the rows come from a subquery, whose tags may be stored as columns.
    """

    points: ScanChunk
    groups: GroupSet
    row_numbers: Int64s | None
    run_series: Int32s
    run_group: Int32s
    run_starts: Int64s
    time_ns: Int64s
    derived: bool = False

    def __len__(self) -> int:
        return len(self.time_ns)

    @staticmethod
    def read(
        plan: SelectPlan,
        measurement: MeasurementPlan,
        reader: ShardReader,
        lower: int,
        upper: int,
        *,
        every_row: bool = False,
    ) -> Iterator[ScannedRows]:
        """Scan an inclusive time range and yield chunks of the rows that pass the filter.

        If ``every_row`` is set, rows without a value in any of the plan's columns are included, unless they have only
        marker fields that the plan does not name.
        """
        derived, field_names, every_type = measurement.derived, {*measurement.filter_fields}, False
        for ref in [*plan.refs, *map(_REF, plan.calls)]:
            if ref.type != "unknown" and (derived or ref.type != "tag"):
                field_names.add(ref.name)
            every_type = every_type or ref.is_exact
        if every_row and (visible := _visible_fields(reader, measurement.name, field_names)) is not None:
            if not visible:
                return
            # The scan omits the rows that have none of these fields, and does so before it applies a row limit.
            field_names, every_row = visible, False
        request = ScanRequest(
            measurement=measurement.name,
            predicate=predicate_from_wire(measurement.predicate),
            min_ns=lower,
            max_ns=upper,
            fields=sorted(field_names),
            edge=None if plan.calls and plan.interval_ns else row_limit(plan, measurement, reader, field_names),
            every_row=every_row,
            every_type=every_type,
        )
        series: SeriesSet | None = None
        for points in reader.scan(request):
            if points.series is not series:
                series = points.series
                groups, group_of_series = group_series(series, plan.dimensions)
            runs = points.run_series
            group = (
                np.zeros(len(runs), group_of_series.dtype)
                if len(groups.name_codes) == 1
                else group_of_series.take(runs)
            )
            rows = ScannedRows(
                points, groups, None, points.run_series, group, points.run_starts, points.time_ns, derived
            )
            if len((rows := rows.filtered(measurement)).time_ns):
                yield rows

    @staticmethod
    def read_combined(
        plan: SelectPlan,
        measurements: Sequence[MeasurementPlan],
        reader: ShardReader,
        lower: int,
        upper: int,
    ) -> tuple[list[ScannedRows], Mapping[str, ShardReader]]:
        """Scan many small measurements together, and return their rows and readers for the remaining measurements.

        The measurements must have the same tag predicate and no row filter. The plan must read each field as a single
        type.
        """
        refs = [ref for ref in (*plan.refs, *(call.ref for call in plan.calls)) if ref.type not in ("tag", "unknown")]
        types = {ref.name: ref.field_type for ref in refs}
        request = MultiScanRequest(
            measurements=[one.name for one in measurements],
            types=types,
            predicate=predicate_from_wire(measurements[0].predicate),
            min_ns=lower,
            max_ns=upper,
            edge=_edge(plan, len(types)),
            any_type={call.ref.name for call in plan.calls if call.any_type} & types.keys(),
        )
        pieces, left = reader.scan_many(request)
        found = []
        for piece in pieces:
            groups, group = group_series(piece.series, plan.dimensions)
            runs = piece.run_series
            found.append(ScannedRows(piece, groups, None, runs, group[runs], piece.run_starts, piece.time_ns))
        return found, left

    def filtered(self, measurement: MeasurementPlan) -> ScannedRows:
        """Return the rows that pass a measurement's row filter."""
        return self if measurement.filter is None else self.where(self.matches(measurement.filter))

    def matches(self, condition: Expr) -> Bools:
        """Return a mask of the rows that satisfy a condition. The rows must not be filtered."""
        # Cache lookups, because a statement may reference the same tag thousands of times.
        return to_mask(evaluate(condition, cache(_FilterColumns(self).lookup)), len(self))

    def where(self, mask: Bools) -> ScannedRows:
        """Return the rows for which ``mask`` is True. Must not be called on rows that are already filtered."""
        row_numbers = np.flatnonzero(mask)
        if len(row_numbers) == len(mask):
            return self
        runs, starts = runs_of(mask, self.run_starts)
        series, group, times = self.run_series[runs], self.run_group[runs], self.time_ns[row_numbers]
        return ScannedRows(self.points, self.groups, row_numbers, series, group, starts, times, self.derived)

    def repeat_per_row(self, per_run: Any) -> Any:
        """Expand an array with one value per run (the consecutive rows of one series) to one value per row."""
        size = len(self.time_ns)
        return per_run.repeat(size if len(per_run) == 1 else run_lengths(self.run_starts, size))

    def columns(self, plan: SelectPlan) -> list[Column]:
        """Return the column for each of a plan's references. Rows without estimates have no separate readings."""
        refs = plan.refs.copy()
        for at in plan.real_refs:
            refs[at] = refs[at].real if refs[at].real.name in self.points.fields else refs[at]
        return list(map(self.column, refs))

    def column(self, ref: Ref, *, cast: bool = True) -> Column:
        """Return the column of a field or tag. If ``cast`` is False, the values keep their stored type."""
        if ref.type == "unknown":
            return Column.missing(FieldType.FLOAT, len(self))
        if ref.type == "tag" and not (self.derived and ref.name in self.points.fields):
            texts, codes = tag_values(self.points.series, ref.name, self.run_series)
            return dictionary_column(texts, self.repeat_per_row(codes))
        column = self.points.fields.get(ref.name)
        if column is not None and ref.is_exact and column.type is not ref.field_type:
            column = self.points.fields.get(hidden_key(ref.name, ref.field_type))
        if column is None:
            return Column.missing(ref.field_type, len(self))
        column = column if self.row_numbers is None else column.take(self.row_numbers)
        return cast_column(column, ref.field_type) if cast and column.type._value_ != ref.type else column


def _visible_fields(reader: ShardReader, measurement: str, named: set[str]) -> set[str] | None:
    """Return the ordinary fields of a measurement and the ``named`` fields, or None if that excludes no marker."""
    stored = reader.summary(measurement).fields
    hidden = set(filter(is_marker, stored)) - named
    return (stored.keys() - hidden) | named if hidden else None


def row_limit(
    plan: SelectPlan, measurement: MeasurementPlan, reader: ShardReader, field_names: set[str]
) -> Edge | None:
    """Return the per-series row limit that can be pushed down to the scan, or None if all rows are needed.

    The limit is LIMIT plus OFFSET for a raw query, and 1 for a single ``first`` or ``last`` without GROUP BY time. It
    only applies if every scanned row contributes to the result, so there must be no row filter and no column that is
    read as an incompatible type.
    """
    edge = None if measurement.filter is not None else _edge(plan, len(field_names))
    if edge is None:
        return None
    stored = reader.summary(measurement.name).fields
    refs = [*plan.refs, *(call.ref for call in plan.calls)]
    readable = all(
        ref.is_tag or ref.type == "unknown" or can_cast(stored.get(ref.name, ref.field_type), ref.field_type)
        for ref in refs
    )
    return edge if readable and not any(ref.is_exact for ref in refs) else None


def _edge(plan: SelectPlan, fields: int) -> Edge | None:
    """Return the plan's per-series row limit, assuming that no rows are filtered out, or None if there is no limit."""
    if not plan.calls:
        return Edge(plan.limit + plan.offset, newest=not plan.ascending) if plan.limit else None
    call, *others = plan.calls
    if others or call.function not in ("first", "last") or call.transforms or plan.interval_ns or fields > 1:
        return None
    return Edge(1, newest=call.function == "last")


class _FilterColumns(msgspec.Struct, frozen=True):
    """Resolves the field and tag references of a row filter to columns."""

    rows: ScannedRows

    def lookup(self, leaf: Slot | FieldLeaf | TagLeaf) -> Column | None:
        match leaf:
            case FieldLeaf(name):
                return self.rows.points.fields.get(name)
            case TagLeaf(name):
                texts, codes = tag_values(self.rows.points.series, name, self.rows.run_series)
                texts = pa.concat_arrays([texts, pa.array([""], pa.string())])
                codes = np.where(codes < 0, np.int32(len(texts) - 1), codes)
                return dictionary_column(texts, self.rows.repeat_per_row(codes))
        return None

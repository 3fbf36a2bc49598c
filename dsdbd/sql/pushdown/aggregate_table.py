"""Exposes the partial aggregates that shard owners compute as a DuckDB table."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple, TypeAlias

import msgspec
import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.query import PartialResult
from dsdbd.query.execution.aggregate_state import AggregateStates
from dsdbd.query.logical_plan import CallPlan, SelectPlan
from dsdbd.query.time_zones import is_aligned
from dsdbd.sql.pushdown.aggregate_pushdown import BUCKET, ROWS, STATES, PartialAggregates, state_column
from dsdbd.sql.pushdown.exact_states import are_exact
from dsdbd.sql.tables.dataset import TIMESTAMP, Measurement, ScannedDataset, scan_plan
from dsdbd.sql.tables.filter_pushdown import MICROSECOND_NS, ScanFilter, TableColumn, scan_filter
from dsdbd.sql.tables.table import Column, MeasurementTable, ReadRows

ReadAggregates: TypeAlias = Callable[[SelectPlan, int, Sequence[str]], PartialResult | None]
_TIME = Column(BUCKET, TableColumn("time"), TIMESTAMP, None)


class _PartColumn(NamedTuple):
    """A column of the table that holds the partial aggregates computed by the shard owners.

    ``source`` is the measurement column that it derives from. ``state`` names the partial result that it holds, such as
    ``sum``, and is empty for the source column itself.
    """

    name: str
    source: Column
    state: str = ""
    position: int | None = None


def _columns(parts: PartialAggregates) -> dict[str, _PartColumn]:
    """Return the columns of a partial aggregate table, keyed by their generated Arrow names (``c0``, ``c1``, …)."""
    columns = [_PartColumn(column.name, column) for column in parts.columns]
    columns += [_PartColumn(BUCKET, _TIME, "bucket"), _PartColumn(ROWS, _TIME, "n")]
    for position, call in enumerate(parts.calls):
        columns += [
            _PartColumn(state_column(position, one), call.column, one, position) for one in STATES[call.function]
        ]
    return {f"c{number}": column for number, column in enumerate(columns)}


def view_columns(parts: PartialAggregates) -> dict[str, str]:
    """Map the generated Arrow column names of a partial aggregate table to the names that the rewritten SQL uses."""
    return {key: column.name for key, column in _columns(parts).items()}


class AggregateTable(ScannedDataset):
    """A table with one row of partial aggregates per time bucket and combination of the tags that DuckDB reads.

    If the shard owners cannot return exact partial results, the table has one row per point instead. The rewritten
    statement returns the same result in both cases, so it never has to be restarted.
    """

    def __init__(
        self,
        read_aggregates: ReadAggregates,
        read_rows: ReadRows,
        on_failure: Callable[[Exception], None],
        measurement: Measurement,
        parts: PartialAggregates,
    ) -> None:
        self._read = read_aggregates
        self._measurement = measurement
        self._parts = parts
        self._columns = _columns(parts)
        sources = [column.source for column in self._columns.values()]
        self._points = MeasurementTable(read_rows, on_failure, measurement, sources)
        types = [(key, pa.int64() if one.state == "n" else one.source.type) for key, one in self._columns.items()]
        super().__init__(pa.schema(types), on_failure)

    def batches(self, names: list[str], expression: Any) -> Iterator[Any]:
        """Yield the requested columns of the partial aggregates, computed over the points that match a filter."""
        found = scan_filter(expression, {key: column.source.role for key, column in self._columns.items()})
        if found.min_ns > found.max_ns:
            return
        columns = [self._columns[name] for name in names]
        keys = [column.source for column in columns if not column.state]
        result = None
        are_zones_known = all(is_aligned(zone, 0, 0, 1) for zone in self._parts.zones)
        if found.is_exact and are_zones_known and all(key.role.role == "tag" for key in keys):
            plan = self._plan(found, keys, counts_rows=any(column.name == ROWS for column in columns))
            result = self._read(plan, self._parts.local_interval_ns, sorted(self._parts.zones))
        if result is None or not (result.states is None or are_exact(result.states, self._parts.zones)):
            for batch in self._points.batches(names, expression):
                arrays = [_of_points(column, batch[name]) for column, name in zip(columns, names, strict=True)]
                yield pa.RecordBatch.from_arrays(arrays, names)
        elif result.states is not None:
            yield pa.RecordBatch.from_arrays([_of_states(column, keys, result.states) for column in columns], names)

    def _plan(self, found: ScanFilter, tags: Sequence[Column], *, counts_rows: bool) -> SelectPlan:
        return msgspec.structs.replace(
            scan_plan(self._measurement, found),
            calls=[CallPlan(call.function, call.column.ref) for call in self._parts.calls if call.column.ref],
            dimensions=[tag.role.key for tag in tags],
            interval_ns=self._parts.interval_ns,
            counts_rows=counts_rows,
        )


def _of_points(column: _PartColumn, values: Any) -> Any:
    return pc.is_valid(values).cast(pa.int64()) if column.state == "n" else values


def _of_states(column: _PartColumn, tags: Sequence[Column], states: AggregateStates) -> Any:
    if not column.state:
        index = tags.index(column.source)
        texts, codes = states.groups.texts[index], states.groups.codes[index][states.group]
        absent = np.asarray(pc.equal(texts, ""))
        return pa.DictionaryArray.from_arrays(pa.array(codes, mask=absent[codes] if absent.any() else None), texts)
    if column.state == "bucket":
        return pa.array(states.bucket // MICROSECOND_NS).view(TIMESTAMP)
    counts = states.columns["n"].values if column.position is None else states.counts(column.position)
    if column.state == "n":
        return pa.array(counts)
    empty = counts == 0
    return pa.array(states.columns[f"{column.position}:{column.state}"].values, mask=empty if empty.any() else None)

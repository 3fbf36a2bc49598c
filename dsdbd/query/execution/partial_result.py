"""Partial results of a plan: collected from scans, merged across shards and nodes, and encoded for other nodes."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

import msgspec

from dsdbd.errors import CorruptData, RequestError
from dsdbd.limits import MAX_QUERY_ROWS
from dsdbd.query.execution import compact_format
from dsdbd.query.execution.aggregate_state import AggregateStates, concat_states, fold_states, state_names
from dsdbd.query.execution.raw_points import limit_rows
from dsdbd.query.execution.wire_format import decode_parts, encode_parts
from dsdbd.query.functions import aggregates
from dsdbd.query.logical_plan import SelectPlan
from dsdbd.query.schema import MeasurementSchema
from dsdbd.query.tables.table import Table, concat_tables, sort_table
from dsdbd.system.memory import query_memory
from dsdbd.system.process.query_job import checkpoint

_FOLD_ROWS = 1 << 20
"""The number of newly collected aggregate state rows that triggers a merge."""
_MAX_UNCOUNTED_GROUPS = 64


class TooManyRows(Exception):
    """Raised when a result page exceeds its row limit, so that the pager retries with smaller pages.

    This exception is never shown to users.
    """


class PartialResult(msgspec.Struct, frozen=True):
    """The partial result of running a plan on a subset of the shards.

    ``states`` holds the aggregate states, sorted by group and bucket. ``tables`` holds one table of points per call, or
    a single table for a raw query, sorted by group, bucket, time and series. Empty parts are None.
    """

    states: AggregateStates | None
    tables: tuple[Table | None, ...]

    def size_bytes(self) -> int:
        """Return the memory used by the rows, in bytes."""
        return sum([part.size_bytes() for part in (self.states, *self.tables) if part is not None])


class SchemaAndPartial(msgspec.Struct, frozen=True):
    """The measurement schemas and the partial result of a set of shards. ``partial`` is None if it is too large."""

    schema: dict[str, MeasurementSchema]
    partial: PartialResult | None


class PartialCollector(msgspec.Struct):
    """Accumulates the aggregate states and points from scans or other nodes, and merges them into one partial result.

    ``most_rows`` is the row limit, or 0 for no limit.
    """

    plan: SelectPlan
    most_rows: int = 0
    states: list[AggregateStates] = msgspec.field(default_factory=list)
    tables: dict[int, list[Table]] = msgspec.field(default_factory=dict)
    state_rows: int = 0
    folded_rows: int = 0
    rows: int = 0
    state_bytes: int = 0
    table_bytes: int = 0
    key_bytes: int = 0

    def add(self, states: AggregateStates | None, tables: Sequence[Table | None]) -> None:
        """Add aggregate states and tables of points to the partial result.

        Raises TooManyRows if the result is too large for one page, or RequestError or Overloaded at a memory limit.
        """
        if states is not None and (count := len(states.group)):
            self.state_rows += count
            self.state_bytes += states.size_bytes()
            if self.states:
                self._add_more_states(states)
            else:
                self.states, self.key_bytes = [states], _key_bytes(states)
        for position, table in enumerate(tables):
            if table:
                self.tables.setdefault(position, []).append(table)
                self.rows += len(table)
                self.table_bytes += table.size_bytes()
        rows, size_bytes = self.rows + self.state_rows, self.table_bytes + self.state_bytes
        if self.most_rows and (rows > self.most_rows or size_bytes > query_memory.slice_bytes()):
            raise TooManyRows(f"a slice of the result is too large: {rows} rows, {size_bytes} bytes")
        _check_rows(rows)
        query_memory.reserve(size_bytes + self.key_bytes)

    def _add_more_states(self, states: AggregateStates) -> None:
        if self.states[-1].groups is not states.groups:
            self.key_bytes += _key_bytes(states)
        self.states.append(states)
        new_rows = self.state_rows - self.folded_rows
        is_large = new_rows > _FOLD_ROWS or self.state_bytes + self.key_bytes > query_memory.slice_bytes()
        if is_large and new_rows > self.folded_rows:
            query_memory.reserve(self.state_bytes + self.table_bytes + self.key_bytes)
            self.states = [self._fold_states()]
            self.state_rows = self.folded_rows = len(self.states[0])
            self.state_bytes, self.key_bytes = self.states[0].size_bytes(), _key_bytes(self.states[0])

    def _fold_states(self) -> AggregateStates:
        joined = concat_states(self.states)
        if len(joined.groups) == sum([len(one.groups) for one in self.states]):
            # No group is in two parts, as is usual for partitioned shards.
            return joined.take(joined.group.argsort(kind="stable"))
        return fold_states(self.plan.calls, joined, self.plan.grid_ns)

    def result(self) -> PartialResult:
        """Merge the collected aggregate states and points, and return the partial result."""
        states = None
        if self.states:
            states = self.states[0] if len(self.states) == 1 else self._fold_states()
        merged: list[Table | None] = [None] * (len(self.plan.calls) or 1)
        for position, tables in self.tables.items():
            merged[position] = self._merge_tables(position, tables)
        return PartialResult(states, tuple(merged))

    def _merge_tables(self, position: int, tables: list[Table]) -> Table:
        table = concat_tables(tables)
        checkpoint()
        if self.plan.calls:
            if len(table.time) == 1:
                return table
            return aggregates.merge(self.plan, self.plan.calls[position], table)
        return limit_rows(self.plan, sort_table(table))


def merge(plan: SelectPlan, partials: Iterable[PartialResult]) -> PartialResult:
    """Merge partial results of any shards and nodes, in any order."""
    parts = [one for one in partials if one.states is not None or any(one.tables)]
    if len(parts) == 1:
        return parts[0]
    collected = PartialCollector(plan)
    for partial in parts:
        collected.add(partial.states, partial.tables)
    return collected.result()


def encode_partial(partial: PartialResult, *, compact: bool = False) -> bytes:
    """Encode a partial result. ``compact`` allows a cheaper format, which versions before 0.3.0 cannot decode."""
    if compact and (encoded := compact_format.encode_parts(partial.states, partial.tables)) is not None:
        return encoded
    return encode_parts(partial.states, partial.tables)


def decode_partial(plan: SelectPlan, data: bytes) -> PartialResult:
    """Decode a partial result. Raises CorruptData if the data is invalid or does not match the plan."""
    states, tables = compact_format.decode_parts(data) if data.startswith(compact_format.MAGIC) else decode_parts(data)
    if len(tables) != max(len(plan.calls), 1):
        raise CorruptData("a partial query result does not match the requested plan")
    if states is not None and not state_names(plan.calls) <= set(states.columns):
        raise CorruptData("a partial query result is missing aggregate states that its plan requires")
    return PartialResult(states, tuple(tables))


def _key_bytes(states: AggregateStates) -> int:
    """Return the size to reserve for group keys, which are copied half as often as rows."""
    return states.groups.size_bytes() // 2 if len(states.groups.name_codes) > _MAX_UNCOUNTED_GROUPS else 0


def _check_rows(rows: int) -> None:
    if rows > MAX_QUERY_ROWS:
        raise RequestError(
            f"the query needs {rows} rows in memory, but the limit is {MAX_QUERY_ROWS}; use a shorter time range, "
            "fewer series, LIMIT, or an aggregate with GROUP BY time"
        )

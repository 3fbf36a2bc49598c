"""AggregateTable: the parts of aggregates that owners of shards have computed, as a table for DuckDB."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Any, TypeAlias

import msgspec
import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.model.columns import ARROW_TYPES
from dsdbd.query import PartialResult
from dsdbd.query.execution.aggregate_state import AggregateStates
from dsdbd.query.logical_plan import CallPlan, Ref, SelectPlan
from dsdbd.sql.statements.near_aggregates import BUCKET, NearAggregates, NearCall
from dsdbd.sql.tables.dataset import TIMESTAMP, Measurement, ScannedDataset, scan_plan
from dsdbd.sql.tables.pushed_filter import MICROSECOND_NS, scan_filter
from dsdbd.sql.tables.table import Column

ReadAggregates: TypeAlias = Callable[[Measurement, SelectPlan], PartialResult]
_STATES = {"mean": ("sum", "n"), "count": ("n",), "max": ("high",), "min": ("low",)}


class ScanNeeded(Exception):
    """The owners cannot compute the aggregates of this statement. Never shown to a user."""


class AggregateTable(ScannedDataset):
    """A row for each group and time bucket. The measurement's own columns can only be used in conditions."""

    def __init__(
        self,
        read: ReadAggregates,
        on_failure: Callable[[Exception], None],
        measurement: Measurement,
        columns: Sequence[Column],
        wanted: NearAggregates,
    ) -> None:
        self._read = read
        self._measurement = measurement
        self._wanted = wanted
        self._roles = {f"c{number}": column.role for number, column in enumerate(columns)}
        known = [(f"c{number}", column.name, column.type) for number, column in enumerate(columns)]
        parts = [(BUCKET, TIMESTAMP)] if wanted.interval_ns else []
        for number, call in enumerate(wanted.calls):
            parts += [(f"{number}:{state}", _type_of(call, state)) for state in _STATES[call.function]]
        known += [(f"p{number}", name, kind) for number, (name, kind) in enumerate(parts)]
        self.names = {own: name for own, name, _ in known}
        """The names for statements by those of the schema."""
        super().__init__(pa.schema([(own, kind) for own, _, kind in known]), on_failure)

    def batches(self, names: list[str], expression: Any) -> Iterator[Any]:
        """As ScannedDataset says. Raises ScanNeeded where DuckDB would test rows by columns that the parts lack."""
        found, wanted = scan_filter(expression, self._roles), self._wanted
        lacking = [name for name in names if name in self._roles and self.names[name] not in wanted.tags]
        if lacking or not found.is_exact:
            raise ScanNeeded
        if found.min_ns > found.max_ns:
            return
        plan = msgspec.structs.replace(
            scan_plan(self._measurement, found),
            calls=[CallPlan(call.function, Ref(call.field, call.type.value)) for call in wanted.calls],
            dimensions=list(wanted.tags),
            interval_ns=wanted.interval_ns,
        )
        states = self._read(self._measurement, plan).states
        if states is not None and len(states):
            arrays = [self._array(self.names[name], states) for name in names]
            yield pa.RecordBatch.from_arrays(arrays, names=names)

    def _array(self, name: str, states: AggregateStates) -> Any:
        if name == BUCKET:
            return pa.array(states.bucket // MICROSECOND_NS).view(TIMESTAMP)
        if name in self._wanted.tags:
            place = self._wanted.tags.index(name)
            texts, codes = states.groups.texts[place], states.groups.codes[place][states.group]
            absent = np.asarray(pc.equal(texts, ""))
            mask = absent[codes] if absent.any() else None
            return pa.DictionaryArray.from_arrays(pa.array(codes, mask=mask), texts)
        number, _, state = name.partition(":")
        counts = states.counts(int(number))
        if state == "n":
            return pa.array(counts)
        if f"{number}:wraps" in states.columns:
            raise ScanNeeded  # the sum of integers does not fit
        empty = counts == 0
        return pa.array(states.columns[name].values, mask=empty if empty.any() else None)


def _type_of(call: NearCall, state: str) -> Any:
    return pa.int64() if state == "n" else ARROW_TYPES[call.type]

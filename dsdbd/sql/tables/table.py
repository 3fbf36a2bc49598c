"""MeasurementTable: a measurement as DuckDB sees it, a dataset of pyarrow whose scanner is DSDB's own scan."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Protocol, TypeAlias

import msgspec
import pyarrow as pa

from dsdbd.model.columns import ARROW_TYPES
from dsdbd.query import PartialResult
from dsdbd.query.logical_plan import Ref, SelectPlan
from dsdbd.query.schema import MeasurementSchema
from dsdbd.sql.tables.dataset import TIMESTAMP, Measurement, ScannedDataset, scan_plan
from dsdbd.sql.tables.pushed_filter import MICROSECOND_NS, TableColumn, scan_filter

_TAG = pa.dictionary(pa.int32(), pa.string())


class RowSource(Protocol):
    """Reads the rows of a plan for the statement that runs."""

    def note_failure(self, error: Exception) -> None:
        """Record why a scan failed."""

    def read(self, measurement: Measurement, plan: SelectPlan) -> Iterator[Any]:
        """Record batches as of ``query.RowBatches``. Blocks; raises what a read raises."""

    def aggregate(self, measurement: Measurement, plan: SelectPlan) -> PartialResult:
        """The partial result of all shards. Blocks; raises what a read raises."""


ReadRows: TypeAlias = Callable[[Measurement, SelectPlan], Iterator[Any]]


class Column(msgspec.Struct, frozen=True):
    """A column of a table: its name for users, and what it is. Its name for DuckDB is its number."""

    name: str
    role: TableColumn
    type: Any
    ref: Ref | None

    @property
    def value_type(self) -> Any:
        """The Arrow type of a single value."""
        return pa.string() if self.type == _TAG else self.type


def columns_of(schema: MeasurementSchema, *, with_nanoseconds: bool) -> tuple[Column, ...]:
    """The columns of a measurement: time, tags, fields. Names that differ by case alone are numbered."""
    fields, tags = schema.fields, sorted(schema.tags - schema.fields.keys())
    found = [Column("time", TableColumn("time"), TIMESTAMP, None)]
    found += [Column(key, TableColumn("tag", key), _TAG, Ref(key, "tag")) for key in tags]
    for key, kind in sorted(fields.items()):
        found.append(Column(key, TableColumn("field", key, ARROW_TYPES[kind]), ARROW_TYPES[kind], Ref(key, kind.value)))
    if with_nanoseconds:
        found.append(Column("time_ns", TableColumn("time_ns"), pa.int64(), None))
    taken: set[str] = set()
    columns = []
    for column in found:
        name, number = column.name, 1
        while name.lower() in taken:
            name, number = f"{column.name}_{number}", number + 1
        taken.add(name.lower())
        columns.append(msgspec.structs.replace(column, name=name))
    return tuple(columns)


class MeasurementTable(ScannedDataset):
    """All points of a measurement."""

    def __init__(
        self,
        read: ReadRows,
        on_failure: Callable[[Exception], None],
        measurement: Measurement,
        columns: Sequence[Column],
    ) -> None:
        self._read = read
        self._measurement = measurement
        self._columns = {f"c{number}": column for number, column in enumerate(columns)}
        self._roles = {name: column.role for name, column in self._columns.items()}
        super().__init__(pa.schema([(name, column.type) for name, column in self._columns.items()]), on_failure)

    def batches(self, names: list[str], expression: Any) -> Iterator[Any]:
        """As ScannedDataset says."""
        found = scan_filter(expression, self._roles)
        if found.min_ns > found.max_ns:
            return
        # pyarrow tests conditions on columns that DuckDB does not read itself, too.
        tested = [] if found.is_exact else _fields_of(expression, self._columns)
        every = [*names, *(name for name in tested if name not in names)]
        refs = {name: ref for name in every if (ref := self._columns[name].ref) is not None}
        plan = msgspec.structs.replace(scan_plan(self._measurement, found), refs=list(refs.values()))
        places = {name: number for number, name in enumerate(refs, 1)}
        for batch in self._read(self._measurement, plan):
            arrays = [self._array(name, batch, places) for name in every]
            rows = pa.RecordBatch.from_arrays(arrays, names=every)
            if not found.is_exact:
                rows = rows.filter(expression)
            if rows.num_rows:
                yield rows.select(names) if len(every) > len(names) else rows

    def _array(self, name: str, batch: Any, places: Mapping[str, int]) -> Any:
        role = self._columns[name].role.role
        if role == "time":
            return pa.array(batch.column(0).to_numpy() // MICROSECOND_NS).view(TIMESTAMP)
        return batch.column(0 if role == "time_ns" else places[name])


def _fields_of(expression: Any, columns: Mapping[str, Column]) -> list[str]:
    """The columns that an expression names; all that could be where pyarrow does not tell."""
    words = set(str(expression).replace("(", " ").replace(")", " ").replace(",", " ").split())
    return [name for name in columns if name in words]

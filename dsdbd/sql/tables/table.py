"""Exposes a measurement to DuckDB as a pyarrow dataset that is backed by a DSDB scan."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import Any, TypeAlias

import msgspec
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.model.columns import ARROW_TYPES
from dsdbd.model.field_type import TYPES, FieldType
from dsdbd.query.logical_plan import Ref, SelectPlan
from dsdbd.query.schema import MeasurementSchema
from dsdbd.sql.statements.statement import folded
from dsdbd.sql.tables.dataset import TIMESTAMP, Measurement, ScannedDataset, scan_plan
from dsdbd.sql.tables.filter_pushdown import MICROSECOND_NS, TableColumn, scan_filter

_TAG = pa.dictionary(pa.int32(), pa.string())
_REAL = " real"


ReadRows: TypeAlias = Callable[[SelectPlan], Iterator[Any]]


class Column(msgspec.Struct, frozen=True):
    """A SQL column of a measurement: its user-visible name, its role (such as time, tag or field) and its type.

    Its name in the Arrow schema is generated from its position.
    """

    name: str
    role: TableColumn
    type: Any
    ref: Ref | None

    @property
    def stored_name(self) -> str:
        """The column's original name, without the numeric suffix that resolves a name collision."""
        if self.ref is None:
            return self.role.role
        return f"{self.ref.name}::{self.ref.type}" if self.role.role == "typed" else self.ref.name


def columns_of(
    schema: MeasurementSchema, wanted: Collection[str] = (), renamed: Mapping[str, str] | None = None
) -> tuple[Column, ...]:
    """Return the columns of a measurement: time, tags, then fields.

    Names that differ only in case get a numeric suffix. ``wanted`` holds the lowercase column names in the statement;
    some columns exist only if they are referenced. ``renamed`` holds the identifiers that were replaced in the
    statement, and the columns are renamed to match.
    """
    fields, tags = schema.fields, sorted(schema.tags - schema.fields.keys())
    found = [Column("time", TableColumn("time"), TIMESTAMP, None)]
    found += [Column(key, TableColumn("tag", key), _TAG, Ref(key, "tag")) for key in tags]
    for key, kind in sorted(fields.items()):
        found.append(Column(key, TableColumn("field", key, ARROW_TYPES[kind]), ARROW_TYPES[kind], Ref(key, kind.value)))
    if schema.mixed_fields or any("::" in name for name in wanted):
        found += _typed_columns(schema, wanted)
    if "time_ns" in wanted:
        found.append(Column("time_ns", TableColumn("time_ns"), pa.int64(), None))
    return _numbered(found, renamed or {})


def _typed_columns(schema: MeasurementSchema, wanted: Collection[str]) -> Iterator[Column]:
    """Yield a column such as ``v::string`` for the values of a field that do not convert to the field's main type."""
    for key, main in sorted(schema.fields.items()):
        for kind in TYPES:
            name = f"{key}::{kind.value}"
            is_other = kind in schema.mixed_fields.get(key, ()) and kind not in (main, FieldType.INTEGER)
            if is_other or name.lower() in wanted:
                yield Column(
                    name, TableColumn("typed", key, ARROW_TYPES[kind]), ARROW_TYPES[kind], Ref(key, kind.value)
                )


def omitted_columns(columns: Sequence[Column], used: Collection[str]) -> list[str]:
    """Return the per-type columns, such as ``v::string``, that a statement omits when it reads their field.

    ``used`` holds the lowercase column names that the statement references.
    """
    fields = {one.role.key for one in columns if one.role.role == "field" and one.name.lower() in used}
    typed = (one for one in columns if one.role.role == "typed" and one.role.key in fields)
    return [one.name for one in typed if one.name.lower() not in used]


def _numbered(columns: Sequence[Column], renamed: Mapping[str, str]) -> tuple[Column, ...]:
    stored = {folded(column.name) for column in columns}
    taken: set[str] = set()
    numbered = []
    for column in columns:
        name, number = renamed.get(column.name, column.name), 0
        while folded(name) in taken or (number and folded(name) in stored):
            number += 1
            name = f"{column.name}_{number}"
        taken.add(folded(name))
        numbered.append(column if name == column.name else msgspec.structs.replace(column, name=name))
    return tuple(numbered)


def renamed_columns(tables: Sequence[Sequence[Column]], *, across_tables: bool) -> dict[str, str]:
    """Return a new name for each tag or field whose name collides with another column of its table.

    If ``across_tables`` is true, collisions between tables count too. The new name has a numeric suffix, extended with
    underscores if that name already refers to a different column.
    """
    collisions = {one.stored_name: one.name for columns in tables for one in columns if one.name != one.stored_name}
    if across_tables and len(tables) > 1:
        names = sorted({one.stored_name for columns in tables for one in columns})
        spellings = Counter(map(folded, names))
        collisions |= {name: f"{name}_1" for name in names if spellings[folded(name)] > 1 and name not in collisions}
    collisions.pop("time", None)
    collisions.pop("time_ns", None)
    owners = {(folded(one.name), one.stored_name) for columns in tables for one in columns} if collisions else set()
    new_names: dict[str, str] = {}
    for stored, numbered in collisions.items():
        name = numbered
        while any(taken == folded(name) and owner != stored for taken, owner in owners):
            name += "_"
        owners.add((folded(name), stored))
        new_names[stored] = name
    return new_names


class MeasurementTable(ScannedDataset):
    """A dataset with one row for each point of a measurement."""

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
        """Scan the measurement, and yield batches with the named columns of the rows that match ``expression``."""
        found = scan_filter(expression, self._roles)
        if found.min_ns > found.max_ns:
            return
        # The filter that pyarrow evaluates may need columns that DuckDB did not request.
        tested = [] if found.is_exact else _fields_of(expression, self._columns)
        every = [*names, *(name for name in tested if name not in names)]
        refs = {name: ref for name in every if (ref := self._columns[name].ref) is not None}
        marked = [name for name in refs if self._roles[name].role == "real"]
        refs |= {name + _REAL: refs[name] for name in marked}
        plan = msgspec.structs.replace(
            scan_plan(self._measurement, found),
            refs=list(refs.values()),
            real_refs=list(range(len(refs) - len(marked), len(refs))),
        )
        indexes = {name: number for number, name in enumerate(refs, 1)}
        for batch in self._read(plan):
            arrays = [self._array(name, batch, indexes) for name in every]
            rows = pa.RecordBatch.from_arrays(arrays, names=every)
            if not found.is_exact:
                rows = rows.filter(expression)
            if rows.num_rows:
                yield rows.select(names) if len(every) > len(names) else rows

    def _array(self, name: str, batch: Any, indexes: Mapping[str, int]) -> Any:
        role = self._columns[name].role.role
        if role == "time":
            return pa.array(batch.column(0).to_numpy() // MICROSECOND_NS).view(TIMESTAMP)
        if role == "real":
            return _are_real(batch.column(indexes[name]), batch.column(indexes[name + _REAL]))
        return batch.column(0 if role == "time_ns" else indexes[name])


def _are_real(values: Any, readings: Any) -> Any:
    """Return a mask of the values that are NULL or equal to a real reading."""
    is_equal = pc.or_(pc.equal(values, readings), pc.not_equal(readings, readings))  # NaN is never estimated.
    return pc.coalesce(is_equal, values.is_null())


def _fields_of(expression: Any, columns: Mapping[str, Column]) -> list[str]:
    """Return the columns whose names occur in an expression's text. The result may include unused columns."""
    words = set(str(expression).replace("(", " ").replace(")", " ").replace(",", " ").split())
    return [name for name in columns if name in words]

"""Arrow tables as this package passes them on: made of what a node sends, or of what a person gives."""

from __future__ import annotations

from collections.abc import Generator, Iterable, Mapping, Sequence
from typing import Any

import pyarrow as pa

from dsdb.connection import Answer
from dsdb.errors import Error

_FIELD_TYPES = {pa.string(): (1, "_string"), pa.bool_(): (2, "_boolean")}
"""The rank and the column suffix of the field types that are not numbers."""


def batches_of(answer: Answer) -> Generator[Any, None, None]:
    """The record batches of an answer, which has an Arrow stream for each statement and set of columns.

    A stream without rows gives an empty batch, which tells its columns.
    """
    while not answer.at_end():
        reader = pa.ipc.open_stream(answer)
        schema = _with_own_names(reader.schema)
        is_empty = len(schema) > 0
        for batch in reader:
            is_empty = False
            yield pa.RecordBatch.from_arrays(batch.columns, schema=schema)
        if is_empty:
            yield pa.RecordBatch.from_pylist([], schema=schema)


def _with_own_names(schema: Any) -> Any:
    """The columns, each under a name that no other has, as data frames need it."""
    names: dict[str, None] = {}
    for field in schema:
        is_measurement = (field.metadata or {}).get(b"dsdb.role") == b"measurement"
        wanted = name = "measurement" if is_measurement else field.name
        number = 0
        while name in names:
            number += 1
            name = f"{wanted}_{number}"
        names[name] = None
    return pa.schema(list(zip(names, schema.types, strict=True)))


def joined(batches: Sequence[Any]) -> Any:
    """All batches as one table; where they have different columns, with nulls in the others."""
    if not batches:
        return pa.table({})
    if all(batch.schema == batches[0].schema for batch in batches):
        return pa.Table.from_batches(batches)
    try:
        return pa.concat_tables(_with_one_type_per_column(batches), promote_options="permissive")
    except pa.ArrowException as error:
        raise Error(
            f"a column has another type in a part of the answer; batches() gives the parts ({error})"
        ) from error


def _with_one_type_per_column(batches: Sequence[Any]) -> list[Any]:
    """Return a table for each batch, with separate columns for the incompatible types of a field.

    Numbers keep the name of the field, or strings if there are no numbers. The other values get a suffix.
    """
    ranks: dict[str, int] = {}
    for field in (field for batch in batches for field in batch.schema):
        rank, _ = _FIELD_TYPES.get(field.type, (0, ""))
        ranks[field.name] = min(rank, ranks.get(field.name, rank))

    def column_name(field: Any) -> str:
        rank, suffix = _FIELD_TYPES.get(field.type, (0, ""))
        name: str = field.name
        while rank > ranks[field.name] and name in ranks:
            name += suffix
        return name

    return [pa.Table.from_batches([batch]).rename_columns(list(map(column_name, batch.schema))) for batch in batches]


def rows_of(table: Any) -> list[dict[str, Any]]:
    """The rows as dictionaries; times are cut to microseconds, which is what ``datetime`` has."""
    fields = [
        field.with_type(pa.timestamp("us", field.type.tz)) if pa.types.is_timestamp(field.type) else field
        for field in table.schema
    ]
    rows: list[dict[str, Any]] = table.cast(pa.schema(fields), safe=False).to_pylist()
    return rows


def read_table(data: Any) -> Any:
    """What a person gives as a table: a data frame, a dictionary or a list of them. Raises TypeError."""
    if isinstance(data, Mapping):
        columns = all(isinstance(value, Iterable) and not isinstance(value, str | bytes) for value in data.values())
        return pa.table(dict(data)) if columns and data else read_table([data])
    if isinstance(data, list | tuple) and all(isinstance(row, Mapping) for row in data):
        names = dict.fromkeys(name for row in data for name in row)
        return pa.table({name: [row.get(name) for row in data] for name in names})
    if hasattr(data, "__arrow_c_stream__") or hasattr(data, "__arrow_c_array__"):
        return pa.table(data)
    raise TypeError(
        f"no rows: {type(data).__name__}. Give a data frame of Polars or pandas, an Arrow table, a dictionary, or a "
        "list of dictionaries."
    )


def time_column(table: Any) -> str | None:
    """The column with the times of the rows: ``time``, or an index of pandas without a name."""
    for name in "time", "__index_level_0__":
        if name in table.column_names:
            return name
    return None

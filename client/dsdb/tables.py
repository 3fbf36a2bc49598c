"""Converts node responses and user data to Arrow tables."""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Generator, Iterable, Mapping, Sequence
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from dsdb.column_types import is_time
from dsdb.connection import Answer
from dsdb.errors import Error

_UNNAMED_LEVEL = re.compile(r"__index_level_\d+__")
"""Matches Arrow's name for a pandas index level that is unnamed or has the same name as a column."""
_MIN_INDEX_TIME_NS = 10**17
"""The value from which an unnamed integer index holds timestamps (March 1973) instead of row numbers."""
_FIELD_TYPES = {pa.string(): (1, "_string"), pa.bool_(): (2, "_boolean")}
"""The priority and column name suffix of each non-numeric type, for fields that have values of several types.

Such a field is split into one column per type. The column with the lowest priority number keeps the field's name, and
the other columns get their suffix.
"""


def batches_of(answer: Answer) -> Generator[Any, None, None]:
    """Yield the record batches of a response, which has one Arrow stream per statement and set of columns.

    A stream without rows yields one empty batch, so that its columns are known.
    """
    while not answer.at_end():
        reader = pa.ipc.open_stream(answer)
        schema = _with_unique_names(reader.schema)
        is_empty = len(schema) > 0
        for batch in reader:
            is_empty = False
            yield pa.RecordBatch.from_arrays(batch.columns, schema=schema)
        if is_empty:
            yield pa.RecordBatch.from_pylist([], schema=schema)


def _with_unique_names(schema: Any) -> Any:
    """Return the schema with unique column names, which data frames require."""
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
    """Concatenate the batches into one table. Columns that a batch does not have are filled with nulls."""
    if not batches:
        return pa.table({})
    if all(batch.schema == batches[0].schema for batch in batches):
        return pa.Table.from_batches(batches)
    try:
        return pa.concat_tables(_with_one_type_per_column(batches), promote_options="permissive")
    except pa.ArrowException as error:
        raise Error(
            "a column has different types in different parts of the result; use batches() to read the parts "
            f"separately ({error})"
        ) from error


def _with_one_type_per_column(batches: Sequence[Any]) -> list[Any]:
    """Return a table for each batch, splitting a field with incompatible types into one column per type.

    Numeric values keep the field's name. If the field has no numeric values, its strings keep the name. The columns of
    the remaining types get a suffix, such as ``_boolean``.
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
    """Return the rows as dictionaries. Timestamps are truncated to microseconds, the precision of ``datetime``."""
    fields = [
        field.with_type(pa.timestamp("us", field.type.tz)) if pa.types.is_timestamp(field.type) else field
        for field in table.schema
    ]
    rows: list[dict[str, Any]] = table.cast(pa.schema(fields), safe=False).to_pylist()
    return rows


def read_table(data: Any) -> Any:
    """Convert a data frame, a dictionary or a list of dictionaries to an Arrow table.

    Raises TypeError if the data cannot be converted.
    """
    if _is_pandas(data, "Series"):
        if data.name is None:
            raise TypeError('a Series needs a name, which becomes the field key: use series.rename("value")')
        data = data.to_frame()
    if _is_pandas(data, "DataFrame"):
        return _from_pandas(data)
    if isinstance(data, Mapping):
        columns = all(isinstance(value, Iterable) and not isinstance(value, str | bytes) for value in data.values())
        if not columns or not data:
            return read_table([data])
        return pa.table({name: _column_values(one) if isinstance(one, list) else one for name, one in data.items()})
    if isinstance(data, list | tuple) and all(isinstance(row, Mapping) for row in data):
        names = dict.fromkeys(name for row in data for name in row)
        return pa.table({name: _column_values([row.get(name) for row in data]) for name in names})
    if hasattr(data, "__arrow_c_stream__") or hasattr(data, "__arrow_c_array__"):
        return pa.table(data)
    raise TypeError(
        f"cannot read rows from {type(data).__name__}. Pass a Polars or pandas data frame, an Arrow table, a "
        f"dictionary, or a list of dictionaries.{' Call collect() first.' if hasattr(data, 'collect') else ''}"
    )


def _is_pandas(data: Any, class_name: str) -> bool:
    return isinstance(data, getattr(sys.modules.get("pandas"), class_name, ()))


def _column_values(values: list[Any]) -> Any:
    """Prepare a list that may contain pandas values. Arrow rejects NaT and truncates timestamps to microseconds."""
    pandas = sys.modules.get("pandas")
    if pandas is None:
        return values
    no_time, no_value = pandas.NaT, pandas.NA
    values = [None if value is no_time or value is no_value else value for value in values]
    if pandas.Timestamp in set(map(type, values)) and any(getattr(value, "nanosecond", 0) for value in values):
        return pa.array(values, pa.timestamp("ns", "UTC"))
    return values


def _from_pandas(frame: Any) -> Any:
    """Convert a pandas data frame, with a column for each index level that is not merely the row number."""
    if _is_pandas(frame.index, "PeriodIndex"):
        frame = frame.to_timestamp()
    for level, name in enumerate(frame.index.names):
        is_column = name is not None and list(frame.columns).count(name) == 1
        if is_column and not frame.index.get_level_values(level).equals(sys.modules["pandas"].Index(frame[name])):
            raise ValueError(f"the index and a column are both named {name!r} but differ: rename one of them")
    # By default, Arrow omits a RangeIndex even if it is named, and pandas may use a RangeIndex for any integer column.
    return pa.Table.from_pandas(frame, preserve_index=True if frame.index.name is not None else None)


def resolve_index(table: Any, time: str, tags: Sequence[str]) -> tuple[Any, str | None]:
    """Drop the unnamed pandas index levels, and return the table and the name of its time column, if any.

    The ``time`` argument selects the time column. The default is the column named "time" or, failing that, the only
    index level that contains timestamps or dates. Unnamed levels are never stored as fields. Raises ValueError if
    dropping a level would lose data other than row labels.
    """
    unnamed = [name for name in table.column_names if _UNNAMED_LEVEL.fullmatch(name) and name not in (time, *tags)]
    if not time and "time" in table.column_names:
        time = "time"
    index_names = (*unnamed, *_index_columns(table))
    levels = [field for field in table.schema if field.name in index_names]
    if not time:
        dated = [field.name for field in levels if is_time(field.type) and not pa.types.is_integer(field.type)]
        dated = [name for name in dated if name not in tags]
        time = dated[0] if len(dated) == 1 else ""
    if not time and len(levels) == len(unnamed) == 1 and pa.types.is_integer(levels[0].type):
        time = unnamed[0] if (pc.min(table[unnamed[0]]).as_py() or 0) >= _MIN_INDEX_TIME_NS else ""
    dropped = [name for name in unnamed if name != time]
    labels = [name for name in dropped if not pa.types.is_integer(table.schema.field(name).type)]
    if labels and not time:
        raise ValueError(
            f"the index has values of type {table.schema.field(labels[0]).type} and no name. If they are timestamps, "
            'convert them with pandas.to_datetime; to store them, name the index with rename_axis("name"); '
            "to ignore them, use reset_index(drop=True)"
        )
    keys = [time, *tags]
    may_identify_rows = labels or (dropped and len(levels) > 1)
    named = [field.name for field in levels if field.name not in (*keys, *unnamed)] if len(levels) > 1 else []
    distinct = len(table)
    if (may_identify_rows or named) and set(keys) <= set(table.column_names):
        distinct = _distinct_rows(table, keys)
    if named and distinct < len(table) and _distinct_rows(table, [*keys, *named]) > distinct:
        raise ValueError(
            "rows with the same time and tags would overwrite each other, because index levels are stored as fields: "
            f"pass tags={[*tags, *named]!r}"
        )
    if may_identify_rows and distinct < len(table):
        raise ValueError(
            "rows with the same time and tags would overwrite each other, because an index level without a name is "
            "not stored: name it with rename_axis and add it to tags"
        )
    return table.drop_columns(dropped), time or None


def _index_columns(table: Any) -> list[Any]:
    metadata = (table.schema.metadata or {}).get(b"pandas", b"{}")
    return list(json.loads(metadata).get("index_columns", ()))


def _distinct_rows(table: Any, keys: Sequence[str]) -> int:
    return len(table.select(keys).unify_dictionaries().group_by(keys).aggregate([]))

"""Applies the ``set_config`` calls of a statement, whose arguments the engine has evaluated, and builds its result."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pyarrow as pa

from dsdbd.pgsql.sqlstate import PgsqlError, SqlState

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from dsdbd.pgsql.row_stream import RowStream

_ARGUMENTS = 3


def result_schema(evaluated: Any, names: Sequence[str]) -> Any:
    """Return the schema that the client sees: one text column in place of the arguments of each call."""
    kept = list(evaluated)[: -_ARGUMENTS * len(names)]
    return pa.schema([*kept, *(pa.field(name, pa.string()) for name in names)])


async def apply_calls(rows: RowStream, names: Sequence[str], set_config: Callable[[str, str | None, bool], str]) -> Any:
    """Call ``set_config`` for each call in the only row, and return the result as a batch. Raises DSDBError."""
    schema = result_schema(rows.schema, names)
    try:
        row = await rows.next(1)
        if row is None:
            return pa.RecordBatch.from_pylist([], schema)
        if await rows.next(1) is not None:
            raise PgsqlError(SqlState.NOT_SUPPORTED, "a statement that calls set_config cannot return several rows")
    finally:
        await rows.close()
    columns = row.columns[: len(schema) - len(names)]
    for first in range(len(columns), row.num_columns, _ARGUMENTS):
        name, value, is_local = (row.column(first + index)[0].as_py() for index in range(_ARGUMENTS))
        if name is None:
            raise PgsqlError(SqlState.BAD_PARAMETER, "set_config requires a parameter name")
        columns.append(pa.array([set_config(name, value, bool(is_local))], pa.string()))
    return pa.record_batch(columns, schema=schema)

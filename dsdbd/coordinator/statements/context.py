"""The request context of a statement, and helpers that convert tables to result rows."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec
import numpy as np
import pyarrow as pa

from dsdbd.errors import RequestError
from dsdbd.model.columns import Column
from dsdbd.model.field_type import FieldType
from dsdbd.query import SeriesRows

if TYPE_CHECKING:
    from collections.abc import Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.coordinator.services import Services
    from dsdbd.meta.show_tables import Table


class StatementContext(msgspec.Struct, frozen=True):
    """The request in which a statement runs.

    ``database`` and ``policy`` are request parameters, and are empty if omitted. ``user`` is the name of the
    authenticated user, or None if authentication is disabled.
    """

    services: Services
    database: str
    policy: str
    now_ns: int
    cancelled: Cancellation
    user: str | None = None
    deletes_from: str | None = None
    """The only retention policy that a delete may affect ("" for the default), or None for all of them."""

    @property
    def node(self) -> LocalNode:
        """The node that runs the statement."""
        return self.services.node

    def database_or(self, named: str | None) -> str:
        """Return the database ``named``, or the request's database if ``named`` is empty.

        Raises RequestError if neither is set.
        """
        chosen = named or self.database
        if not chosen:
            raise RequestError("database name required")
        return chosen


def rows_of(table: Table) -> SeriesRows:
    """Convert a metadata table to result rows."""
    return table_rows(table.name, table.columns, table.rows)


def table_rows(name: str, columns: Sequence[str], rows: Sequence[Sequence[object]]) -> SeriesRows:
    """Convert rows of Python values to result rows. None becomes null, and a column's first value sets its type."""
    data = tuple(_column([row[position] for row in rows]) for position in range(len(columns)))
    return SeriesRows(name, None, tuple(columns), data, time_column=None)


def _column(cells: Sequence[object]) -> Column:
    """Build a column from Python values, treating None as null."""
    there = [cell is not None for cell in cells]
    valid = None if all(there) else np.array(there, dtype=np.bool_)
    first = next((cell for cell in cells if cell is not None), "")
    for kind, field_type, dtype in _NUMBERS:
        if isinstance(first, kind):
            return Column(
                field_type, np.array([kind() if cell is None else cell for cell in cells], dtype=dtype), valid
            )
    if isinstance(first, list):
        return Column(FieldType.STRING, pa.array(cells, pa.list_(pa.string())), valid)
    texts = [None if cell is None else str(cell) for cell in cells]
    return Column(FieldType.STRING, pa.array(texts, pa.string()), valid)


_NUMBERS = (
    (bool, FieldType.BOOLEAN, np.bool_),
    (int, FieldType.INTEGER, np.int64),
    (float, FieldType.FLOAT, np.float64),
)
"""Maps Python types to column types. ``bool`` comes first because it is a subclass of ``int``."""

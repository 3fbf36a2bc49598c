"""What a system table consists of, and the conventions that the tables share."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

import pyarrow as pa

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence

    from dsdbd.coordinator.services import Services
    from dsdbd.sql.interface import SqlSession

Row = dict[str, Any]
NS_PER_US = 1_000
TIME, TEXT, NUMBER, REAL, FLAG = pa.timestamp("us", "UTC"), pa.string(), pa.int64(), pa.float64(), pa.bool_()


class SystemTable(NamedTuple):
    """The Arrow type of each column, and the function that builds the rows. A column that a row omits is NULL."""

    columns: Mapping[str, Any]
    rows: Callable[[Services, SqlSession], Awaitable[Iterable[Row]]]
    is_public: bool = False
    """Whether non-administrators may read the table. If so, ``rows`` must return only what the user may see."""


def with_unreachable(rows: Iterable[Row], addresses: Sequence[str]) -> Iterable[Row]:
    """Name the nodes that did not respond in the column ``unreachable`` of every row, so that no filter hides them."""
    if not addresses:
        return rows
    named = {"unreachable": ", ".join(addresses)}
    return [row | named for row in rows] or [named]

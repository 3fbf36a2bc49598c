"""The row representation and the interface that all table readers share."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Protocol

import numpy as np

from dsdb_cli.importing.reconciling.point_keys import Keys, hashes, point_keys
from dsdb_cli.importing.report import MAX_PRINTED_ERRORS
from dsdb_cli.importing.source import InputProblem, Skipped
from dsdb_cli.importing.tables.flags import Setting
from dsdb_cli.importing.tables.sparse import Sparse, present, stored
from dsdb_cli.output.table_points import lines_of, points_of
from dsdbd.model.columns import Bools, Int64s, Points
from dsdbd.model.line_protocol.writer import format_sparse_lines, joined


@dataclass(frozen=True, slots=True)
class Rows:
    """Rows of one measurement. Each array has one element per row.

    Attributes:
        measurement: The name of the measurement.
        tags: The tag values, as Arrow string arrays.
        times: The timestamps, in nanoseconds since 1970.
        fields: The field values, as Arrow arrays. Missing values are null. A rare field can be ``Sparse``.
        is_local: A mask of the timestamps that have no time zone and are in local time rather than UTC.
        prefix: The text that precedes a line or row number in messages, such as ``house.csv:``.
        numbers: The line or row numbers.
        share: The fraction of the input that has been read, from 0 to 1.
        time_columns: The names of the columns that the timestamps come from, if ``-time`` can select others.
        has_zoned_dates: Whether the timestamps are written as midnight with a UTC offset.
        time_advice: Returns a sentence about fields that may be a part of the time, or an empty string.
    """

    measurement: str
    tags: Mapping[str, Any]
    times: Int64s
    fields: Mapping[str, Any]
    is_local: Bools
    prefix: str
    numbers: Int64s
    share: float = 0.0
    time_columns: Sequence[str] = ()
    has_zoned_dates: bool = False
    time_advice: Callable[[], str] = str

    def __len__(self) -> int:
        return len(self.times)

    def filter(self, chosen: Bools) -> Rows:
        """Return the rows for which ``chosen`` is true."""
        if chosen.all():
            return self
        rows = np.flatnonzero(chosen)
        return replace(
            self,
            tags={key: values.take(rows) for key, values in self.tags.items()},
            times=self.times[chosen],
            fields={key: values.take(rows) for key, values in self.fields.items()},
            is_local=self.is_local[chosen],
            numbers=self.numbers[chosen],
        )

    def have_values(self) -> Bools:
        """Return a mask of the rows that have at least one field value."""
        found = np.zeros(len(self), np.bool_)
        for rows, values in map(stored, self.fields.values()):
            found[rows] |= np.asarray(values.is_valid()) if values.null_count else True
        return found

    def lines(self) -> tuple[bytes, list[Points] | None]:
        """Return rows that have values as line protocol, and also as columnar points unless they are sparse."""
        if any(isinstance(values, Sparse) for values in self.fields.values()):
            fields = {key: present(values) for key, values in self.fields.items()}
            return joined(format_sparse_lines(points_of(self.measurement, self.tags, self.times, {}), fields)), None
        points = points_of(self.measurement, self.tags, self.times, self.fields)
        body, count = lines_of(points)
        assert count == len(self)
        return body, [Points(self.measurement, points.series, points.series_index, points.time_ns, points.fields)]

    def keys(self) -> Keys:
        """Return a hash of each row's series and timestamp."""
        points = points_of(self.measurement, self.tags, self.times, {})
        return point_keys((), points.series, points.series_index, self.times)

    def series(self) -> Keys:
        """Return a hash of each row's series."""
        points = points_of(self.measurement, self.tags, self.times, {})
        return hashes(points.series)[points.series_index]


TableItem = Rows | InputProblem | Skipped


class Table(Protocol):
    """The interface of a CSV or Parquet table whose column roles and types have been determined."""

    zone: str
    """The time zone of local times, or an empty string for UTC."""
    tags: Sequence[str]
    """The tag columns, in the form that ``-tags`` accepts."""

    def notes(self) -> Iterator[str]:
        """Yield messages that describe the layout, the columns and everything that was inferred."""
        ...

    def settings(self) -> Mapping[str, Iterable[Setting]]:
        """Return the flags that repeat what was detected, by the name of each file or sheet."""
        ...

    def can_be_tag(self, field: str) -> bool:
        """Return True if the given field can be made a tag with ``-tags``."""
        ...

    def rows(self, *, with_fields: bool) -> Iterator[TableItem]:
        """Read the whole table, in the same order each time. Without ``with_fields``, the fields may be omitted."""
        ...


def rejected_rows(prefix: str, numbers: Int64s, cause: str, cells: Any = None) -> Iterator[InputProblem]:
    """Yield errors for rows that are rejected for the same cause.

    The first rows are listed individually with their ``cells``, and the remaining rows are only counted.
    """
    for index, number in enumerate(numbers[:MAX_PRINTED_ERRORS].tolist()):
        yield InputProblem(f"{prefix}{number}", cause, 1, "" if cells is None else str(cells[index].as_py() or ""))
    if len(numbers) > MAX_PRINTED_ERRORS:
        yield InputProblem(f"{prefix}{numbers[MAX_PRINTED_ERRORS]}", cause, len(numbers) - MAX_PRINTED_ERRORS)

"""The row representation and the interface that all table readers share."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Protocol

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdb_cli.importing.reconciling.point_keys import Keys, hashes, point_keys
from dsdb_cli.importing.report import MAX_PRINTED_ERRORS
from dsdb_cli.importing.source import InputProblem, Skipped
from dsdb_cli.output.table_points import points_of
from dsdbd.model.columns import Bools, Int64s, Points


@dataclass(frozen=True, slots=True)
class Rows:
    """Rows of one measurement. Every array has one element for each row.

    Attributes:
        measurement: The name of the measurement.
        tags: Arrow string arrays.
        times: Nanoseconds since 1970.
        fields: Arrow arrays of a field type; a missing value is null.
        is_local: Which times have no time zone, and are wall-clock times instead of UTC.
        prefix: The text before a line or row number in a message, such as ``house.csv:``.
        numbers: The line or row numbers.
        share: The part of the input, from 0 to 1, that has been read.

    """

    measurement: str
    tags: Mapping[str, Any]
    times: Int64s
    fields: Mapping[str, Any]
    is_local: Bools
    prefix: str
    numbers: Int64s
    share: float = 0.0

    def __len__(self) -> int:
        return len(self.times)

    def filter(self, chosen: Bools) -> Rows:
        """Return the rows for which ``chosen`` is true."""
        if chosen.all():
            return self
        mask = pa.array(chosen)
        return replace(
            self,
            tags={key: values.filter(mask) for key, values in self.tags.items()},
            times=self.times[chosen],
            fields={key: values.filter(mask) for key, values in self.fields.items()},
            is_local=self.is_local[chosen],
            numbers=self.numbers[chosen],
        )

    def have_values(self) -> Bools:
        """Return a mask of the rows that have at least one field value."""
        found = np.zeros(len(self), np.bool_)
        for values in self.fields.values():
            found |= np.asarray(pc.is_valid(values)) if values.null_count else True
        return found

    def points(self) -> Points:
        """Convert the rows to columnar points."""
        points = points_of(self.measurement, self.tags, self.times, self.fields)
        return Points(self.measurement, points.series, points.series_index, points.time_ns, points.fields)

    def keys(self) -> Keys:
        """Return a hash of each row's series and timestamp."""
        points = points_of(self.measurement, self.tags, self.times, {})
        return point_keys((), points.series, points.series_index, self.times)

    def series(self) -> Keys:
        """Return a hash of each row's series."""
        points = points_of(self.measurement, self.tags, self.times, {})
        return hashes(points.series)[points.series_index]


class Table(Protocol):
    """The interface of a CSV or Parquet table whose column roles and types have been determined."""

    zone: str
    """The time zone of local times, or an empty string for UTC."""
    tags: Sequence[str]
    """The columns that are tags, as -tags would list them."""

    def notes(self) -> Iterator[str]:
        """Yield messages that describe the layout, the columns and everything that was inferred."""
        ...

    def can_be_tag(self, field: str) -> bool:
        """Return whether -tags accepts the name of a field."""
        ...

    def rows(self, *, with_fields: bool) -> Iterator[Rows | InputProblem | Skipped]:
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

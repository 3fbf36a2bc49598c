"""Converts the rows of a result to line protocol, column by column."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdb_cli.importing.lines import MAX_INTEGER, TOO_LARGE
from dsdb_cli.importing.names import field_problem, series_problem
from dsdb_cli.output.table_points import lines_of
from dsdbd.model.columns import ARROW_TYPES, Column, Points
from dsdbd.model.field_type import FieldType, possible_keys
from dsdbd.model.series import Series

Fields = Sequence[tuple[str, FieldType | None]]
"""The field key and type of each query result column after ``time``. A type of None is inferred from the values."""
_NAME_PROBLEM = (
    'InfluxDB returns the measurement name instead of the field "_name", so this field is not copied. Import a backup '
    "to copy it"
)


class Rows:
    """Collects result rows from the series of one measurement. ``problems`` describes what cannot be imported.

    A line has one value for each field. With ``keeps_all_types``, a row has an additional line for each further value.
    """

    def __init__(
        self, measurement: str, fields: Fields, unsigned: frozenset[str] = frozenset(), *, keeps_all_types: bool = False
    ) -> None:
        self._keeps_all_types = keeps_all_types
        self.measurement = measurement
        self.fields = fields
        self._unsigned = unsigned
        self.problems: set[str] = set()
        self._keys: list[bytes] = []
        self._lengths: list[int] = []
        self.rows: list[Sequence[Any]] = []

    def add(self, tags: Mapping[str, str], rows: Sequence[Sequence[Any]]) -> int:
        """Add the rows of one series, and return how many can be imported. Tags with an empty value are omitted."""
        series = Series(self.measurement, tuple(sorted((name, value) for name, value in tags.items() if value)))
        if problem := series_problem(series):
            self.problems.add(problem)
            return 0
        self._keys.append(series.key())
        self._lengths.append(len(rows))
        self.rows += rows
        return len(rows)

    def lines(self) -> tuple[bytes, int]:
        """Return the rows as line protocol, and the number of lines."""
        if not self.rows:
            return b"", 0
        times, *cells = zip(*self.rows, strict=True)
        columns: dict[str, Column] = {}
        further: list[dict[str, Column]] = []
        taken: dict[str, Any] = {}
        for (name, kind), values in zip(self.fields, cells, strict=True):
            if name == "_name" and set(values) - {None} == {self.measurement}:
                self.problems.add(_NAME_PROBLEM)
                continue
            array = _array(self._signed(name, values) if name in self._unsigned else values, kind)
            if array.null_count == len(array):
                continue
            if problem := field_problem(name):
                self.problems.add(problem)
                continue
            column = Column.from_arrow(array)
            key = possible_keys(name, column.type)[1]
            if self._keeps_all_types:
                before = taken.get(name, False)
                taken[name] = pc.or_(before, array.is_valid())
                if pc.and_(before, array.is_valid()).true_count:
                    further.append({key: Column.from_arrow(pc.if_else(before, array, None))})
                    column = Column.from_arrow(pc.if_else(before, None, array))
            if key in columns:  # the field key exists in two encodings
                column = Column.from_arrow(pc.coalesce(columns[key].to_arrow(), array))
            columns[key] = column
        index = np.repeat(np.arange(len(self._keys), dtype=np.int32), self._lengths)
        times_ns = np.array(times, np.int64)
        parts = [lines_of(Points(self.measurement, self._keys, index, times_ns, part)) for part in (columns, *further)]
        return b"".join(body for body, _ in parts), sum(count for _, count in parts)

    def _signed(self, name: str, values: Sequence[Any]) -> Sequence[Any]:
        """Replace and report the values of an unsigned field that do not fit in a signed integer."""
        kept = [None if type(value) is int and value > MAX_INTEGER else value for value in values]
        if kept.count(None) > values.count(None):
            self.problems.add(f'the field "{name}" has values that are {TOO_LARGE}, which are not copied')
        return kept


def _array(values: Sequence[Any], field_type: FieldType | None) -> Any:
    arrow_type = None if field_type is None else ARROW_TYPES[field_type]
    try:
        return pa.array(values, arrow_type)
    except pa.ArrowInvalid:
        # JSON does not distinguish 1e300 from an integer.
        return pa.array([None if value is None else float(value) for value in values], arrow_type)

"""The head of a shard, which holds recent rows in memory until they are flushed to segments."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

import numpy as np

from dsdbd.model.columns import Points
from dsdbd.model.scan import Extent
from dsdbd.storage.blocks.rows import join_fields
from dsdbd.storage.blocks.value_table import ValueTable
from dsdbd.storage.catalog.field_numbers import FieldNumbers
from dsdbd.storage.measurement.head_table import HeadTable
from dsdbd.storage.measurement.head_values import HeadValues
from dsdbd.storage.measurement.shard_series import ShardSeries
from dsdbd.storage.nonblocking import check_may_scan
from dsdbd.storage.scan.kernel import IS_COMPILED, compiled_scan

_MAX_BACKLOG_VALUES = 8_192
"""The maximum number of new values that a small scan searches in the in-memory table shared by all measurements.

Such a search takes a few microseconds. If there are more values, those of the scanned measurement are first copied to a
separate table.
"""


class Head:
    """The in-memory rows of a shard that are flushed together.

    Dense rows are stored in one table per measurement (``dense``), and all other values in one shared store
    (``values``). Callers must not modify either. A reader of a measurement gets a per-measurement copy of its shared
    values, which later readers extend. Splitting all values into thousands of tables up front would take far longer
    than flushing them.

    Access requires the shard's lock, except for ``oldest_wal`` and ``since_s``.

    Attributes:
        oldest_wal: The number of the first WAL file with a record of this head. That file and all later files must be
            kept until the head is flushed.
        logged: The WAL position after the head's last record. Earlier records of the shard are in this head or have
            been flushed.
        wal_bytes: The size of the head's batches in the WAL.
        since_s: The monotonic time of the first write.
        written_s: The monotonic time of the last write.
    """

    def __init__(
        self, oldest_wal: int, since_s: float, add_bytes: Callable[[int], None], numbers: FieldNumbers
    ) -> None:
        """Create an empty head. ``add_bytes`` receives changes in memory usage; ``numbers`` resolves field IDs."""
        self.oldest_wal = oldest_wal
        self.logged = (oldest_wal, 0)
        self.wal_bytes = 0
        self.since_s = self.written_s = since_s
        self.dense: dict[str, HeadTable] = {}
        self.values = HeadValues(numbers)
        self._add_bytes = add_bytes
        self._numbers = numbers
        self._copies: dict[str, tuple[HeadTable | None, int]] = {}
        """For each measurement, a table with a copy of its values from ``values``, and the position copied up to."""
        self._backlogs: dict[str, tuple[int, Extent | None, dict[int, bytes]]] = {}
        """For each measurement, the position in ``values`` that ``backlog`` has reached, and what it has found."""

    def add(self, points: Points, version: int, series: ShardSeries) -> None:
        """Append points to their measurement's own in-memory table; see ``HeadTable.add``."""
        table = self.dense.get(points.measurement)
        if table is None:
            table = self.dense[points.measurement] = HeadTable()
        before = table.size_bytes
        table.add(points, version, series)
        self._add_bytes(table.size_bytes - before)

    def add_values(self, values: ValueTable) -> None:
        """Append a non-empty table of values to the in-memory store that all small measurements of the shard share."""
        before = self.values.size_bytes
        self.values.add(values)
        self._add_bytes(self.values.size_bytes - before)

    def tables(self, measurement: str, series: ShardSeries) -> list[HeadTable]:
        """Return the in-memory tables that hold a measurement's unflushed rows, adding new series to ``series``."""
        found = [self.dense.get(measurement), self._copy(measurement, series)]
        return [table for table in found if table is not None]

    def backlog(self, measurement: str, series: ShardSeries) -> Extent | None:
        """Return the count and time range of a measurement's new values that are not in its own table yet, or None.

        Values of small measurements are first written to an in-memory store that all measurements share. Copying them
        to the measurement's table after every write would cost more than a small scan, which reads ``uncopied``
        instead. The values are copied immediately if there are many, or if one belongs to a series that is not yet in
        ``series``.
        """
        known, total = self._backlogs.get(measurement), len(self.values)
        if known is not None and known[0] == total:
            return known[1]
        copied = self._copies.get(measurement, (None, 0))[1]
        checked, extent, values = known or (copied, None, {})
        if checked == total:
            self._backlogs[measurement] = total, extent, values
            return extent
        found = None
        if IS_COMPILED and total - copied <= _MAX_BACKLOG_VALUES:
            new = self.values.newest(checked)
            found = compiled_scan.backlog_of(new, self._numbers.of(measurement), series.mask(), values)
        if found is None:
            self._copy(measurement, series)
            return None
        rows, low, high, values = found
        if extent is not None:
            extent = Extent(rows + extent.rows, min(low, extent.min_ns), max(high, extent.max_ns))
        elif rows:
            extent = Extent(rows, low, high)
        self._backlogs[measurement] = total, extent, values
        return extent

    def uncopied(self, measurement: str) -> dict[int, bytes]:
        """Return the values that the last call of ``backlog`` has described, for the compiled scan."""
        return self._backlogs[measurement][2] if measurement in self._backlogs else {}

    def existing_tables(self, measurement: str) -> list[HeadTable]:
        """Return a measurement's in-memory tables without first copying new values from the shard's shared store.

        The values that ``backlog`` describes are therefore excluded.
        """
        dense, copy = self.dense.get(measurement), self._copies.get(measurement, (None, 0))[0]
        found = [] if dense is None else [dense]
        return found if copy is None else [*found, copy]

    def all_tables(self) -> list[tuple[str, HeadTable]]:
        """Return the ``existing_tables`` of all measurements, each with the measurement's name."""
        return [
            (name, table) for name in self.dense.keys() | self._copies.keys() for table in self.existing_tables(name)
        ]

    def _copy(self, measurement: str, series: ShardSeries) -> HeadTable | None:
        table, looked_at = self._copies.get(measurement, (None, 0))
        if looked_at == len(self.values):
            return table
        check_may_scan((len(self.values) - looked_at) // 2)
        new = self.values.since(looked_at, measurement)
        if len(new):
            table = table or HeadTable()
            series.add(np.unique(new.series))
            self._fill(table, measurement, new)
        self._copies[measurement] = table, len(self.values)
        self._backlogs.pop(measurement, None)
        return table

    def _fill(self, table: HeadTable, measurement: str, values: ValueTable) -> None:
        """Append values, which must be sorted by field and series, to the in-memory table of their measurement."""
        before = table.size_bytes
        found = values.of_fields(self._numbers.of(measurement))
        for rows in join_fields(part.rows(self._numbers.field(number).key) for number, part in found):
            table.add_rows(rows)
        self._add_bytes(table.size_bytes - before)

    def drop(self, measurement: str, table: HeadTable) -> None:
        """Drop an in-memory table of a measurement. Readers that hold a snapshot can still read its rows."""
        self._add_bytes(-table.size_bytes)
        if self.dense.get(measurement) is table:
            del self.dense[measurement]
        else:
            self.values.drop(measurement)
            self._copies[measurement] = None, len(self.values)
            self._backlogs.pop(measurement, None)
        table.clear()

    def dense_values(self, measurements: Iterable[str]) -> Iterator[ValueTable]:
        """Yield the rows of the given measurements' own in-memory tables, converted to one entry per field value."""
        for name in measurements:
            for rows in self.dense[name].all_rows():
                for key, column in rows.fields.items():
                    field = self._numbers.number(name, key, column.type)
                    yield ValueTable.of_column(field, rows.series, rows.time_ns, rows.version, column)

    @property
    def has_rows(self) -> bool:
        """Whether this head (a shard's in-memory write buffer) contains any rows."""
        return bool(self.dense) or any(map(len, self.values.parts()))

    @property
    def size_bytes(self) -> int:
        """The memory used by all rows of the head, in bytes."""
        tables = [*self.dense.values(), *(table for table, _ in self._copies.values() if table is not None)]
        return self.values.size_bytes + sum(table.size_bytes for table in tables)

"""Head: recent rows of one shard in memory, until they are flushed to segments."""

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

_MAX_BACKLOG = 8_192
"""A small scan searches this many values of all measurements in a few microseconds."""


class Head:
    """Rows of a shard that are flushed together: dense ones in a table for each measurement, others as values.

    ``oldest_wal``: number of the first log file that holds a record of this head; that file and all later ones must
    stay until the head is flushed. ``logged``: the position behind its last record in the log; earlier records of the
    shard are in this head or were flushed before. ``since_s``, ``written_s``: monotonic times of the first and of the
    last write. All but ``oldest_wal`` and ``since_s`` need the shard's lock. ``dense``, ``values``: to be read only.

    A reader of one measurement gets a copy of its values as a table, to which the next reader adds later ones: to
    divide all values among thousands of tables would take far longer than to write them out.
    """

    def __init__(
        self, oldest_wal: int, since_s: float, add_bytes: Callable[[int], None], numbers: FieldNumbers
    ) -> None:
        """``add_bytes`` is called with each change of memory. ``numbers``: of the fields of the values."""
        self.oldest_wal = oldest_wal
        self.logged = (oldest_wal, 0)
        self.since_s = self.written_s = since_s
        self.dense: dict[str, HeadTable] = {}
        self.values = HeadValues(numbers)
        self._add_bytes = add_bytes
        self._numbers = numbers
        self._copies: dict[str, tuple[HeadTable | None, int]] = {}
        """By measurement the copy of its values, and how many of all values were looked at for that."""
        self._backlogs: dict[str, tuple[int, Extent | None]] = {}
        """By measurement, how many of all values ``backlog`` has examined, and its result."""

    def add(self, points: Points, version: int, series: ShardSeries) -> None:
        """Append rows as ``HeadTable.add`` does."""
        table = self.dense.get(points.measurement)
        if table is None:
            table = self.dense[points.measurement] = HeadTable()
        before = table.size_bytes
        table.add(points, version, series)
        self._add_bytes(table.size_bytes - before)

    def add_values(self, values: ValueTable) -> None:
        """Append values, at least one."""
        before = self.values.size_bytes
        self.values.add(values)
        self._add_bytes(self.values.size_bytes - before)

    def tables(self, measurement: str, series: ShardSeries) -> list[HeadTable]:
        """All rows of a measurement; ``series`` gets those of its values."""
        found = [self.dense.get(measurement), self._copy(measurement, series)]
        return [table for table in found if table is not None]

    def backlog(self, measurement: str, series: ShardSeries) -> Extent | None:
        """Return the extent of the values that the copy of a measurement lacks, or None if it lacks none.

        Copying after every write would cost more than a small scan, which reads ``uncopied`` instead. The values are
        copied now if they are many, or if one of them belongs to a series that ``series`` does not have yet.
        """
        known, total = self._backlogs.get(measurement), len(self.values)
        if known is not None and known[0] == total:
            return known[1]
        copied = self._copies.get(measurement, (None, 0))[1]
        checked, extent = known or (copied, None)
        if checked == total:
            return extent
        found = None
        if IS_COMPILED and total - copied <= _MAX_BACKLOG:
            found = compiled_scan.extent(self.values.newest(checked), self._numbers.of(measurement), series.mask())
        if found is None:
            self._copy(measurement, series)
            return None
        rows, low, high = found
        if extent is not None:
            extent = Extent(rows + extent.rows, min(low, extent.min_ns), max(high, extent.max_ns))
        elif rows:
            extent = Extent(rows, low, high)
        self._backlogs[measurement] = total, extent
        return extent

    def uncopied(self, measurement: str) -> list[ValueTable]:
        """Return values that include the ``backlog`` of a measurement, and none of its other values."""
        return self.values.newest(self._copies.get(measurement, (None, 0))[1])

    def existing_tables(self, measurement: str) -> list[HeadTable]:
        """Return the rows of a measurement without its ``backlog``."""
        dense, copy = self.dense.get(measurement), self._copies.get(measurement, (None, 0))[0]
        found = [] if dense is None else [dense]
        return found if copy is None else [*found, copy]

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
        """Add values, by column, to the table of their measurement."""
        before = table.size_bytes
        found = values.of_fields(self._numbers.of(measurement))
        for rows in join_fields(part.rows(self._numbers.field(number).key) for number, part in found):
            table.add_rows(rows)
        self._add_bytes(table.size_bytes - before)

    def drop(self, measurement: str, table: HeadTable) -> None:
        """Drop one of the ``tables`` of a measurement. Readers that have a snapshot keep its blocks."""
        self._add_bytes(-table.size_bytes)
        if self.dense.get(measurement) is table:
            del self.dense[measurement]
        else:
            self.values.drop(measurement)
            self._copies[measurement] = None, len(self.values)
            self._backlogs.pop(measurement, None)
        table.clear()

    def dense_values(self, measurements: Iterable[str]) -> Iterator[ValueTable]:
        """The values of dense rows of some measurements."""
        for name in measurements:
            for rows in self.dense[name].all_rows():
                for key, column in rows.fields.items():
                    field = self._numbers.number(name, key, column.type)
                    yield ValueTable.of_column(field, rows.series, rows.time_ns, rows.version, column)

    @property
    def has_rows(self) -> bool:
        """Whether there is any row."""
        return bool(self.dense) or any(map(len, self.values.parts()))

    @property
    def size_bytes(self) -> int:
        """Memory of all rows."""
        tables = [*self.dense.values(), *(table for table, _ in self._copies.values() if table is not None)]
        return self.values.size_bytes + sum(table.size_bytes for table in tables)

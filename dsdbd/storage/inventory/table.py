"""The inventory of one or more shards, as its readers see it."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import compress
from typing import NamedTuple

import numpy as np

from dsdbd.model.columns import Bools, Int32s, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.model.sized_cache import SizedCache
from dsdbd.model.summary_fields import may_have_summaries
from dsdbd.model.timestamps import MAX_TIME_NS
from dsdbd.storage.inventory.tags import TagTable, marks
from dsdbd.storage.inventory.times import Presence, SeriesTimes

StoredFields = frozenset[tuple[str, FieldType]]
"""The storage keys and types of a measurement's fields."""


class InventoryOutline(NamedTuple):
    """The parts of an inventory that are known without decoding its rows. They may include deleted series."""

    names: tuple[str, ...]
    fields: tuple[StoredFields, ...]
    tags: TagTable
    may_have_deletes: bool


class Inventory(NamedTuple):
    """A table with at least one row for each series that has points. Other rows have no time bounds.

    Attributes:
        names: The names of the measurements, in any order.
        fields: The fields of each measurement.
        deleted_from: The measurements whose ``fields`` may include some without values, as indexes into ``names``.
        measurements: For each row, an index into ``names``.
        examine: A slower form of ``times.between``, which reads timestamps and therefore leaves fewer doubts.
        derived: A cache for the readers, which is replaced when anything other than ``times`` changes.
        unlisted: The measurements that have further rows, which the table does not describe.
    """

    names: tuple[str, ...]
    fields: tuple[StoredFields, ...]
    deleted_from: Int64s
    measurements: Int32s
    tags: TagTable
    times: SeriesTimes
    examine: Callable[[int, int], Presence] | None = None
    derived: SizedCache | None = None
    unlisted: frozenset[str] = frozenset()

    def between(self, min_ns: int, max_ns: int, *, examines: bool = False) -> Presence:
        """Return the series with points in an inclusive time range, which a later downsampling summary may cover."""
        certain, doubtful = (self.examine if examines and self.examine else self.times.between)(min_ns, max_ns)
        if (
            max_ns < MAX_TIME_NS
            and (later := np.logical_or(*self.times.between(max_ns + 1, MAX_TIME_NS)) & ~certain).any()
        ):
            summarized = {one for one in set(self.fields) if may_have_summaries(key for key, _ in one)}
            if summarized:
                doubtful = doubtful | (later & np.array([one in summarized for one in self.fields])[self.measurements])
        return Presence(certain, doubtful)

    def measurements_of(self, rows: Bools) -> Bools:
        """Return a mask of the measurements that have one of the chosen rows."""
        return np.array([rows.any()]) if len(self.names) == 1 else marks(self.measurements[rows], len(self.names))

    def names_of(self, measurements: Bools) -> list[str]:
        """Return the names of the chosen measurements."""
        return list(compress(self.names, measurements.tolist()))

    def rows_of(self, names: Iterable[str]) -> Bools:
        """Return a mask of the rows of the given measurements."""
        chosen: Bools = np.fromiter(map(set(names).__contains__, self.names), np.bool_, len(self.names))
        return np.ones(len(self.measurements), np.bool_) if chosen.all() else chosen.take(self.measurements)

"""The usage of one or more shards, and the builder that adds it up."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

import numpy as np
import numpy.typing as npt

from dsdbd.model.columns import Int64s
from dsdbd.storage.inventory.tags import TagTable
from dsdbd.storage.scan.run_selection import MAX_NS, MIN_NS
from dsdbd.storage.usage.sketches import Sketches, SketchUnion
from dsdbd.system.memory import query_memory

SERIES_PER_STEP = 1 << 16
_NAME_BYTES, _ROW_BYTES = 100, 16


class Amounts(NamedTuple):
    """Arrays with an element for each group of a measurement's rows, such as those in one file."""

    measurement: Int64s
    min_ns: Int64s
    max_ns: Int64s
    points: Int64s
    file_bytes: Int64s
    unflushed_bytes: Int64s

    @staticmethod
    def joined(some: Iterable[Amounts]) -> Amounts:
        """Concatenate amounts."""
        return Amounts(*map(np.concatenate, zip(np.empty((len(Amounts._fields), 0), np.int64), *some, strict=True)))

    def share_between(self, start_ns: int, end_ns: int) -> npt.NDArray[np.float64]:
        """Return the fraction of each element's time range that lies in a half-open range."""
        first, end = (np.clip(time_ns, self.min_ns, self.max_ns + 1) for time_ns in (start_ns, end_ns))
        share: npt.NDArray[np.float64] = np.maximum(end - first, 0) / (self.max_ns + 1 - self.min_ns)
        return share

    def by_measurement(self) -> Amounts:
        """Return one element for each measurement, in ascending order."""
        used = np.flatnonzero(counts := np.bincount(self.measurement))
        found = np.array([[MAX_NS], [MIN_NS], [0], [0], [0]]).repeat(len(counts), axis=1)
        for combine, total, values in zip((np.minimum, np.maximum, *[np.add] * 3), found, self[1:], strict=True):
            combine.at(total, self.measurement, values)
        return Amounts(used, *found[:, used])


class Usage(NamedTuple):
    """The contents of shards, in a form that MessagePack can encode. ``table`` holds the ``amounts``."""

    names: Sequence[str] = ()
    table: bytes = b""
    series: Sketches = Sketches()
    tags: Sketches = Sketches()

    @property
    def amounts(self) -> Amounts:
        """The amounts, whose measurements are indexes into ``names``."""
        return Amounts(*np.frombuffer(self.table, "<i8").reshape(len(Amounts._fields), -1))

    def with_file_amounts(self) -> Usage:
        """Return a copy whose amounts omit the unflushed rows."""
        table = np.array(self.amounts, "<i8")
        table[Amounts._fields.index("points") :, self.amounts.unflushed_bytes > 0] = 0
        return self._replace(table=table.tobytes())

    @property
    def size_bytes(self) -> int:
        """The approximate memory used by this object."""
        return _NAME_BYTES * (8 + len(self.names)) + len(self.table) + self.series.size_bytes + self.tags.size_bytes


class UsageBuilder:
    """Adds up amounts, and unites series and tag values."""

    def __init__(self) -> None:
        self._numbers: dict[str, int] = {}
        self._amounts: list[Amounts] = []
        self._series, self._tags = SketchUnion(), SketchUnion()

    def add(self, usage: Usage) -> None:
        """Add the usage of other rows."""
        self.add_amounts(usage.names, usage.amounts)
        self._series.add(usage.series)
        self._tags.add(usage.tags)

    def add_amounts(self, names: Sequence[str], amounts: Amounts) -> None:
        """Add amounts whose measurements are indexes into ``names``."""
        used, places = np.unique(amounts.measurement, return_inverse=True)
        numbers = [self._numbers.setdefault(names[at], len(self._numbers)) for at in used.tolist()]
        self._amounts.append(amounts._replace(measurement=np.array(numbers, np.int64)[places]))

    def add_series(self, names: Sequence[str], measurements: Int64s, tags: TagTable) -> None:
        """Add series; see ``Sketches.of``. Raises a query memory error."""
        if tags.count:
            query_memory.reserve(_ROW_BYTES * tags.count)
            series, values = Sketches.of(names, measurements, tags)
            self._series.add(series)
            self._tags.add(values)

    def combine_amounts(self) -> None:
        """Keep only one element of the amounts for each measurement."""
        self._amounts = [Amounts.joined(self._amounts).by_measurement()]

    def finish(self) -> Usage:
        """Return the total."""
        table = np.array(Amounts.joined(self._amounts), "<i8").tobytes()
        return Usage(list(self._numbers), table, self._series.result(), self._tags.result())

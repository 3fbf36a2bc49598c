"""Finds rows that would overwrite each other with different values."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any

import numpy as np
import pyarrow as pa

from dsdb_cli.importing.reconciling.key_file import KeyFile, distinct
from dsdb_cli.importing.reconciling.point_keys import Keys, hashes, scramble
from dsdb_cli.importing.tables.arrays import to_numpy
from dsdb_cli.importing.tables.rows import Rows
from dsdb_cli.importing.tables.sparse import present

_FILTER_BITS = 23
_FILTER_SHIFT = np.uint64(64 - _FILTER_BITS)
_MAX_SAMPLED_KEYS = 5_000
_MAX_SAMPLED_CELLS = 300_000


@dataclass(frozen=True, slots=True)
class Row:
    """A colliding row, with its position in the source and its field values."""

    prefix: str
    number: int
    time_ns: int
    is_local: bool
    values: dict[str, Any]


Groups = list[list[Row]]
"""Groups of rows that share the same series and timestamp."""


class Overwrites:
    """Detects rows of a table that have the same series and timestamp but different values for a field.

    ``keyed`` are the rows, which may lack their fields. ``read`` is called only if some of them share a key.

    Attributes:
        has_duplicates: Whether any rows share a series and timestamp.
        merged: The number of rows that add a field to an earlier row. ``discarded`` computes it.
    """

    def __init__(self, keyed: Iterable[Rows], read: Callable[[], Iterable[Rows]]) -> None:
        self._read = read
        # A sorted sample of the (series, timestamp, field) hashes with different values, which ``discarded`` collects.
        self._cells = np.empty(0, np.uint64)
        # A fixed-size bitmap of (series, timestamp) hashes. It selects every row whose hash occurs more than once, and
        # a few other rows.
        self._may_repeat = np.zeros(1 << _FILTER_BITS, np.bool_)
        self.has_duplicates = False
        self.merged = 0
        keys = KeyFile()
        for rows in keyed:
            keys.add(rows.keys())
        for part in keys.parts():
            repeated = part[1:, 0][part[1:, 0] == part[:-1, 0]]
            self._may_repeat[repeated >> _FILTER_SHIFT] = True
            self.has_duplicates |= len(repeated) > 0

    def groups(self) -> Groups:
        """Return a sample of the groups of rows that overwrite each other. It is empty only if there are none."""
        return list(filter(conflict, _sample(self._read(), self._cells))) if self.discarded else []

    @cached_property
    def discarded(self) -> int:
        """The number of rows with a value that differs from the one that remains if the last row wins."""
        if not self.has_duplicates:
            return 0
        cells, losers, adders, points = KeyFile(values=2), KeyFile(), KeyFile(), KeyFile()
        start = 0
        for rows in self._read():
            keys = rows.keys()
            chosen = self._may_repeat[keys >> _FILTER_SHIFT] & rows.have_values()
            points.add(keys[chosen])
            keys, places = keys[chosen], (start + np.flatnonzero(chosen)).astype(np.uint64)
            start += len(rows)
            for name, column in rows.filter(chosen).fields.items():
                at, values = present(column)
                cells.add(_cell_keys(keys[at], name), places[at], value_hashes(values))
        for part in cells.parts():
            keys, places, values = part.T
            is_lost = values != values[np.searchsorted(keys, keys, "right") - 1]
            adders.add(scramble(places[np.searchsorted(keys, distinct(keys))]))
            losers.add(scramble(places[is_lost]))
            self._cells = np.concatenate([self._cells, distinct(keys[is_lost])])[:_MAX_SAMPLED_KEYS]
        self.merged = adders.count_distinct() - points.count_distinct()
        return losers.count_distinct()


def _cell_keys(keys: Keys, field: str) -> Keys:
    found: Keys = keys ^ hashes([field])
    return found


def value_hashes(values: Any) -> Keys:
    """Return 64 bits that identify each value of an array without nulls."""
    if pa.types.is_string(values.type):
        encoded = values.dictionary_encode()
        return hashes(encoded.dictionary.to_pylist()).take(np.asarray(encoded.indices))
    numbers = to_numpy(values)
    # Adding zero turns -0.0 into 0.0.
    found: Keys = (numbers + 0.0 if numbers.dtype == np.float64 else numbers.astype(np.int64)).view(np.uint64)
    return found


def _sample(table: Iterable[Rows], cells: Keys) -> Groups:
    """Collect the rows whose (series, timestamp, field) hash is in ``cells``, grouped by series and timestamp."""
    groups: dict[int, list[Row]] = defaultdict(list)
    sampled = 0
    for rows in filter(len, table):
        keys = rows.keys()
        if sampled < _MAX_SAMPLED_CELLS:
            ordered, wanted = np.sort(keys), set()
            for name in rows.fields:
                own = _cell_keys(cells, name)  # The function is its own inverse.
                wanted.update(own[ordered.take(ordered.searchsorted(own), mode="clip") == own].tolist())
            chosen = np.isin(keys, np.fromiter(wanted, np.uint64))
        else:
            # The sample is full. Keep collecting rows only for the first series and timestamp, so that there is always
            # a conflict to show.
            first = next(iter(groups))
            if conflict(groups[first]):
                break
            chosen = keys == first
        some = rows.filter(chosen)
        places = zip(some.numbers.tolist(), some.times.tolist(), some.is_local.tolist(), strict=True)
        found = [Row(some.prefix, *place, {}) for place in places]
        for name, column in some.fields.items():
            for index, value in zip(*(one.tolist() for one in present(column)), strict=True):
                found[index].values[name] = value
        for key, row in zip(keys[chosen].tolist(), found, strict=True):
            groups[key].append(row)
        sampled += len(some) * len(some.fields)
    return list(groups.values())


def conflict(group: Sequence[Row]) -> tuple[Row, Row, str] | None:
    """Return the first two rows with the same series and timestamp that differ in a field, and that field."""
    seen: dict[str, Row] = {}
    for row in group:
        for name, value in row.values.items():
            earlier = seen.setdefault(name, row)
            if earlier.values[name] != value or type(earlier.values[name]) is not type(value):
                return earlier, row, name
    return None

"""A combined view of the series of many measurements, with their tags stored in columns."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property

import numpy as np

from dsdbd.model.columns import Bools, Int32s, Int64s
from dsdbd.model.predicate import TagPredicate
from dsdbd.model.scan import SeriesSet
from dsdbd.model.series import Series
from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.index.series_index import SeriesIndex


class JoinedSeries:
    """Thread-safe set of series from several measurements, identified by measurement name and series ID.

    Series with identical tags share one index entry, so tag filtering and grouping run once for all measurements. The
    set is built from runs, each holding consecutive values of one series; ``of_run`` maps each run to the position of
    its series in this set.
    """

    def __init__(
        self, catalog: SeriesCatalog, names: Sequence[str], name_of_run: Int64s, number_of_run: Int64s
    ) -> None:
        """Collect the distinct series of a list of runs, each of which holds consecutive values of one series.

        ``names`` holds the sorted measurement names. For each run, ``name_of_run`` is an index into ``names`` and
        ``number_of_run`` is the series ID.
        """
        self._catalog = catalog
        self._names = names
        places = (name_of_run << 32) | number_of_run
        if (places[1:] > places[:-1]).all():
            self._places, self.of_run = places, np.arange(len(places), dtype=np.int64)
        else:
            self._places, self.of_run = np.unique(places, return_inverse=True)
        self.name_codes: Int64s = self._places >> 32

    @cached_property
    def keys(self) -> list[bytes]:
        """The keys of all series."""
        numbers = self._places & 0xFFFF_FFFF
        bounds = self.name_codes.searchsorted(np.arange(len(self._names) + 1)).tolist()
        keys: list[bytes] = []
        for name, start, stop in zip(self._names, bounds, bounds[1:], strict=False):
            entry = self._catalog.entry(name)
            if entry.has_index:
                keys += entry.keys(numbers[start:stop])
            else:
                keys += map(entry.keys_from(0, len(entry)).__getitem__, numbers[start:stop].tolist())
        return keys

    @cached_property
    def _tags(self) -> tuple[SeriesIndex, Int64s]:
        """An index of the distinct tag sets, and the tag set ID of each series."""
        sizes = [len(Series(name, ()).key()) for name in self._names]
        keys = [b"m" + key[sizes[code] :] for key, code in zip(self.keys, self.name_codes.tolist(), strict=True)]
        index = SeriesIndex()
        return index, index.numbers(keys)

    def matching(self, predicate: TagPredicate) -> Bools:
        """Return a boolean mask of the series that match a tag predicate."""
        index, of_series = self._tags
        matches: Bools = np.zeros(len(index), np.bool_)
        matches[index.select(predicate)] = True
        return matches[of_series]

    def tag_keys(self) -> list[frozenset[str]]:
        """Return the tag keys of each measurement."""
        index, of_series = self._tags
        tables, keys_of = index.tag_key_sets(of_series)
        found = [frozenset[str]()] * len(self._names)
        for pair in np.unique(self.name_codes * len(keys_of) + tables).tolist():
            code, table = divmod(pair, len(keys_of))
            found[code] = found[code] | keys_of[table] if found[code] else keys_of[table]
        return found

    def subset(self, series: Int64s) -> tuple[SeriesSet, Int32s]:
        """Return the given series as a ``SeriesSet`` without duplicates, and the position of each within that set."""
        if len(series) and (series[1:] > series[:-1]).all():
            chosen, position = series, np.arange(len(series), dtype=np.int32)
        else:
            chosen, inverse = np.unique(series, return_inverse=True)
            position = inverse.astype(np.int32)
        codes, name_of = np.unique(self.name_codes[chosen], return_inverse=True)
        of_many = [self._names[code] for code in codes.tolist()], name_of.astype(np.int32)
        index, of_series = self._tags
        tags = index.subset("", of_series[chosen]).tags
        return SeriesSet("", self.keys, chosen, tags, of_many), position

"""Applies a fixed set of tombstones to the values of many measurements, and finds those that affect a digest."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterator, Mapping

import numpy as np

from dsdbd.model.columns import Bools, Int64s
from dsdbd.model.predicate import TagPredicate
from dsdbd.storage.blocks.rows import Rows
from dsdbd.storage.blocks.tombstone import MeasurementTombstones, affected_series, deleted_rows, deletion_masks
from dsdbd.storage.blocks.value_table import ValueTable, fields_of, series_of
from dsdbd.storage.catalog.series_catalog import SeriesCatalog

Select = Callable[[TagPredicate], Int64s]


def hiding(
    tombstones: MeasurementTombstones, select: Select, series: Int64s, min_ns: int, max_ns: int
) -> tuple[str, ...]:
    """Describe the tombstones that may delete rows of some series in a time range, in a form that survives restarts."""
    if not tombstones:
        return ()
    matching = {predicate for predicate, _ in affected_series(tombstones.predicates(min_ns, max_ns), series, select)}
    found = (one for one in tombstones if one.min_ns <= max_ns and one.max_ns >= min_ns and one.predicate in matching)
    return tuple(sorted(repr((one.measurement, one.predicate, one.min_ns, one.max_ns, one.version)) for one in found))


class ValueDeletions:
    """Applies tombstones, given by measurement, to columns whose series were indexed before this object was created."""

    def __init__(self, tombstones: Mapping[str, MeasurementTombstones], catalog: SeriesCatalog) -> None:
        self.tombstones = tombstones
        self._numbers = catalog.fields
        self._select_in = functools.cache(lambda name: functools.cache(catalog.entry(name).index.select))

    def hiding(self, columns: Int64s, min_ns: int, max_ns: int) -> tuple[str, ...]:
        """Return the result of ``hiding`` for all measurements of a shared segment."""
        return tuple(
            one
            for name, at in self._with_tombstones(columns)
            for one in hiding(self.tombstones[name], self._select_in(name), series_of(columns[at]), min_ns, max_ns)
        )

    def live(self, values: ValueTable) -> ValueTable:
        """Return the values that are not deleted."""
        hidden: Bools = np.zeros(len(values), np.bool_)
        for name, at in self._with_tombstones(values.column):
            series, places = np.unique(series_of(values.column[at]), return_inverse=True)
            rows = Rows(places, values.time_ns[at], values.version[at], {})
            times = int(rows.time_ns.min()), int(rows.time_ns.max())
            masks = deletion_masks(self.tombstones[name], series, self._select_in(name), *times)
            hidden[at] = deleted_rows(masks, rows)
        return values.take(~hidden) if hidden.any() else values

    def _with_tombstones(self, columns: Int64s) -> Iterator[tuple[str, slice]]:
        """Yield the runs of adjacent columns that belong to one measurement, if it has tombstones."""
        if self.tombstones:
            measurements = self._numbers.measurements_of(fields_of(columns))
            starts = np.flatnonzero(np.diff(measurements, prepend=-1)).tolist()
            for start, stop in zip(starts, [*starts[1:], len(columns)], strict=False):
                if (name := self._numbers.measurement_name(measurements.item(start))) in self.tombstones:
                    yield name, slice(start, stop)

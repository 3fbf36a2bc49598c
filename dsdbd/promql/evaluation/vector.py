"""The value of an instant vector expression at all steps, and the grouping of its series."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import chain
from operator import itemgetter
from typing import NamedTuple

import numpy as np

from dsdbd.model.columns import Bools, Int64s
from dsdbd.model.metric_storage import NAME_LABEL
from dsdbd.promql.errors import EvaluationError
from dsdbd.promql.labels import Labels, without_name
from dsdbd.promql.reading.runs import Floats
from dsdbd.promql.reading.samples import Samples
from dsdbd.promql.syntax.tree import Grouping

SAME_LABELS = "vector cannot contain metrics with the same labelset"


class Vector(NamedTuple):
    """Distinct series with a row of ``values`` each, and a column for each step.

    ``present`` is the mask of the values that exist, since NaN is a value. The other values are unspecified. Vectors
    share their arrays, so they must not be modified.
    """

    labels: list[Labels]
    values: Floats
    present: Bools

    @staticmethod
    def empty(steps: int) -> Vector:
        """Return a vector without series."""
        return Vector([], np.empty((0, steps)), np.empty((0, steps), np.bool_))

    @staticmethod
    def stacked(vectors: Sequence[Vector]) -> Vector:
        """Return the rows of one or more vectors, without merging equal labels."""
        labels, values, present = zip(*vectors, strict=True)
        return Vector(list(chain.from_iterable(labels)), np.concatenate(values), np.concatenate(present))

    def by_labels(self) -> Vector:
        """Return the series sorted by their labels."""
        count = len(self.labels)
        return self.take(np.array(sorted(range(count), key=self.labels.__getitem__))) if count > 1 else self

    def take(self, rows: Int64s) -> Vector:
        """Return the series at the given indices, in that order."""
        return Vector([self.labels[row] for row in rows.tolist()], self.values[rows], self.present[rows])

    def pruned(self) -> Vector:
        """Return the series that have a value at any step."""
        if np.count_nonzero(self.present) == self.present.size:
            return self
        is_used = self.present.any(axis=1)
        return self if is_used.all() else self.take(np.flatnonzero(is_used))

    def unnamed(self) -> Vector:
        """Return the series without their metric names. Raises EvaluationError like ``merged``."""
        return merged(list(map(without_name, self.labels)), self.values, self.present)

    def distinct_unnamed(self) -> Vector:
        """Return ``unnamed`` for rows that need no merge, which is faster if they belong to one metric."""
        labels = self.labels
        is_named = len(labels) > 1 and all(labels) and labels[0][0][0] == NAME_LABEL
        if is_named and list(map(itemgetter(0), labels)).count(labels[0][0]) == len(labels):
            return self._replace(labels=list(map(itemgetter(slice(1, None)), labels)))
        return self.unnamed()

    def samples(self, times_ms: Int64s) -> Samples:
        """Return the values as samples with the timestamps of the steps."""
        series, steps = self.present.shape
        if np.count_nonzero(self.present) == series * steps:
            time_ms = times_ms if series == 1 else np.tile(times_ms, series)
            return Samples(self.labels, np.arange(0, series * steps + 1, steps), time_ms, self.values.ravel())
        offsets = np.append(0, np.cumsum(self.present.sum(axis=1)))
        time_ms = np.broadcast_to(times_ms, self.present.shape)[self.present]
        return Samples(self.labels, offsets, time_ms, self.values[self.present])


class Groups(NamedTuple):
    """A partition of series. ``of_series`` holds each series' index into ``labels``."""

    labels: list[Labels]
    of_series: Int64s

    @staticmethod
    def of(keys: Iterable[Labels]) -> Groups:
        """Group equal label sets, in the order of their first occurrence."""
        numbers: dict[Labels, int] = {}
        of_series = [numbers.setdefault(key, len(numbers)) for key in keys]
        return Groups(list(numbers), np.array(of_series, np.int64))

    @staticmethod
    def by(labels: Sequence[Labels], grouping: Grouping) -> Groups:
        """Group series by some of their labels."""
        if labels and not grouping.names and not grouping.excludes:
            return Groups([()], np.zeros(len(labels), np.int64))
        return Groups.of(grouping_keys(labels, grouping))

    def order(self) -> tuple[Int64s, Int64s]:
        """Return the series sorted by group, and the position of each group's first series in that order."""
        sizes = np.bincount(self.of_series, minlength=len(self.labels))
        return np.argsort(self.of_series, kind="stable"), np.cumsum(sizes) - sizes

    def counts(self, present: Bools) -> Int64s:
        """Return the number of series that have a value, by group and step."""
        order, starts = self.order()
        counts: Int64s = np.add.reduceat(present[order], starts, axis=0, dtype=np.int64)
        return counts


def grouping_keys(labels: Sequence[Labels], grouping: Grouping) -> list[Labels]:
    """Return the labels by which each series is grouped or matched."""
    names = grouping.names
    if not grouping.excludes:
        return [tuple([pair for pair in one if pair[0] in names]) for one in labels] if names else [()] * len(labels)
    if not names:
        return list(map(without_name, labels))
    names |= {NAME_LABEL}
    return [tuple([pair for pair in one if pair[0] not in names]) for one in labels]


def merged(labels: list[Labels], values: Floats, present: Bools, problem: str = SAME_LABELS) -> Vector:
    """Return a vector in which rows with equal labels are merged.

    Raises EvaluationError with the message ``problem`` if such rows have values at the same step.
    """
    if len(set(labels)) == len(labels):
        return Vector(labels, values, present)
    groups = Groups.of(labels)
    counts = groups.counts(present)
    if counts.max(initial=0) > 1:
        raise EvaluationError(problem)
    joined = np.zeros(counts.shape)
    rows, steps = np.nonzero(present)
    joined[groups.of_series[rows], steps] = values[rows, steps]
    return Vector(groups.labels, joined, counts > 0)

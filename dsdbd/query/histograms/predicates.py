"""Applies tag predicates to bucket series, which are in no index."""

from __future__ import annotations

import numpy as np

from dsdbd.model.columns import Bools, Int64s
from dsdbd.model.metric_storage import BOUND_TAG, INFINITE_BOUND
from dsdbd.model.predicate import (
    EVERY_SERIES,
    AllOf,
    AnyOf,
    TagEquals,
    TagPredicate,
    flattened,
    matches,
    required_values,
)
from dsdbd.model.scan import SeriesSet
from dsdbd.model.series import Series


def tests_bound(predicate: TagPredicate) -> bool:
    """Return True if a predicate can distinguish the buckets of a histogram."""
    if isinstance(predicate, AllOf | AnyOf):
        return any(map(tests_bound, predicate.parts))
    return predicate.key == BOUND_TAG


def allows_finite_bounds(predicate: TagPredicate) -> bool:
    """Return False if no series with a finite bound matches."""
    values = required_values(predicate, BOUND_TAG)
    return values is None or not values <= {"", INFINITE_BOUND}


def of_histograms(predicate: TagPredicate) -> TagPredicate:
    """Return the predicate for the stored series of the native histograms that may have a matching bucket."""
    return flattened(AllOf((_for_any_bound(predicate), TagEquals(BOUND_TAG, INFINITE_BOUND))))


def _for_any_bound(predicate: TagPredicate) -> TagPredicate:
    if not isinstance(predicate, AllOf | AnyOf):
        return EVERY_SERIES if predicate.key == BOUND_TAG else predicate
    parts = tuple(map(_for_any_bound, predicate.parts))
    return EVERY_SERIES if isinstance(predicate, AnyOf) and EVERY_SERIES in parts else type(predicate)(parts)


def matching(predicate: TagPredicate, series: SeriesSet) -> Bools:
    """Return a mask of the matching series among the buckets of the series that ``of_histograms`` selects."""
    parts = predicate.parts if isinstance(predicate, AllOf) else (predicate,)
    return _mask(AllOf(tuple(filter(tests_bound, parts))), series, np.arange(len(series)))


def _mask(predicate: TagPredicate, series: SeriesSet, rows: Int64s) -> Bools:
    if isinstance(predicate, AllOf | AnyOf):
        neutral = isinstance(predicate, AllOf)
        found = np.full(len(rows), neutral)
        for part in predicate.parts:
            if not len(undecided := np.flatnonzero(found == neutral)):
                break
            found[undecided] = _mask(part, series, rows[undecided])
        return found
    if (column := series.tags.get(predicate.key)) is None:
        return np.full(len(rows), matches(predicate, Series("", ())))
    texts = [*column.values, ""]
    if isinstance(predicate, TagEquals):
        accepted = (np.array(texts, object) == np.array(predicate.value, object)) != predicate.negated
    else:
        accepted = np.array([matches(predicate, Series("", ((predicate.key, text),))) for text in texts])
    mask: Bools = accepted[column.codes[rows]]
    return mask

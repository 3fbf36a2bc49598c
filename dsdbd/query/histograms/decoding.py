"""Computes the finite buckets of ``classic_samples`` for many stored histograms at once."""

from __future__ import annotations

import binascii
from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

import numpy as np

from dsdbd.model.columns import Int64s
from dsdbd.model.histograms import messages
from dsdbd.model.histograms.classic import classic_samples
from dsdbd.model.histograms.packing import CUSTOM_BOUNDS, BadHistogram, unpack, validated

_MIN_ROWS_PER_LAYOUT = 4
_MAX_EXACT_COUNT = 2.0**52


class Buckets(NamedTuple):
    """Histograms with equal bounds. ``counts`` has the cumulative counts by histogram and bound."""

    rows: Int64s
    bounds: list[str]
    counts: Any


class BadRow(Exception):
    """A string is not a histogram. The arguments are its index and the reason."""


def decode(texts: Sequence[str]) -> Iterator[Buckets]:
    """Yield the buckets of each string once, in any order. Raises BadRow."""
    by_layout: dict[tuple[bytes, int, int], list[list[float]]] = defaultdict(list)
    for row, text in enumerate(texts):
        try:
            one = messages.Histogram.FromString(binascii.a2b_base64(text, strict_mode=True))
        except (ValueError, messages.DecodeError):
            continue
        if one.sum != one.sum:
            continue
        # Without its numbers, the message describes the layout.
        if one.HasField("count_float"):
            count, zeros, below, above = one.count_float, one.zero_count_float, one.negative_counts, one.positive_counts
            one.count_float = 0
            if zeros:
                one.zero_count_float = 1
        else:
            count, zeros, below, above = one.count_int, one.zero_count_int, one.negative_deltas, one.positive_deltas
            one.count_int = 0
            if zeros:
                one.zero_count_int = 1
        numbers, negative = [row, count, zeros, *below[:], *above[:]], len(below)
        one.sum = one.timestamp = 0
        del below[:], above[:]
        by_layout[one.SerializeToString(), negative, len(numbers) - 3 - negative].append(numbers)
    is_left = np.ones(len(texts), np.bool_)
    for layout, rows in by_layout.items():
        if len(rows) >= _MIN_ROWS_PER_LAYOUT and (found := _together(*layout, np.array(rows, np.float64))) is not None:
            is_left[found.rows] = False
            yield found
    for row in np.flatnonzero(is_left).tolist():
        try:
            bounds, counts = _finite(unpack(texts[row]))
        except BadHistogram as error:
            raise BadRow(row, str(error)) from error
        yield Buckets(np.array([row]), bounds, np.array([counts]))


def _finite(histogram: Any) -> tuple[list[str], list[float]]:
    samples = classic_samples(histogram)[2:-1]
    return [one.bound for one in samples], [one.value for one in samples]


def _together(layout: bytes, negative: int, positive: int, numbers: Any) -> Buckets | None:
    """Decode the histograms of one layout whose buckets add up exactly. Return None for an unusual layout."""
    empty = messages.Histogram.FromString(layout)
    is_float = empty.HasField("count_float")
    if (empty.zero_count_int if is_float else empty.zero_count_float) or empty.negative_counts or empty.positive_counts:
        return None
    has_zeros = int(numbers[0, 2] != 0)
    try:
        # With one observation per bucket, the count at a bound is the number of buckets up to that bound.
        (bounds, places), (bounds_if_empty, _) = (_example(layout, negative, positive, each) for each in (1, 0))
    except BadHistogram:
        return None
    is_complete = empty.schema == CUSTOM_BOUNDS or max(places, default=0) == negative + has_zeros + positive
    if bounds != bounds_if_empty or not is_complete or (np.diff([0, *places]) > 1).any():
        return None
    below, above = numbers[:, 3 : 3 + negative], numbers[:, 3 + negative :]
    if not is_float:
        below, above = below.cumsum(axis=1), above.cumsum(axis=1)
    counts = np.hstack([np.zeros((len(numbers), 1)), below[:, ::-1], numbers[:, 2 : 2 + has_zeros], above])
    with np.errstate(all="ignore"):
        totals = counts.cumsum(axis=1)
    is_exact = (totals[:, -1] == numbers[:, 1]) & (numbers[:, 1] < _MAX_EXACT_COUNT) & (counts >= 0).all(axis=1)
    return Buckets(numbers[is_exact, 0].astype(np.int64), bounds, totals[is_exact][:, np.array(places, np.int64)])


def _example(layout: bytes, negative: int, positive: int, each: int) -> tuple[list[str], list[float]]:
    example = messages.Histogram.FromString(layout)
    if example.negative_deltas or example.positive_deltas:
        raise BadHistogram("it has both integer and float counts")
    example.count_float = 0
    example.negative_counts.extend([each] * negative)
    example.positive_counts.extend([each] * positive)
    return _finite(validated(example))

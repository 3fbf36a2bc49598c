"""Computes the finite buckets of ``classic_samples`` for many stored histograms at once."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

import numpy as np

from dsdbd.model.columns import Int64s
from dsdbd.model.histograms import messages
from dsdbd.model.histograms.classic import classic_samples
from dsdbd.model.histograms.packing import CUSTOM_BOUNDS, BadHistogram, unpack, validated

try:
    from dsdbd.query.histograms.compiled_layouts import by_layout
except ImportError:
    by_layout = None  # type: ignore[assignment]

_MIN_ROWS_PER_LAYOUT = 3
_MAX_EXACT_COUNT = 2.0**52


class Buckets(NamedTuple):
    """Histograms with equal bounds. ``counts`` has the cumulative counts by histogram and bound."""

    rows: Int64s
    bounds: list[str]
    counts: Any


class _Layout(NamedTuple):
    """A message without counts, and the numbers of its buckets."""

    message: bytes
    zero: int
    negative: int
    positive: int

    def example(self, each: int) -> Any:
        example = messages.Histogram.FromString(self.message)
        example.count_float, example.zero_count_float = 0, float(self.zero)
        example.negative_counts.extend([each] * self.negative)
        example.positive_counts.extend([each] * self.positive)
        return validated(example)


class BadRow(Exception):
    """A string is not a histogram. The arguments are its index and the reason."""


def decode(texts: Sequence[str]) -> Iterator[Buckets]:
    """Yield the buckets of each string once, in any order. Raises BadRow."""
    is_left = np.ones(len(texts), np.bool_)
    for key, packed in by_layout(texts).items() if by_layout is not None else ():  # type: ignore[redundant-expr]
        layout = _Layout(*key)
        numbers = np.frombuffer(packed).reshape(-1, 3 + layout.negative + layout.positive)
        if len(numbers) >= _MIN_ROWS_PER_LAYOUT and (found := _together(layout, numbers)) is not None:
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


def _together(layout: _Layout, numbers: Any) -> Buckets | None:
    """Decode the histograms of one layout whose buckets add up exactly. Return None for an unusual layout."""
    try:
        full, empty = layout.example(1), layout.example(0)
    except (BadHistogram, messages.DecodeError):
        return None
    # With one observation per bucket, the count at a bound is the number of buckets up to that bound.
    bounds, places = _finite(full)
    is_complete = full.schema == CUSTOM_BOUNDS or max(places, default=0) == sum(layout[1:])
    if bounds != _finite(empty)[0] or not is_complete or (np.diff([0, *places]) > 1).any():
        return None
    below, above = numbers[:, 3 : 3 + layout.negative], numbers[:, 3 + layout.negative :]
    counts = np.hstack([np.zeros((len(numbers), 1)), below[:, ::-1], numbers[:, 2 : 2 + layout.zero], above])
    with np.errstate(all="ignore"):
        totals = counts.cumsum(axis=1)
    is_exact = (totals[:, -1] == numbers[:, 1]) & (numbers[:, 1] < _MAX_EXACT_COUNT) & (counts >= 0).all(axis=1)
    return Buckets(numbers[is_exact, 0].astype(np.int64), bounds, totals[is_exact][:, np.array(places, np.int64)])

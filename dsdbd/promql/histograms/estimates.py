"""Estimates quantiles, fractions and variances from the buckets of native histograms.

Observations are assumed to be spread evenly over a custom bucket or the zero bucket, and evenly on a logarithmic scale
over an exponential bucket.
"""

from __future__ import annotations

from collections.abc import Callable

import numpy as np

from dsdbd.model.columns import Bools, Int32s, Int64s
from dsdbd.promql.histograms.layout import CUSTOM, Layout
from dsdbd.promql.histograms.references import Floats
from dsdbd.promql.histograms.table import Block, Table


def estimate(table: Table, rows: Int64s, function: Callable[..., Floats], *parameters: Floats) -> Floats:
    """Apply one of this module's functions to rows, with one value of each parameter per row."""
    results = np.empty(len(rows))
    for at, layout, block in table.blocks(rows):
        results[at] = function(layout, block, *(one[at] for one in parameters))
    return results


def unplaced(_: Layout, block: Block) -> Floats:
    """Return the number of observations that are in no bucket."""
    missing: Floats = block.heads["count"] - totals(block, block.counts)
    return missing


def quantile(layout: Layout, block: Block, fractions: Floats) -> Floats:
    """Return a quantile of each histogram."""
    results, sizes = np.zeros(len(fractions)), block.heads["size"]
    count, has_nans = block.heads["count"], np.isnan(block.heads["sum"])
    # A high quantile is counted from the top, which matters if its rank falls between two buckets.
    descends = (fractions >= 0.5) & ~has_nans
    ranks = np.where(descends, 1 - fractions, fractions) * count
    results[has_nans] = np.nan
    widths = np.frexp(sizes)[1]
    for width in np.unique(widths[sizes > 0]).tolist():
        own = np.flatnonzero(widths == width)
        at, passed = _bucket_at_rank(block, own, descends[own], rank := ranks[own])
        passed, within = np.minimum(passed, count[own]), block.counts[at]
        lower, upper, is_linear = occupied(layout, block, block.keys[at], own)
        part = np.where(descends[own], passed - rank, rank - (passed - within)) / within
        if layout.schema == CUSTOM:
            is_open = np.where(lower == -np.inf, upper <= 0, upper == np.inf)
            edge, lower = np.where(lower == -np.inf, upper, lower), np.where(lower == -np.inf, 0.0, lower)
        low, high = np.log2(np.abs(lower)), np.log2(np.abs(upper))
        found = np.where(is_linear, lower + (upper - lower) * part, np.sign(lower) * np.exp2(low + (high - low) * part))
        found = np.where(passed < rank, np.where(has_nans[own], np.nan, upper), found)
        results[own] = np.where(is_open, edge, found) if layout.schema == CUSTOM else found
    return np.select(
        [fractions < 0, fractions > 1, (count == 0) | np.isnan(fractions)], [-np.inf, np.inf, np.nan], results
    )


def _bucket_at_rank(block: Block, own: Int64s, descends: Bools, rank: Floats) -> tuple[Int64s, Floats]:
    """Return the bucket that reaches a rank, or else the final bucket, and the observations up to and including it."""
    starts, sizes, column = block.heads["start"][own], block.heads["size"][own], np.arange(len(own))
    steps = np.arange(int(sizes.max()))[:, None]
    at = np.where(descends, starts + sizes - 1, starts) + np.where(descends, -1, 1) * steps
    counts = np.where(steps < sizes, block.counts.take(at, mode="clip"), 0.0)
    passed = np.cumsum(counts, axis=0)
    is_reached = (passed >= rank) & (counts != 0)
    is_reached[sizes - 1, column] = True
    step = is_reached.argmax(axis=0)
    return at[step, column], passed[step, column]


def occupied(layout: Layout, block: Block, keys: Int32s, owners: Int64s) -> tuple[Floats, Floats, Bools]:
    """Return the bounds of buckets and whether they are linear. A histogram with one sign uses half its zero bucket."""
    lower, upper = layout.bounds(keys)
    zeros = np.flatnonzero(keys == 0)
    heads = block.heads[owners[zeros]]
    has_negative, has_positive = block.keys[heads["start"]] < 0, block.keys[heads["start"] + heads["size"] - 1] > 0
    lower[zeros[has_positive & ~has_negative]] = upper[zeros[has_negative & ~has_positive]] = 0.0
    return lower, upper, ((lower <= 0) & (upper >= 0)) | (layout.schema == CUSTOM)


def fraction(layout: Layout, block: Block, low: Floats, high: Floats) -> Floats:
    """Return the fraction of each histogram's observations between two limits."""
    owners, count = block.owners(), block.heads["count"]
    lower, upper, is_linear = occupied(layout, block, block.keys, owners)
    if layout.schema == CUSTOM:
        lower = np.where((lower <= 0) & (upper >= 0), 0.0, lower)
    placed = np.where(np.isnan(block.heads["sum"]), totals(block, block.counts), count)

    def rank(limits: Floats) -> Floats:
        limit = limits[owners]
        is_reached = lower < limit
        below, at = np.where(is_reached, block.counts, 0.0), np.flatnonzero(is_reached & (limit < upper))
        below[at] *= share_below(limit[at], lower[at], upper[at], is_linear[at])
        is_inside = np.bincount(owners[~is_reached | (limit < upper)], minlength=len(count)) > 0
        return np.where(is_inside, np.minimum(totals(block, below), placed), placed)

    is_undefined = (count == 0) | np.isnan(low) | np.isnan(high)
    return np.select([is_undefined, low >= high], [np.nan, 0.0], (rank(high) - rank(low)) / count)


def share_below(limit: Floats, lower: Floats, upper: Floats, is_linear: Bools) -> Floats:
    """Return the share of each bucket's observations that is below a limit within the bucket."""
    start, end, cut = (np.where(is_linear, one, np.log2(np.abs(one))) for one in (lower, upper, limit))
    return np.where(lower == -np.inf, 1.0, (cut - start) / (end - start))


def variance(layout: Layout, block: Block) -> Floats:
    """Return the variance of each histogram, with all observations of a bucket at its center."""
    lower, upper = layout.bounds(block.keys)
    centers = (lower + upper) / 2 if layout.schema == CUSTOM else np.sign(block.keys) * np.sqrt(np.abs(lower * upper))
    distances = centers - (block.heads["sum"] / block.heads["count"])[block.owners()]
    squares = np.where(block.counts != 0, block.counts * distances * distances, 0.0)
    variances: Floats = totals(block, squares) / block.heads["count"]
    return variances


def totals(block: Block, of_buckets: Floats) -> Floats:
    """Add a value per bucket for each histogram."""
    return np.bincount(block.owners(), of_buckets, len(block.heads)).astype(np.float64, copy=False)

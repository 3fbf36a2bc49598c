"""Converts many native histograms to cumulative counts. ``model.histograms.classic`` is the reference."""

from __future__ import annotations

import math
import sys
from collections.abc import Callable, Iterator

import numpy as np

from dsdbd.model.columns import Int64s
from dsdbd.promql.histograms.layout import CUSTOM, Layout
from dsdbd.promql.histograms.references import Floats
from dsdbd.promql.histograms.table import Block, Table

_ROUNDING_ERROR = 1e-12


def cumulative(table: Table, rows: Int64s, charge: Callable[[int], None]) -> Iterator[tuple[float, Int64s, Floats]]:
    """Yield each finite bound, the positions of the rows that have it, and their counts up to it.

    ``charge`` receives the number of counts before they are computed.
    """
    parts = [(at, layout, block, *_edges(layout, block)) for at, layout, block in table.blocks(rows)]
    custom = [np.array(part[1].custom) for part in parts]
    edges = [np.unique(side) for part in parts for side in part[3:]]
    bounds = np.unique(np.concatenate([*custom, *edges, [sys.float_info.max]]))
    charge(len(bounds) * len(rows))
    added, is_known = np.zeros((len(bounds), len(rows))), np.zeros((len(bounds), len(rows)), np.bool_)
    for at, layout, block, lower, upper in parts:
        owners, ends = at[block.owners()], bounds.searchsorted(upper)
        np.add.at(added.ravel(), ends * len(rows) + owners, block.counts)
        is_known[ends, owners] = is_known[bounds.searchsorted(lower), owners] = True
        is_known[np.ix_(bounds.searchsorted(layout.custom), at)] = True
    is_finite, heads = np.isfinite(bounds), table.heads[rows]
    counts, is_known = np.cumsum(added[is_finite], axis=0), is_known[is_finite]
    # Bounds above the last one can be completed only if its count equals the total exactly.
    is_complete = np.isclose(counts[-1], heads["count"], _ROUNDING_ERROR, 0)
    counts = np.where(is_complete & (counts == counts[-1]), heads["count"], counts)
    # NaN observations are part of the total, but are not in any bucket.
    is_known[-1] |= np.isnan(heads["sum"]) & (counts[-1] < heads["count"]) & (table.shapes(rows)[0] != CUSTOM)
    for bound, own, known in zip(bounds[is_finite].tolist(), counts, is_known, strict=True):
        if len(at := known.nonzero()[0]):
            yield bound, at, own[at]


def _edges(layout: Layout, block: Block) -> tuple[Floats, Floats]:
    """Return the bounds of buckets, such that each excludes its lower bound and is not empty."""
    lower, upper = layout.bounds(block.keys)
    if layout.schema == CUSTOM:
        return lower, upper
    edge, negative_edge = layout.zero_threshold, -(layout.zero_threshold or math.ulp(0.0))
    is_zero = np.maximum(-lower, upper) <= edge
    upper = np.where(block.keys < 0, upper.clip(-sys.float_info.max, negative_edge), upper)
    lower[is_zero], upper[is_zero] = negative_edge, edge
    with np.errstate(all="ignore"):
        lower[lower >= upper] = np.nextafter(upper[lower >= upper], -np.inf)
    return lower, upper

"""Removes the observations on one side of a limit from native histograms."""

from __future__ import annotations

import numpy as np

from dsdbd.model.columns import Bools, Int64s
from dsdbd.promql.histograms.estimates import occupied, share_below, totals
from dsdbd.promql.histograms.references import Floats
from dsdbd.promql.histograms.table import Table


def trimmed(table: Table, rows: Int64s, limits: Floats, *, keeps_lower: bool) -> Int64s:
    """Return the trimmed rows. The sum of a histogram that loses observations is estimated from its buckets."""
    results = np.empty_like(rows)
    for at, layout, whole in table.blocks(rows):
        block = whole.where(whole.counts != 0)
        limit = limits[at][owners := block.owners()]
        lower, upper, is_linear = occupied(layout, block, block.keys, owners)
        is_whole, is_cut = upper <= limit if keeps_lower else lower >= limit, (lower < limit) & (limit < upper)
        # The first custom bucket starts at 0 if it can. Otherwise, an unbounded bucket belongs to its open end.
        start = np.where((lower == -np.inf) & (upper > 0), 0.0, lower)
        is_cut &= (start <= limit) & (np.isfinite(lower) | np.isfinite(upper))
        below = share_below(limit, start, upper, is_linear)
        counts = block.counts * np.where(is_cut, below if keeps_lower else 1 - below, is_whole)
        low, high = (start, np.minimum(upper, limit)) if keeps_lower else (np.maximum(start, limit), upper)
        has_changed = totals(block, np.abs(counts - block.counts)) != 0
        for name, terms in (
            ("count", counts),
            ("sum", np.where(counts != 0, counts * _centers(low, high, is_linear), 0.0)),
        ):
            block.heads[name][has_changed] = totals(block, terms)[has_changed]
        results[at] = table.append(block._replace(counts=counts).where(counts != 0))
    return results


def _centers(lower: Floats, upper: Floats, is_linear: Bools) -> Floats:
    geometric = np.sign(lower) * np.sqrt(np.abs(lower * upper))
    return np.select([lower == -np.inf, upper == np.inf, is_linear], [upper, lower, (lower + upper) / 2], geometric)

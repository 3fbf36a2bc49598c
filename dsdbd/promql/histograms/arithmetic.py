"""Adds, scales and compares the rows of a table. Rows with different layouts are reduced to a common layout first."""

from __future__ import annotations

import math
from typing import Any, NamedTuple

import numpy as np

from dsdbd.model.columns import Bools, Int32s, Int64s
from dsdbd.promql import kernel
from dsdbd.promql.histograms.layout import CUSTOM, Layout
from dsdbd.promql.histograms.references import Floats
from dsdbd.promql.histograms.table import HEAD, Block, Table, portions, starts_of


class Sums(NamedTuple):
    """The rows of the sums that exist, and a mask of their groups. Exponential and custom buckets have no sum."""

    rows: Int64s
    exists: Bools
    has_lost_custom_bounds: bool


def sums(table: Table, rows: Int64s, sizes: Int64s, weights: Floats | None = None) -> Sums:
    """Return the weighted sum of each group of consecutive rows. No group is empty."""
    weights = np.ones(len(rows)) if weights is None else weights
    exists, has_lost = np.ones(len(sizes), np.bool_), False
    if len(table.layouts) > 1 and len(rows):
        is_custom = table.shapes(rows)[0] == CUSTOM
        exists = np.add.reduceat(is_custom, starts_of(sizes), dtype=np.int64) % sizes == 0
        kept = np.repeat(exists, sizes)
        original, weights, sizes = rows[kept], weights[kept], sizes[exists]
        rows = _aligned(table, original, sizes)
        has_lost = bool((is_custom[kept] & (rows != original)).any())
    results, offsets = np.empty(len(sizes), np.int64), np.append(0, np.cumsum(sizes))
    add = kernel.compiled.add_histograms if kernel.IS_COMPILED else _add
    costs = np.add.reduceat(table.heads["size"][rows], offsets[:-1])
    for part in portions(costs):
        table.charge(0, int(costs[part].sum()))
        block = add(table.heads, table.keys, table.counts, rows, weights, offsets[part.start : part.stop + 1])
        results[part] = table.append(Block(*block))
    return Sums(results, exists, has_lost)


def _add(heads: Any, keys: Int32s, counts: Floats, rows: Int64s, weights: Floats, offsets: Int64s) -> Block:
    """Add groups of rows that have one layout each, and omit the empty buckets."""
    results, buckets = [], list[tuple[int, float]]()
    for group in map(slice, offsets[:-1].tolist(), offsets[1:].tolist()):
        members, terms = heads[rows[group]], dict[int, list[float]]()
        for head, weight in zip(members, weights[group].tolist(), strict=True):
            own = slice(head["start"], head["start"] + head["size"])
            for key, count in zip(keys[own].tolist(), counts[own].tolist(), strict=True):
                terms.setdefault(key, []).append(count * weight)
        added = [(key, total) for key in sorted(terms) if (total := _total(terms[key]))]
        totals = [_total((members[name] * weights[group]).tolist()) for name in ("count", "sum")]
        is_gauge = members["is_gauge"].any() or (weights[group] < 0).any()
        results.append((*totals, len(buckets), len(added), members["layout"][0], is_gauge))
        buckets += added
    pairs = np.array(buckets).reshape(-1, 2)
    return Block(np.array(results, HEAD), pairs[:, 0].astype(np.int32), pairs[:, 1].copy())


def _total(terms: list[float]) -> float:
    return math.fsum(terms) if math.isfinite(plain := sum(terms)) else plain


def scaled(table: Table, rows: Int64s, operation: np.ufunc, operands: Floats) -> Int64s:
    """Return rows multiplied or divided by a number each. Division by zero leaves only the zero bucket."""
    results = np.empty_like(rows)
    for at, _, block in table.blocks(rows):
        own = operands[at]
        for name in ("count", "sum"):
            block.heads[name] = operation(block.heads[name], own)
        block.heads["is_gauge"] |= own < 0
        operation(block.counts, of_buckets := np.repeat(own, block.heads["size"]), out=block.counts)
        kept = ((block.counts != 0) & (of_buckets != 0)) | (block.keys == 0)
        results[at] = table.append(block if kept.all() else block.where(kept))
    return results


def rescale(table: Table, added: Sums, operation: np.ufunc, operands: Floats) -> None:
    """Multiply or divide new sums, which nothing refers to yet, by a positive number each."""
    if len(added.rows):
        heads = table.heads[added.rows[0] : added.rows[-1] + 1]
        counts = table.counts[heads["start"][0] : heads["start"][-1] + heads["size"][-1]]
        operation(counts, np.repeat(operands, heads["size"]), out=counts)
        for name in ("count", "sum"):
            heads[name] = operation(heads[name], operands)


def means(table: Table, rows: Int64s, sizes: Int64s) -> Sums:
    """Return the mean of each group of consecutive rows."""
    weights = 0.5 ** np.ceil(np.log2(sizes))  # A power of two prevents an overflow without rounding.
    added = sums(table, rows, sizes, np.repeat(weights, sizes))
    rescale(table, added, np.divide, (sizes * weights)[added.exists])
    return added


def are_equal(table: Table, left: Int64s, right: Int64s) -> Bools:
    """Return for each pair whether its histograms have the same layout and observations."""
    first, second = table.heads[left], table.heads[right]
    equal: Bools = first["layout"] == second["layout"]
    for name in ("count", "sum"):
        equal &= (first[name] == second[name]) | (np.isnan(first[name]) & np.isnan(second[name]))
    return equal & ~_decreases(table, left, right) & ~_decreases(table, right, left)


def are_resets(table: Table, previous: Int64s, current: Int64s) -> Bools:
    """Return for each pair whether ``current`` cannot result from adding observations to ``previous``."""
    resets: Bools = table.heads["count"][current] < table.heads["count"][previous]
    at = np.flatnonzero(table.heads["layout"][current] != table.heads["layout"][previous])
    if len(at):
        is_custom = table.shapes(current[at])[0] == CUSTOM
        is_comparable = is_custom == (table.shapes(previous[at])[0] == CUSTOM)
        resets[at[~is_comparable]] = True
        at, previous, current = at[is_comparable], previous.copy(), current.copy()
        pairs = _aligned(table, np.column_stack([previous[at], current[at]]).ravel(), np.full(len(at), 2))
        # An exponential histogram becomes finer only when it starts again.
        resets[at] |= (pairs[1::2] != current[at]) & ~is_custom[is_comparable]
        previous[at], current[at] = pairs[::2], pairs[1::2]
    return resets | _decreases(table, previous, current)


def _decreases(table: Table, previous: Int64s, current: Int64s) -> Bools:
    """Return for each pair whether the count of any key is lower in ``current``."""
    table.charge(0, int(table.heads["size"][current].sum()) // 4)
    if kernel.IS_COMPILED:
        return kernel.compiled.decreases(table.heads, table.keys, table.counts, previous, current)
    rows, weights = np.column_stack([previous, current]).ravel(), np.tile([-1.0, 1.0], len(current))
    changes = _add(table.heads, table.keys, table.counts, rows, weights, np.arange(0, len(rows) + 1, 2))
    return np.bincount(changes.owners()[changes.counts < 0], minlength=len(current)) > 0


def _aligned(table: Table, rows: Int64s, sizes: Int64s) -> Int64s:
    """Replace rows with coarser copies, so that each group has one layout."""
    numbers, starts = table.heads["layout"][rows], starts_of(sizes)
    is_mixed = np.minimum.reduceat(numbers, starts) != np.maximum.reduceat(numbers, starts)
    at, rows = np.flatnonzero(np.repeat(is_mixed, sizes)), rows.copy()
    targets = np.repeat(_common_layouts(table, rows[at], sizes[is_mixed]), sizes[is_mixed])
    for target in np.unique(targets).tolist():
        chosen = at[(targets == target) & (numbers[at] != target)]
        distinct, inverse = np.unique(rows[chosen], return_inverse=True)
        rows[chosen] = _reduced(table, distinct, target)[inverse]
    return rows


def _common_layouts(table: Table, rows: Int64s, sizes: Int64s) -> Int64s:
    """Return the number of the finest layout that can express all rows of each group."""
    starts, (schemas, own) = starts_of(sizes), table.shapes(rows)
    thresholds = np.maximum.reduceat(own, starts)
    while True:  # A zero bucket grows until it no longer ends within a bucket that has observations.
        needed = np.repeat(thresholds, sizes)
        narrower = np.flatnonzero(own < needed)
        for at, layout, block in table.blocks(rows[narrower]):
            (near, far), owners = layout.bounds(np.abs(block.keys)), narrower[at][block.owners()]
            is_cut = (near < needed[owners]) & (block.counts != 0)
            np.maximum.at(needed, owners[is_cut], far[is_cut])
        if not ((widened := np.maximum.reduceat(needed, starts)) > thresholds).any():
            break
        thresholds = widened
    layouts = list(map(Layout, np.minimum.reduceat(schemas, starts).tolist(), thresholds.tolist()))
    for group in np.flatnonzero(schemas[starts] == CUSTOM).tolist():
        numbers = set(table.heads["layout"][rows[starts[group] : starts[group] + sizes[group]]].tolist())
        shared = set.intersection(*(set(table.layouts[number].custom) for number in numbers))
        layouts[group] = Layout(CUSTOM, 0.0, tuple(sorted(shared)))
    return np.array(list(map(table.number, layouts)), np.int64)


def _reduced(table: Table, rows: Int64s, target: int) -> Int64s:
    results = np.empty_like(rows)
    for at, layout, block in table.blocks(rows):
        keys = layout.keys_in(table.layouts[target], block.keys)
        is_first = np.ones(len(keys), np.bool_)
        is_first[1:] = (np.diff(keys) != 0) | (np.diff(block.owners()) != 0)
        heads = block.where(is_first).heads
        heads["layout"] = target
        results[at] = table.append(
            Block(heads, keys[is_first], np.add.reduceat(block.counts, np.flatnonzero(is_first)))
        )
    return results

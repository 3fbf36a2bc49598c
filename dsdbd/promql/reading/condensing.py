"""Converts all samples of a selection to stretches once the shard owners have returned some of them in that form."""

from __future__ import annotations

import numpy as np

from dsdbd.promql.labels import BOUND_LABEL, DELTA, Labels, label_value
from dsdbd.promql.reading.runs import SAMPLE_BYTES, FoundSamples, Runs
from dsdbd.promql.reading.samples import is_stale
from dsdbd.promql.reading.selection import Selection
from dsdbd.promql.reading.stretches import STRETCH_COST, Stretches, in_order, of_samples
from dsdbd.storage.blocks.row_ranges import expand
from dsdbd.storage.nonblocking import check_may_scan
from dsdbd.system.memory import query_memory


def as_stretches(found: FoundSamples, selection: Selection, max_cost: int) -> FoundSamples | None:
    """Return a response with one sorted list of stretches, or None if the samples must be read again as they are."""
    cost = found.cost() + (STRETCH_COST - 1) * sum(len(runs.values) for runs in found.runs)
    if found.histograms or found.packed or found.downsampled_ns or cost > max_cost:
        return None
    check_may_scan(cost)
    query_memory.reserve(cost * SAMPLE_BYTES // 2)

    def is_selected(labels: Labels) -> bool:  # Owners always add le="+Inf".
        return selection.accepts(BOUND_LABEL, label_value(labels, BOUND_LABEL))

    parts = [*found.stretches, *(_of_runs(runs, selection.function) for runs in found.runs)]
    ordered = in_order(parts, is_selected if selection.on(BOUND_LABEL) else None)
    if ordered is None or any(DELTA in labels for labels in ordered.labels):
        return None
    return FoundSamples(native_histograms=found.native_histograms, stretches=[ordered])


def _of_runs(runs: Runs, function: str) -> Stretches:
    rows, series = expand(runs.starts, runs.ends), np.repeat(np.arange(len(runs.labels)), runs.ends - runs.starts)
    kept = ~is_stale(runs.values[rows])
    return of_samples(runs.labels, series[kept], runs.time_ns[rows[kept]], runs.values[rows[kept]], function)

"""Decodes the native histograms in the responses of the shard owners."""

from __future__ import annotations

from itertools import compress

import numpy as np
from msgspec.structs import replace

from dsdbd.model.metric_storage import NAME_LABEL
from dsdbd.promql.histograms.decoding import Packed, decode
from dsdbd.promql.histograms.references import is_histogram, references, rows_of
from dsdbd.promql.histograms.table import Table
from dsdbd.promql.labels import BOUND_LABEL, label_value
from dsdbd.promql.reading.metric_names import returns_native
from dsdbd.promql.reading.runs import SAMPLE_BYTES, FoundSamples, Runs
from dsdbd.promql.reading.selection import Selection
from dsdbd.storage.nonblocking import check_may_scan
from dsdbd.system.memory import query_memory


def unpacked(found: FoundSamples, selection: Selection | None, table: Table) -> FoundSamples:
    """Add the packed histograms to a table, and their references to the runs. Raises EvaluationError and WouldBlock.

    With a ``selection``, the histograms that it does not get as such are dropped.
    """
    if not found.has_packed_histograms():
        return replace(found, packed=[])
    cost = sum(packed.cost() for _, packed in found.packed)
    check_may_scan(cost // 2)
    query_memory.reserve((table.cells + cost) * SAMPLE_BYTES)
    first, added = int(decode(table, Packed.joined([packed for _, packed in found.packed]))[0]), []
    for runs, packed in found.packed:
        values = np.where(is_histogram(runs.values), references(rows_of(runs.values) + first), runs.values)
        added.append(runs._replace(values=values))
        first += packed.histograms
    if selection is not None and selection.exact_names() is None:
        added = [_selected(runs, selection) for runs in added]
    return replace(found, runs=found.runs + added, packed=[], table=table, table_cost=cost)


def _selected(runs: Runs, selection: Selection) -> Runs:
    """Drop the histograms that an owner returned only because a batch excludes the name of their classic buckets."""
    kept = [
        bool(label_value(labels, BOUND_LABEL)) or returns_native(selection, label_value(labels, NAME_LABEL))
        for labels in runs.labels
    ]
    return runs._replace(labels=list(compress(runs.labels, kept)), starts=runs.starts[kept], ends=runs.ends[kept])

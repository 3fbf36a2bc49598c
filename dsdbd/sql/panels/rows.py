"""Builds the result of a panel from partial aggregates, as DuckDB would. This module performs no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import numpy as np
import pyarrow as pa

from dsdbd.query.time_zones import SECOND_NS

if TYPE_CHECKING:
    from dsdbd.query.execution.aggregate_state import AggregateStates
    from dsdbd.sql.panels.panel import Output, Panel

_WHOLE = pa.decimal128(38, 0)
TYPES = {
    "tag": (pa.string(),),
    "time": (pa.timestamp("us", "UTC"),),
    "epoch": (pa.float64(), _WHOLE),
    "rows": (pa.int64(),),
    "count": (pa.int64(),),
    "sum": (pa.float64(), _WHOLE),
    "avg": (pa.float64(),),
    "low": (pa.float64(), pa.int64()),
    "high": (pa.float64(), pa.int64()),
}
"""The Arrow types in which each kind of column can be built."""


def result_rows(panel: Panel, schema: Any, states: AggregateStates | None, *, is_grouped: bool) -> Any:
    """Return the record batch for a panel's partial aggregates, which are None if no point matches."""
    if states is None:
        values = [[0 if one.kind in ("rows", "count") else None] * (not is_grouped) for one in panel.outputs]
        return pa.RecordBatch.from_arrays(list(map(pa.array, values, schema.types)), schema=schema)
    rows = np.lexsort([_sort_key(states, *key) for key in reversed(panel.order)]) if panel.order else None
    if panel.limit is not None:
        rows = (np.arange(len(states)) if rows is None else rows)[: panel.limit]
    ordered = states if rows is None else states.take(rows)
    columns = [_column(ordered, output, kind) for output, kind in zip(panel.outputs, schema.types, strict=True)]
    return pa.RecordBatch.from_arrays(columns, schema=schema)


def _sort_key(states: AggregateStates, key: Output, is_descending: bool) -> Any:
    if key.kind != "tag":
        return -states.bucket if is_descending else states.bucket
    texts, codes = states.groups.texts[key.position], states.groups.codes[key.position][states.group]
    # The texts are sorted, and an absent tag is the empty string. NULL sorts last.
    return codes if texts[0].as_py() else np.where(codes, codes, len(texts))


def _column(states: AggregateStates, output: Output, kind: Any) -> Any:
    at = output.position
    match output.kind:
        case "tag":
            texts = states.groups.texts[at]
            if len(texts) == 1:
                return pa.repeat(texts[0] if texts[0].as_py() else pa.scalar(None, kind), len(states))
            codes = states.groups.codes[at][states.group]
            return texts.take(pa.array(codes, mask=None if texts[0].as_py() else codes == 0))
        case "time":
            return pa.array(states.bucket // 1_000, kind)
        case "epoch":
            return pa.array(states.bucket // SECOND_NS).cast(kind)
        case "rows":
            return pa.array(states.columns["n"].values)
        case "count":
            return pa.array(states.counts(at))
    counts = states.counts(at)
    empty = None if counts.all() else counts == 0
    if output.kind in ("low", "high"):
        return pa.array(states.columns[f"{at}:{output.kind}"].values, mask=empty)
    sums = states.columns[f"{at}:sum"].values + 0  # DuckDB's sums start at 0, so they are never -0.
    if output.kind == "avg":
        return pa.array(sums / (counts if empty is None else np.maximum(counts, 1)), mask=empty)
    return pa.array(sums, mask=empty).cast(kind)

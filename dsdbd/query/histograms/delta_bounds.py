"""Gives delta histograms that are stored as native histograms a count at each bound that a query names.

Successive points of such a series have different bounds, so a sum would otherwise omit some of them.
"""

from __future__ import annotations

import numpy as np

from dsdbd.errors import RequestError
from dsdbd.model.field_type import FieldType
from dsdbd.model.histograms.classic import bound_text
from dsdbd.model.metric_storage import BOUND_TAG, VALUE, is_bound_field
from dsdbd.model.predicate import TagPredicate, required_values
from dsdbd.query.histograms.bucket_series import Batch
from dsdbd.query.histograms.decoding import Buckets


def with_named_bounds(batch: Batch, predicate: TagPredicate, *, is_summed: bool) -> Batch:
    """Add the known counts at the bounds in a predicate. Raises RequestError if a sum would be incomplete."""
    is_delta = np.array([one.tag("temporality") == "delta" for one in batch.series])[batch.series_of]
    totals = batch.chunk.fields.get(VALUE)
    if not is_delta.any() or totals is None or totals.type is not FieldType.FLOAT:
        return batch
    if (texts := required_values(predicate, BOUND_TAG)) is None and is_summed:
        raise _unknown_sum(batch, "each point has its own bounds")
    named = [text for text in texts or () if is_bound_field(text) and bound_text(float(text)) == text]
    added = []
    for one in batch.decoded:
        rows, missing = one.rows[is_delta[one.rows]], sorted(set(named).difference(one.bounds))
        counts = np.column_stack([np.zeros(len(rows)), one.counts[is_delta[one.rows]], totals.values[batch.rows[rows]]])
        places = np.searchsorted(list(map(float, one.bounds)), list(map(float, missing)))
        is_known = counts[:, places] == counts[:, places + 1]
        if is_summed and not is_known.all():
            raise _unknown_sum(batch, f"the bound {missing[is_known.all(axis=0).argmin()]} lies inside a bucket")
        added.append(Buckets(rows, missing, np.where(is_known, counts[:, places], np.nan)))
    return batch._replace(decoded=batch.decoded + added)


def _unknown_sum(batch: Batch, reason: str) -> RequestError:
    return RequestError(
        f'the buckets of the delta histogram "{batch.series[0].measurement}" cannot be added up, because {reason}; '
        "name bounds that are powers of two, as in WHERE le = '1' OR le = '4', or use PromQL"
    )

"""Gives delta histograms that are stored as native histograms the same bounds in every point.

Successive points of such a series have different bounds, so a sum would otherwise omit some of them.
"""

from __future__ import annotations

import numpy as np

from dsdbd.errors import RequestError
from dsdbd.model.field_type import FieldType
from dsdbd.model.histograms.classic import bound_text
from dsdbd.model.histograms.completion import POWERS_OF_TWO, counts_at
from dsdbd.model.metric_storage import BOUND_TAG, VALUE, is_bound_field
from dsdbd.model.predicate import TagPredicate, required_values
from dsdbd.query.histograms.bucket_series import Batch
from dsdbd.query.histograms.decoding import Buckets


def with_common_bounds(batch: Batch, predicate: TagPredicate, *, is_summed: bool) -> Batch:
    """Use the bounds that a predicate names, or else powers of two. Raises RequestError for an incomplete sum."""
    is_delta = np.array([one.tag("temporality") == "delta" for one in batch.series])[batch.series_of]
    totals = batch.chunk.fields.get(VALUE)
    if not is_delta.any() or totals is None or totals.type is not FieldType.FLOAT:
        return batch
    texts = POWERS_OF_TWO if (required := required_values(predicate, BOUND_TAG)) is None else required
    named = sorted({text for text in texts if is_bound_field(text) and bound_text(float(text)) == text})
    decoded = []
    for one in batch.decoded:
        rows = one.rows[chosen := is_delta[one.rows]]
        counts = counts_at(named, one.bounds, one.counts[chosen], totals.values[batch.rows[rows]])
        is_known = ~np.isnan(counts)
        if is_summed and not is_known.all():
            raise RequestError(
                f'the buckets of the delta histogram "{batch.series[0].measurement}" cannot be added up, because the '
                f"bound {named[is_known.all(axis=0).argmin()]} lies inside a bucket; name bounds at which its buckets "
                "end, as in WHERE le = '1' OR le = '4', or use PromQL"
            )
        decoded.append(Buckets(rows, named, counts))
        if not chosen.all():
            decoded.append(Buckets(one.rows[~chosen], one.bounds, one.counts[~chosen]))
    return batch._replace(decoded=decoded)

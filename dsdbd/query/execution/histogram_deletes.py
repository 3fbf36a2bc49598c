"""Rejects a delete that selects only some buckets of a native histogram, which is stored as one row."""

from __future__ import annotations

from collections.abc import Callable, Sequence

import numpy as np

from dsdbd.errors import RequestError
from dsdbd.model.columns import Bools
from dsdbd.model.metric_storage import NATIVE, VALUE
from dsdbd.model.predicate import EVERY_SERIES
from dsdbd.model.scan import ScanChunk, ScanRequest
from dsdbd.query.execution.scan import ScannedRows
from dsdbd.query.histograms.bucket_series import batches
from dsdbd.query.histograms.delta_bounds import with_common_bounds
from dsdbd.query.histograms.predicates import matching, of_histograms
from dsdbd.query.logical_plan import MeasurementPlan, SelectPlan, predicate_from_wire
from dsdbd.query.shard_reader import ShardReader
from dsdbd.query.tables.groups import group_series


def check_whole_histograms(plan: SelectPlan, readers: Sequence[ShardReader], cancelled: Callable[[], bool]) -> None:
    """Raise RequestError unless a plan selects either all or none of the buckets of each native histogram."""
    (measurement,) = plan.sources[0].measurements
    predicate = predicate_from_wire(measurement.predicate)
    request = ScanRequest(
        measurement=measurement.name,
        predicate=of_histograms(predicate),
        min_ns=plan.min_ns,
        max_ns=plan.max_ns,
        fields=sorted({NATIVE, VALUE, *measurement.filter_fields}),
    )
    for chunk in (chunk for reader in readers for chunk in reader.scan(request)):
        is_deleted = _is_selected(measurement, chunk)
        for batch in batches(chunk, cancelled):
            common = with_common_bounds(batch, predicate, is_summed=False)
            both = batch if common is batch else batch._replace(decoded=batch.decoded + common.decoded)
            buckets, rows = both.buckets(EVERY_SERIES)
            if len(rows) and len(split := rows[_is_selected(measurement, buckets) != is_deleted[rows]]):
                raise RequestError(
                    "nothing was deleted: the condition selects only some buckets of the native histogram in "
                    f'"{measurement.name}" at time {chunk.time_ns[split[0]]}, but its buckets are stored together; '
                    "select histograms by time and by tags other than le, or add histograms=classic to the remote "
                    "write URL to store the buckets of future histograms separately"
                )


def _is_selected(measurement: MeasurementPlan, chunk: ScanChunk) -> Bools:
    runs = chunk.run_series
    found = matching(predicate_from_wire(measurement.predicate), chunk.series)[runs].repeat(chunk.run_lengths())
    if measurement.filter is not None:
        groups = group_series(chunk.series, ())[0]
        rows = ScannedRows(chunk, groups, None, runs, np.zeros_like(runs), chunk.run_starts, chunk.time_ns)
        found &= rows.matches(measurement.filter)
    return found

"""Runs a plan on local shards by scanning them, filtering the rows and reducing them to one partial result."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence

import numpy as np
from msgspec.structs import replace

from dsdbd.influxql.durations import format_duration
from dsdbd.model.columns import Column
from dsdbd.model.field_type import FieldType
from dsdbd.model.summary_fields import intervals_in, may_have_summaries
from dsdbd.query.cancel import QueryCancelled
from dsdbd.query.execution.aggregate_scan import aggregate_every_row, aggregate_rows
from dsdbd.query.execution.aggregate_state import AggregateStates
from dsdbd.query.execution.partial_result import PartialCollector, PartialResult
from dsdbd.query.execution.raw_points import raw_point_table
from dsdbd.query.execution.row_batches import scan_every_row
from dsdbd.query.execution.scan import ScannedRows
from dsdbd.query.execution.stored_scan import scan_class
from dsdbd.query.execution.summary_scan import SummaryScan
from dsdbd.query.logical_plan import MeasurementPlan, SelectPlan, SourcePlan, predicate_from_wire
from dsdbd.query.plan.subquery_scope import read_range
from dsdbd.query.schema import shard_schema
from dsdbd.query.shard_reader import ShardReader
from dsdbd.query.summaries.influxql import is_copy
from dsdbd.query.tables.groups import group_series

ESTIMATE = "the result is an estimate"
"""The part of a warning that tells that an owner estimates points."""
_MIN_MEASUREMENTS_FOR_COMBINED_SCAN = 16


def run_partial(
    plan: SelectPlan,
    source: tuple[str, str],
    readers: Sequence[ShardReader],
    cancelled: Callable[[], bool],
    most_rows: int = 0,
    *,
    with_summaries: bool = False,
) -> PartialResult:
    """Run a plan on shards of one database and retention policy. This blocks, so call it in a worker thread.

    ``with_summaries`` must be true if the shards may have downsampling summaries.

    Raises:
        QueryCancelled: ``cancelled`` returned True.
        TooManyRows: The result exceeds ``most_rows`` (0 means no limit) or contains very long strings.
        RequestError: The query exceeds the limit on rows in memory.
    """
    collected = PartialCollector(plan, most_rows)
    measurements = _measurements(plan, source)
    if with_summaries and (plan.calls or plan.demands) and not is_copy(plan):
        measurements = _add_summarized(collected, measurements, readers, cancelled)
    are_many = len(measurements) >= _MIN_MEASUREMENTS_FOR_COMBINED_SCAN
    # Finish one reader before the next, so that measurements that share a file are read together.
    for reader in readers:
        others = _add_small(plan, measurements, reader, collected) if are_many else None
        for measurement in measurements if others is None or others else ():
            if (rest := reader if others is None else others.get(measurement.name)) is None:
                continue
            read_plan = _from_bucket_start(plan) if measurement.windows else plan
            lower, upper = read_range(read_plan)
            within = rest.between(lower, upper)
            if within is None:
                continue
            if cancelled():
                raise QueryCancelled("query interrupted")
            for rows in ScannedRows.read(plan, measurement, within, lower, upper):
                _add(collected, read_plan, rows, (lower, upper), all_rows=measurement.derived)
                if cancelled():
                    raise QueryCancelled("query interrupted")
    return collected.result()


def _add(
    collected: PartialCollector, plan: SelectPlan, rows: ScannedRows, scanned: tuple[int, int], *, all_rows: bool
) -> None:
    if plan.calls:
        collected.add(*aggregate_rows(plan, rows, scanned))
    else:
        collected.add(None, [raw_point_table(plan, rows, all_rows=all_rows)])


def _add_summarized(
    collected: PartialCollector,
    measurements: Sequence[MeasurementPlan],
    readers: Sequence[ShardReader],
    cancelled: Callable[[], bool],
    *,
    every_row: bool = False,
) -> list[MeasurementPlan]:
    """Add the measurements that have downsampling summaries to ``collected``, and return the remaining measurements."""
    plan, summarized = collected.plan, set()
    for name, _, scan, reader in _summary_scans(plan, measurements, readers, "aggregates" if every_row else "select"):
        if cancelled():
            raise QueryCancelled("query interrupted")
        summarized.add(name)
        tables = ((None, [raw_point_table(plan, rows, all_rows=False)]) for rows in scan.rows(reader))
        for states, points in scan.reduce(reader) if plan.calls or every_row else tables:
            collected.add(states, points)
            if cancelled():
                raise QueryCancelled("query interrupted")
    return [one for one in measurements if one.name not in summarized]


def _summary_scans(
    plan: SelectPlan, measurements: Sequence[MeasurementPlan], readers: Sequence[ShardReader], kind: str
) -> Iterator[tuple[str, int, SummaryScan, ShardReader]]:
    """Yield the name, the downsampling interval and a scan for each reader of each measurement that has summaries."""
    readers = [within for reader in readers if (within := reader.between(*read_range(plan))) is not None]
    schemas = shard_schema(readers, [one.name for one in measurements])
    for one in measurements:
        if one.name in schemas and may_have_summaries(stored := schemas[one.name].fields):
            scan = scan_class(plan)(plan, one, stored, every_row=kind != "select", is_aggregate=kind == "aggregates")
            interval_ns = max(intervals_in(stored), default=0)
            yield from ((one.name, interval_ns, scan, reader) for reader in readers)


def review_summaries(
    plan: SelectPlan, source: tuple[str, str], readers: Sequence[ShardReader], cancelled: Callable[[], bool], kind: str
) -> str:
    """Return a warning if a read of the kind ``select``, ``rows`` or ``aggregates`` would use estimated points.

    Raises NeedsRawPoints if they would be misleading, and QueryCancelled.
    """
    warning, measurements = "", _measurements(plan, source)
    if plan.demands is not None and plan.demands.used_series:
        measurements = [
            replace(one, predicate=["and", one.predicate, plan.demands.used_series]) for one in measurements
        ]
    for name, interval_ns, scan, reader in _summary_scans(plan, measurements, readers, kind):
        if cancelled():
            raise QueryCancelled("query interrupted")
        if scan.review(reader, is_estimate=bool(warning)) and not warning:
            interval = format_duration(interval_ns)
            is_stored = plan.demands is not None and plan.demands.reads_stored
            result = "each summary counts as one point, or as a whole in one bucket" if is_stored else ESTIMATE
            effect = f"where {result}; for exact results, aggregate by multiples of {interval} in UTC"
            if is_copy(plan):
                effect = "and a time bound or a condition divides a summary, which is selected by its last point"
            warning = f'measurement "{name}" is downsampled to {interval} in part of the time range, {effect}'
    return warning


def _add_small(
    plan: SelectPlan, measurements: Sequence[MeasurementPlan], reader: ShardReader, collected: PartialCollector
) -> Mapping[str, ShardReader] | None:
    """Scan the small measurements together and add their rows to ``collected``.

    Return readers for the remaining measurements, or None if a combined scan is not possible. The overhead of scanning
    a measurement separately equals the cost of thousands of rows.
    """
    first = measurements[0]
    if any(one.filter is not None or one.derived or one.predicate != first.predicate for one in measurements):
        return None
    refs = {ref for ref in (*plan.refs, *(call.ref for call in plan.calls)) if ref.type not in ("tag", "unknown")}
    if len({ref.name for ref in refs}) < len(refs) or any(ref.is_exact for ref in refs):
        return None  # a combined scan converts each field to a single type
    scanned = read_range(plan)
    found, left = ScannedRows.read_combined(plan, measurements, reader, *scanned)
    for rows in found:
        _add(collected, plan, rows, scanned, all_rows=False)
    return left


def _from_bucket_start(plan: SelectPlan) -> SelectPlan:
    """Extend a plan's time range to the start of its first bucket, which subquery rows may use as their timestamp."""
    if not plan.interval_ns or not plan.bounded_below:
        return plan
    return replace(plan, min_ns=plan.bucket_start(plan.min_ns))


def run_aggregates(
    plan: SelectPlan,
    source: tuple[str, str],
    readers: Sequence[ShardReader],
    cancelled: Callable[[], bool],
    most_rows: int = 0,
    *,
    with_summaries: bool = False,
) -> PartialResult:
    """Aggregate with SQL semantics: every row that passes the filter counts, regardless of which fields it has.

    The state ``n`` is the row count of each group, so the plan does not need any calls. Raises the same errors as
    ``run_partial``.
    """
    collected = PartialCollector(plan, most_rows)
    if with_summaries:
        raw = _add_summarized(collected, _measurements(plan, source), readers, cancelled, every_row=True)
        plan = replace(plan, sources=[SourcePlan(*source, raw)])
    for rows in scan_every_row(plan, source, readers, cancelled):
        collected.add(aggregate_every_row(plan, rows), [])
    return collected.result()


def run_groups(
    plan: SelectPlan, source: tuple[str, str], readers: Sequence[ShardReader], cancelled: Callable[[], bool]
) -> PartialResult:
    """List the GROUP BY groups of a plan in these shards, as aggregate states that count each group's series.

    Some groups may have no points in the plan's time range. Raises QueryCancelled.
    """
    collected = PartialCollector(plan)
    for measurement in _measurements(plan, source):
        for reader in readers:
            if cancelled():
                raise QueryCancelled("query interrupted")
            within = reader.between(plan.min_ns, plan.max_ns)
            if within is None:
                continue
            series = within.series(measurement.name, predicate_from_wire(measurement.predicate))
            if len(series):
                groups, group = group_series(series, plan.dimensions)
                counts = np.bincount(group, minlength=len(groups))
                numbers = np.arange(len(groups), dtype=np.int32)
                no_bucket = np.zeros(len(groups), dtype=np.int64)
                columns = {"n": Column(FieldType.INTEGER, counts)}
                collected.add(AggregateStates(groups, numbers, no_bucket, columns), [])
    return collected.result()


def _measurements(plan: SelectPlan, source: tuple[str, str]) -> list[MeasurementPlan]:
    found = []
    for one in plan.sources:
        if (one.database, one.policy) == source:
            found += one.measurements
    return found

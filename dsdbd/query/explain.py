"""Formatting of a query plan as text for EXPLAIN."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from dsdbd.influxql.durations import format_duration, format_months
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS, format_rfc3339nano
from dsdbd.query.logical_plan import CallPlan, MeasurementPlan, SelectPlan, SourcePlan
from dsdbd.query.paging.pager import paginate
from dsdbd.query.paging.steps import Fetch, RowEstimate
from dsdbd.query.plan.subqueries import NestedPlan
from dsdbd.query.plan.subquery_scope import is_subquery, read_range
from dsdbd.query.schema import Schemas
from dsdbd.text.counts import quantity

_INDENT = "  "
_MAX_LISTED_RANGES = 5
"""The maximum number of time ranges that EXPLAIN lists for a plan."""


def explain_plan(
    nested: NestedPlan,
    schemas: Schemas,
    shards: Mapping[tuple[str, str], Sequence[str]],
) -> Iterator[str]:
    """Yield the EXPLAIN lines for a plan, followed by the indented lines for its subqueries.

    ``shards`` maps each (database, retention policy) pair to one descriptive line per shard.
    """
    plan = nested.plan
    yield f"columns: {', '.join(column.name for column in plan.columns)}"
    if plan.calls:
        yield f"functions: {', '.join(map(_call_text, plan.calls))}"
    carried = [f"{ref.name}::{ref.type}" for ref in plan.refs if ref.type != "unknown"]
    if carried:
        yield f"{'auxiliary fields' if plan.calls else 'reads'}: {', '.join(carried)}"
    ranges = [_range_text(*read_range(part)) for part in plan.by_time()]
    yield f"time: {', '.join(ranges[:_MAX_LISTED_RANGES])}{', …' if len(ranges) > _MAX_LISTED_RANGES else ''}"
    yield from _group_lines(plan)
    if not plan.sources:
        yield "nothing is read: the SELECT clause contains no fields"
    elif not nested.inner:
        yield f"fetch: {_paging_text(plan, schemas)}"
    for source in plan.sources:
        if not is_subquery(source.database):
            yield from _source_lines(plan, source, schemas, shards.get((source.database, source.policy), ()))
    for number, inner in enumerate(nested.inner):
        if not nested.reads(number):
            yield f"subquery {number + 1}: not read"
            continue
        filtered = any(_is_filtered(plan, number))
        yield f"subquery {number + 1}: read by this query{(' and filtered by WHERE' if filtered else '')}"
        for line in explain_plan(inner, schemas, shards):
            yield _INDENT + line


def _is_filtered(plan: SelectPlan, number: int) -> Iterator[bool]:
    for source in plan.sources:
        if is_subquery(source.database) and source.policy == str(number):
            for measurement in source.measurements:
                yield measurement.filter is not None


def _call_text(call: CallPlan) -> str:
    text = call.ref.name if call.function == "raw" else f"{call.function}({call.ref.name})"
    for transform in call.transforms:
        text = f"{transform.name}({text})"
    return text


def _group_lines(plan: SelectPlan) -> Iterator[str]:
    parts = []
    if plan.interval_ns and plan.calls:
        interval = format_months(plan.months) if plan.months else format_duration(plan.interval_ns)
        parts.append(f"time({interval}) fill({plan.fill})")
    parts += plan.dimensions
    if parts:
        yield f"group by: {', '.join(parts)}"
    cut = [(name, value) for name in ("limit", "offset", "slimit", "soffset") if (value := getattr(plan, name))]
    if cut:
        yield ", ".join(f"{name} {value}" for name, value in cut)


def _paging_text(plan: SelectPlan, schemas: Schemas) -> str:
    step = next(paginate(plan, schemas), None)
    if not isinstance(step, Fetch):
        return "nothing, because no shard has rows in this time range"
    if step.groups or step.plan != plan:
        return "in pages, as the client reads"
    return "in one request" if not step.most_rows else f"in one request, or in pages above {step.most_rows} rows"


def _source_lines(
    plan: SelectPlan,
    source: SourcePlan,
    schemas: Schemas,
    shards: Sequence[str],
) -> Iterator[str]:
    counts = f"{quantity(len(source.measurements), 'measurement')}, {quantity(len(shards), 'shard')}"
    yield f"source {source.database}.{source.policy}: {counts}"
    for measurement in source.measurements:
        extents = schemas[source.database, source.policy][measurement.name].extents
        rows = round(RowEstimate(extents, *read_range(plan)).rows)
        yield f"{_INDENT}{measurement.name}: about {quantity(rows, 'row')}{_condition_text(measurement)}"
    for line in shards:
        yield _INDENT + line


def _condition_text(measurement: MeasurementPlan) -> str:
    parts = []
    if measurement.predicate != ["and"]:
        parts.append("series selected by tags")
    if measurement.filter is not None:
        parts.append("rows filtered")
    return f" before WHERE, {', '.join(parts)}" if parts else ""


def _range_text(low_ns: int, high_ns: int) -> str:
    low = "earliest" if low_ns <= MIN_TIME_NS else format_rfc3339nano(low_ns)
    high = "latest" if high_ns >= MAX_TIME_NS else format_rfc3339nano(high_ns)
    return f"{low} to {high}"

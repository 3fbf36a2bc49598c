"""Verifies a downsampled shard by running the same aggregate queries on it and on the raw points."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

import numpy as np

from dsdbd.model.field_type import FieldType, exact_cast
from dsdbd.model.metric_storage import is_marker
from dsdbd.model.predicate import EVERY_SERIES
from dsdbd.model.scan import MeasurementSummary
from dsdbd.model.summary_fields import is_summary_field
from dsdbd.query.execution.aggregate_state import AggregateStates, concat_states
from dsdbd.query.execution.shard_runner import run_partial
from dsdbd.query.functions.aggregates import INPUT_TYPES
from dsdbd.query.logical_plan import CallPlan, MeasurementPlan, Ref, SelectPlan, SourcePlan, predicate_to_wire
from dsdbd.query.schema import shard_schema
from dsdbd.query.shard_reader import ShardReader

_FUNCTIONS = ("count", "first", "last", "min", "max", "sum", "stddev")
_MAX_STATES = 1 << 17
_TOLERANCE = 1e-10
"""The allowed difference between sums of floats that were added in different orders, relative to the values."""


def find_difference(
    raw: ShardReader, downsampled: ShardReader, interval_ns: int, cancelled: Callable[[], bool]
) -> str | None:
    """Describe a field whose aggregates differ in any series and interval, or return None. Raises QueryCancelled."""
    for name in sorted({*raw.measurements(), *downsampled.measurements()}):
        stored = raw.summary(name)
        if not stored.fields and downsampled.summary(name).fields:
            return f'measurement "{name}"'
        sources = [SourcePlan("", "", [MeasurementPlan(name, predicate_to_wire(EVERY_SERIES))])]
        for low, high in _windows(raw, name, interval_ns):
            for calls in _calls(stored):
                plan = SelectPlan(low, high, sources, [], [], calls, sorted(stored.tags), interval_ns=interval_ns)
                with np.errstate(all="ignore"):
                    expected, found = (
                        run_partial(plan, ("", ""), [reader], cancelled, with_summaries=True).states
                        for reader in (raw, downsampled)
                    )
                    if not _are_equal(calls, expected, found):
                        return f'field "{calls[0].ref.name}" of measurement "{name}"'
    return None


def _windows(reader: ShardReader, name: str, interval_ns: int) -> Iterator[tuple[int, int]]:
    """Split a measurement's time range into whole intervals, so that each part has a bounded number of results."""
    for schema in (one for one in shard_schema([reader], [name]).values() if one.extents):
        min_ns, max_ns = min(one.min_ns for one in schema.extents), max(one.max_ns for one in schema.extents)
        first, end = min_ns // interval_ns, max_ns // interval_ns + 1
        states = min(len(reader.series(name, EVERY_SERIES)) * (end - first), sum(one.rows for one in schema.extents))
        step = max((end - first) * _MAX_STATES // max(states, 1), 1)
        for number in range(first, end, step):
            yield max(number * interval_ns, min_ns), min((number + step) * interval_ns - 1, max_ns)


def _calls(stored: MeasurementSummary) -> Iterator[list[CallPlan]]:
    """Yield the function calls for each field and type. The values of a field's types are counted separately."""
    for field, widest in stored.fields.items():
        if is_summary_field(field):
            continue
        functions = ("last",) if is_marker(field) else _FUNCTIONS
        for kind in {widest} | set(stored.changed.get(field, {}).values()) - {FieldType.INTEGER}:
            yield [CallPlan(one, Ref(field, kind.value)) for one in functions if kind in INPUT_TYPES[one]]
        if len(kinds := set(stored.changed.get(field, {}).values())) > 1:
            yield from ([CallPlan("count", Ref(field, exact_cast(kind)))] for kind in kinds)


def _are_equal(calls: list[CallPlan], expected: AggregateStates | None, found: AggregateStates | None) -> bool:
    if expected is None or found is None:
        return expected is found
    both, size = concat_states([expected, found]), len(expected)
    exact: list[Any] = [both.group, both.bucket, *([both.counts(0)] if calls[0].function == "count" else [])]
    if not all(np.array_equal(values[:size], values[size:]) for values in exact):
        return False
    for name, column in both.columns.items():
        state, first, second = name.rpartition(":")[2], column.values[:size], column.values[size:]
        if column.type is FieldType.FLOAT and state in ("sum", "m2"):
            is_equal = _are_close(expected, first, second, is_squared=state == "m2")
        else:
            is_equal = state == "n" or np.array_equal(first, second)
        if not is_equal:
            return False
    return True


def _are_close(expected: AggregateStates, first: Any, second: Any, *, is_squared: bool) -> bool:
    extremes = [column.values for name, column in expected.columns.items() if name.endswith((":low", ":high"))]
    allowed = _TOLERANCE * np.abs(np.array(extremes, np.float64)).max(axis=0) * expected.counts(0)
    difference = np.sqrt(first) - np.sqrt(second) if is_squared else first - second
    return bool(((np.abs(difference) <= allowed) | ~np.isfinite(first)).all())

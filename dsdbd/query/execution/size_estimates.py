"""Estimates whether a query step is cheap enough to run on the event loop. Data reads have a separate limit."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from dsdbd.influxql import ast
from dsdbd.limits import SMALL_RESPONSE_CELLS
from dsdbd.query.functions.transforms import FORECASTS, INDICATORS

if TYPE_CHECKING:
    from dsdbd.query.execution.partial_result import PartialResult
    from dsdbd.query.logical_plan import SelectPlan
    from dsdbd.query.schema import Schemas

_MAX_ENCODED_BYTES = 4_096
"""The maximum encoded size of a small statement or plan, a proxy for its number of columns and conditions."""
_MAX_MEASUREMENTS = 4
_MAX_FIELDS = 256
_MAX_PARTIAL_BYTES = 32 * SMALL_RESPONSE_CELLS
_MAX_WINDOW = 64
_SLOW_TRANSFORMS = FORECASTS | INDICATORS
_encoder = msgspec.msgpack.Encoder()


def is_small_statement(select: ast.Select) -> bool:
    """Return True if a statement is short and reads only a few measurements, without regexes or subqueries."""
    for source in select.sources:
        if type(source) is not ast.Measurement or source.regex is not None:
            return False
    return len(select.sources) <= _MAX_MEASUREMENTS and len(_encoder.encode(select)) <= _MAX_ENCODED_BYTES


def is_small_schema(schemas: Schemas) -> bool:
    """Return True if the schemas are small enough that wildcards expand to only a few columns."""
    names = 0
    for found in schemas.values():
        for one in found.values():
            names += len(one.fields) + len(one.tags)
    return names <= _MAX_FIELDS


def is_small_plan(plan: SelectPlan) -> bool:
    """Return True if a plan is simple enough that its cost depends only on the number of values that it reads.

    Such a plan has few measurements, columns and conditions.
    """
    measurements = 0
    for source in plan.sources:
        measurements += len(source.measurements)
    return measurements <= _MAX_MEASUREMENTS and len(_encoder.encode(plan)) <= _MAX_ENCODED_BYTES


def is_small_result(plan: SelectPlan, partial: PartialResult) -> bool:
    """Return True if a small plan's result has few final rows, including the rows that ``fill()`` adds."""
    lead = rows = groups = size_bytes = 0
    for call in plan.calls:
        for one in call.transforms:
            if one.name in _SLOW_TRANSFORMS or (one.name == "moving_average" and one.arg > _MAX_WINDOW):
                return False
            lead = max(lead, call.lead_buckets)
    for part in (partial.states, *partial.tables):
        if part is not None:
            rows, groups = rows + len(part.group), max(groups, len(part.groups.name_codes))
            size_bytes += part.size_bytes()
    if plan.interval_ns and plan.fill != "none":
        rows = max(rows, ((plan.max_ns - plan.min_ns) // plan.interval_ns + 1 + lead) * groups)
    return rows * (len(plan.columns) + 1) <= SMALL_RESPONSE_CELLS and size_bytes <= _MAX_PARTIAL_BYTES

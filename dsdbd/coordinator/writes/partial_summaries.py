"""Decides whether a delete would remove only some of the points that a summary stands for. Performs no I/O.

A row whose row count is 0 shares its raw rows with a later row of its interval, so they must be deleted together.
"""

from __future__ import annotations

from functools import reduce
from typing import TYPE_CHECKING, Any

import numpy as np

from dsdbd.errors import RequestError
from dsdbd.meta.state import lookups
from dsdbd.model.field_type import FieldType
from dsdbd.model.predicate import EVERY_SERIES
from dsdbd.model.series import Series
from dsdbd.model.summary_fields import interval_of, state_field
from dsdbd.model.timestamps import format_rfc3339nano
from dsdbd.query import MAX_NS, MIN_NS, Deletion, MeasurementSchema, ValueDeletion
from dsdbd.query.logical_plan import Expr, FieldLeaf, Lit, Op, fields_in
from dsdbd.query.plan.conditions import RowCondition
from dsdbd.query.summaries.stored_rows import interval_end

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

    from dsdbd.meta.state import RetentionPolicy
    from dsdbd.model.columns import Bools

_NEGATED = {"=": "!=", "!=": "=", "<": ">=", ">=": "<", ">": "<=", "<=": ">", "AND": "OR", "OR": "AND"}
_MIRRORED = {"<": ">", "<=": ">=", ">": "<", ">=": "<="}


def ranges_to_check(policy: RetentionPolicy, wanted: Deletion | ValueDeletion) -> set[tuple[int, int]]:
    """Return the inclusive time ranges that contain every summary that a delete may split."""
    copied = set(map(interval_of, policy.schema.get(wanted.measurement) or ()))
    ranges = set()
    for bound_ns in (one for one in (wanted.min_ns, wanted.max_ns + 1) if MIN_NS < one <= MAX_NS):
        group = lookups.group_for_time(policy, bound_ns)
        if cut := [one for one in (*copied, group.downsampled_ns if group else 0) if one and bound_ns % one]:
            ranges.add((max(min(bound_ns - bound_ns % one for one in cut), MIN_NS), interval_end(bound_ns, cut)))
    if isinstance(wanted, Deletion):
        return ranges
    bounds = [wanted.min_ns, wanted.max_ns, *(bound for one in ranges for bound in one)]
    groups = lookups.groups_overlapping(policy, wanted.min_ns, wanted.max_ns)
    return {(min(bounds), max(bounds))} if any(copied) or any(one.downsampled_ns for one in groups) else set()


class SummaryCheck:
    """Checks the summaries of one measurement. Rows arrive as record batches of the time, the tags and ``columns``."""

    def __init__(self, wanted: Deletion | ValueDeletion, schema: MeasurementSchema) -> None:
        self._wanted, self._schema = wanted, schema
        self._condition = (
            wanted.condition if isinstance(wanted, ValueDeletion) else RowCondition(wanted.predicate or EVERY_SERIES)
        )
        self._row_counts = sorted(filter(interval_of, schema.fields))
        self._ages = self._states(["firstage"], schema.fields)
        self.columns = [*self._row_counts, *self._ages, *self._states(["count"], self._condition.fields)]
        self._has_matches = False

    def scans(self) -> Iterator[tuple[RowCondition, Callable[[Sequence[Any]], None]]]:
        """Yield the rows to read in turn, each with a function that raises RequestError if they prevent the delete."""
        condition = self._condition.filter
        is_summary, is_shared = (
            _any(Op(op, FieldLeaf(name), Lit(count)) for name in self._row_counts)
            for op, count in (("!=", 1), ("=", 0))
        )
        if condition is None:
            yield self._where(is_summary), self._require_whole
            return
        may_match = Op("AND", is_summary, self._may_be(condition, True))
        yield self._where(may_match), self._require_whole
        if self._has_matches:
            yield self._where(Op("OR", Op("AND", may_match, self._may_be(condition, False)), is_shared)), self._reject
        elif len(self._condition.fields) > 1:
            yield self._where(Op("AND", is_shared, _has_operand(condition))), self._reject

    def _where(self, condition: Expr) -> RowCondition:
        return RowCondition(self._condition.predicate, condition, self._condition.fields)

    def _states(self, states: Sequence[str], fields: Iterable[str]) -> list[str]:
        names = (state_field(state, field, kind) for field in fields for state in states for kind in FieldType)
        return [name for name in names if name in self._schema.fields]

    def _may_be(self, condition: Expr, outcome: bool) -> Expr:
        """Return a filter for the summaries in which a condition may have the given outcome for some point."""
        match condition:
            case Op("AND" | "OR" as op, lhs, rhs):
                return Op(op if outcome else _NEGATED[op], self._may_be(lhs, outcome), self._may_be(rhs, outcome))
            case Op(op, Lit() as value, FieldLeaf() as field) if op in _NEGATED:
                return self._may_be(Op(_MIRRORED.get(op, op), field, value), outcome)
            case Op(op, FieldLeaf(name), Lit(int() | float()) as value) if op in _NEGATED:
                op = op if outcome else _NEGATED[op]
                if op == "=" and not isinstance(value.value, bool):
                    is_between = Op("AND", Op("<=", FieldLeaf(name), value), Op(">=", FieldLeaf(name), value))
                    return self._may_be(is_between, True)
                # An extreme is not stored if it equals the last value.
                return _any(Op(op, FieldLeaf(one), value) for one in (name, *self._states(["min", "max"], [name])))
        return _any([Op("=", condition, Lit(outcome)), *map(self._varies, fields_in(condition))])

    def _varies(self, field: str) -> Expr:
        """Return a filter for the summaries whose points may not all have the last value."""
        is_string, is_constant = (
            _has_operand(FieldLeaf(state_field(state, field, FieldType.STRING))) for state in ("count", "steps")
        )
        extremes = [_has_operand(FieldLeaf(name)) for name in self._states(["min", "max"], [field])]
        return _any([Op("AND", is_string, Op("=", is_constant, Lit(False))), *extremes])

    def _reject(self, batches: Sequence[Any]) -> None:
        self._require_whole(batches, is_undecided=True)

    def _require_whole(self, batches: Sequence[Any], *, is_undecided: bool = False) -> None:
        wanted = self._wanted
        for batch in filter(len, batches):
            columns = dict(zip(self.columns, batch.columns[-len(self.columns) :], strict=True))
            values = {name: column.fill_null(0).to_numpy() for name, column in columns.items()}
            time_ns = last_ns = batch.column(0).to_numpy()
            first_ns = time_ns - reduce(np.maximum, (values[name] for name in self._ages), 0)
            for name in self._row_counts:
                is_shared = columns[name].fill_null(1).to_numpy() == 0
                last_ns = np.where(is_shared, time_ns + (-1 - time_ns) % interval_of(name), last_ns)
            is_touched = (first_ns <= wanted.max_ns) & (last_ns >= wanted.min_ns)
            is_split: Bools = (first_ns < wanted.min_ns) | (last_ns > wanted.max_ns) | is_undecided
            rows = sum(values[name] for name in self._row_counts)
            for field in self._condition.fields:  # A point without the field does not match.
                is_split |= np.maximum(sum(values[name] for name in self._states(["count"], [field])), 1) != rows
            self._has_matches |= bool(is_touched.any())
            for row in np.flatnonzero(is_touched & is_split)[:1].tolist():
                raise self._error(batch, row, int(first_ns[row]), int(last_ns[row]))

    def _error(self, batch: Any, row: int, first_ns: int, last_ns: int) -> RequestError:
        tags = ((key, batch.column(at)[row].as_py()) for at, key in enumerate(sorted(self._schema.tags), 1))
        series = Series(self._wanted.measurement, tuple(pair for pair in tags if pair[1])).key().decode()
        span = f"from {format_rfc3339nano(first_ns)} to {format_rfc3339nano(last_ns)}"
        if self._condition.filter is None:
            return RequestError(
                f"cannot delete part of the interval {span}, because series {series} is downsampled there; choose time "
                "bounds outside of that interval"
            )
        return RequestError(
            f"cannot delete by field value, because series {series} is downsampled {span}, and the condition may "
            "match only some of those points; exclude that series or time range"
        )


def _any(conditions: Iterable[Expr]) -> Expr:
    return reduce(lambda lhs, rhs: Op("OR", lhs, rhs), conditions)


def _has_operand(expr: Expr) -> Expr:
    """Return a filter for the rows that have a value for any field of an expression."""
    return _any(Op("=", field, field) for field in map(FieldLeaf, fields_in(expr)))

"""Prepared plans: a plan is made once and then bound to other times and tag values of the same statement.

Only literals in WHERE may change, and they may only set the time range and the tag values that select series. A
statement with literals of another meaning is not prepared. The same applies to the current time: a statement that uses
``now()`` or ``today()`` for anything but its time range is not prepared.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from typing import Final, Literal, NamedTuple

import msgspec
from msgspec.structs import replace

from dsdbd.errors import RequestError
from dsdbd.influxql import ast, parse
from dsdbd.influxql.query_template import Literal as Changing
from dsdbd.influxql.query_template import marked_literal, split_literals, with_marks
from dsdbd.influxql.where import is_one_range, literal_range, mirrored, split_condition
from dsdbd.model.field_type import FieldType
from dsdbd.model.predicate import AllOf, AnyOf, TagEquals, TagMatches, TagPredicate
from dsdbd.model.scan import Extent
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS, looks_like_time
from dsdbd.query.functions.aggregates import partial_form
from dsdbd.query.functions.transforms import FORECASTS
from dsdbd.query.logical_plan import (
    Expr,
    Lit,
    MathCall,
    MeasurementPlan,
    Op,
    SelectPlan,
    predicate_from_wire,
    predicate_to_wire,
)
from dsdbd.query.schema import MeasurementSchema

_AND: Final = "AND"
_MAX_INT64: Final = 2**63 - 1


class _NotPreparable(Exception):
    """The statement has a literal that cannot be bound."""


PreparedForm = Literal["states", "points"]


class TimeBound(NamedTuple):
    """A comparison ``time op literal``; ``slot``: number of the literal."""

    op: str
    slot: int


class PreparedPlan(msgspec.Struct, frozen=True):
    """A plan, and where the literals of its statement enter it.

    ``bounds`` and ``times``: the time comparisons of WHERE, joined by AND: those with a literal, and the others.
    ``tags``: the predicate with the tag values of the first statement; ``tag_slots``: their literals, in order.
    ``kinds``: of each literal, whether it is a string. ``form``: what the partial result consists of: a state
    of each call for each group and GROUP BY time bucket, or points as they are stored; None for anything else.
    ``has_upper_bound``: whether WHERE specifies the end of the time range.
    """

    plan: SelectPlan
    schema: MeasurementSchema
    bounds: tuple[TimeBound, ...]
    times: ast.Expr | None
    tags: TagPredicate
    tag_slots: tuple[int, ...]
    kinds: tuple[bool, ...]
    form: PreparedForm | None
    has_upper_bound: bool

    @property
    def place(self) -> tuple[str, str]:
        """Database and retention policy of the measurement."""
        source = self.plan.sources[0]
        return source.database, source.policy

    @property
    def measurement(self) -> str:
        """Name of the measurement of the first text."""
        return self.plan.sources[0].measurements[0].name

    def schema_with(self, extents: tuple[Extent, ...]) -> MeasurementSchema:
        """The schema of the plan, with other extents."""
        return MeasurementSchema(self.schema.fields, self.schema.tags, extents)

    def fits(self, fields: Mapping[str, FieldType], tags: AbstractSet[str]) -> bool:
        """Whether a shard with these fields and tags would give the same plan."""
        return self.schema.fields == fields and self.schema.tags == tags

    def bind(self, values: Sequence[Changing], measurement: str, now_ns: int) -> SelectPlan | None:
        """The plan of another text of the template; None when a literal that has to be a time is not one."""
        times = self.time_range(values, now_ns)
        return None if times is None else self.plan_for(times, measurement or self.measurement, self.predicate(values))

    def time_range(self, values: Sequence[Changing], now_ns: int) -> tuple[int, int] | None:
        """The inclusive times of a text; None when a literal that has to be a time is not one."""
        if _kinds(values) != self.kinds:
            return None
        try:
            spans = [literal_range(op, _time(values[slot])) for op, slot in self.bounds]
            if self.times is not None:
                spans.append(split_condition(self.times, now_ns)[1])
        except RequestError:
            return None
        lows = [span.min_ns for span in spans if span.min_ns is not None]
        highs = [span.max_ns for span in spans if span.max_ns is not None]
        open_end = now_ns if self.plan.interval_ns else MAX_TIME_NS
        return max(MIN_TIME_NS, *lows, MIN_TIME_NS), min(MAX_TIME_NS, *highs, MAX_TIME_NS) if highs else open_end

    def plan_for(self, times: tuple[int, int], measurement: str, predicate: TagPredicate) -> SelectPlan:
        """The plan for other times, another measurement and other series."""
        source = self.plan.sources[0]
        other = replace(source.measurements[0], name=measurement, predicate=predicate_to_wire(predicate))
        return replace(self.with_times(times), sources=[replace(source, measurements=[other])])

    def with_times(self, times: tuple[int, int]) -> SelectPlan:
        """The plan for other times."""
        return replace(self.plan, min_ns=times[0], max_ns=times[1])

    def predicate(self, values: Sequence[Changing]) -> TagPredicate:
        """The predicate with other tag values."""
        return _with_values(self.tags, iter([str(values[slot]) for slot in self.tag_slots]))


def _time(value: Changing) -> Changing:
    """A literal that stands for a time; raises RequestError for any other."""
    if looks_like_time(value) if isinstance(value, str) else value <= _MAX_INT64:
        return value
    raise RequestError(f"{value!r} is not a time")


def _kinds(values: Sequence[Changing]) -> tuple[bool, ...]:
    return tuple([type(value) is str for value in values])


def prepare(
    select: ast.Select, plan: SelectPlan, schema: MeasurementSchema, text: str, now_ns: int
) -> PreparedPlan | None:
    """Prepare a plan; None if the statement cannot be prepared.

    ``schema``: of the one measurement it reads. ``text``: of the statement, with plain literals. ``now_ns``: the time
    with which the plan was made.
    """
    if not _is_preparable(select, plan) or not is_one_range(select.condition, now_ns):
        return None
    measurement = plan.sources[0].measurements[0]
    _, values, name = split_literals(text)
    slots = _LiteralSlots(values)
    marked = parse(with_marks(text))[0]
    assert isinstance(marked, ast.Select), "only its numbers are others"
    try:
        if marked.condition is not None:
            slots.take(marked.condition)
    except _NotPreparable:
        return None
    if slots.taken != len(values) or _compares_strings(measurement.filter):
        return None
    tags = predicate_from_wire(measurement.predicate)
    if list(_tag_values(tags)) != [values[slot] for slot in slots.tags]:
        return None
    prepared = PreparedPlan(
        plan,
        # A shard adds new fields and tags to those that it gave.
        MeasurementSchema(dict(schema.fields), frozenset(schema.tags), schema.extents),
        tuple(slots.bounds),
        slots.times,
        tags,
        tuple(slots.tags),
        _kinds(values),
        _form(plan, measurement),
        split_condition(select.condition, now_ns)[1].max_ns is not None,
    )
    return prepared if prepared.bind(values, name, now_ns) == plan else None


def _form(plan: SelectPlan, measurement: MeasurementPlan) -> PreparedForm | None:
    if measurement.filter is not None or any(call.transforms for call in plan.calls):
        return None
    if plan.calls and not plan.refs and all(partial_form(plan, call) == "states" for call in plan.calls):
        return "states"
    is_edge = len(plan.calls) == 1 and plan.calls[0].function in ("first", "last") and not plan.interval_ns
    return "points" if is_edge or not plan.calls else None


def _is_preparable(select: ast.Select, plan: SelectPlan) -> bool:
    """Whether the statement reads one measurement by name, and the current time sets its time range only."""
    if len(select.sources) != 1 or select.target is not None or select.timezone is not None:
        return False
    source = select.sources[0]
    if not isinstance(source, ast.Measurement) or source.regex is not None:
        return False
    if len(plan.sources) != 1 or len(plan.sources[0].measurements) != 1 or plan.timezone:
        return False
    if any(map(_uses_clock, (*(field.expr for field in select.fields), *select.dimensions, select.condition))):
        return False
    measurement: MeasurementPlan = plan.sources[0].measurements[0]
    # The planner seeds each sample with the current time, so a plan with one cannot be reused.
    if measurement.derived or any(call.function == "sample" for call in plan.calls):
        return False
    # Forecasts take long, and prepared plans run on the event loop.
    return all(transform.name not in FORECASTS for call in plan.calls for transform in call.transforms)


def _uses_clock(expr: ast.Expr | None) -> bool:
    """Return whether an expression reads the current time outside of a comparison with ``time``."""
    match expr:
        case ast.ParenExpr(inner):
            return _uses_clock(inner)
        case ast.BinaryExpr(_, lhs, rhs) if not (_is_time(lhs) or _is_time(rhs)):
            return _uses_clock(lhs) or _uses_clock(rhs)
        case ast.Call(name, args):
            return name in ("now", "today") or any(map(_uses_clock, args))
    return False


class _LiteralSlots:
    """Assigns the literals of a WHERE to times and tags, in order; its long numbers are marked.

    ``times``: the time comparisons without a literal, joined by AND, because all of them are one range.
    """

    def __init__(self, values: Sequence[Changing]) -> None:
        self._values = values
        self.taken = 0
        self.bounds: list[TimeBound] = []
        self.times: ast.Expr | None = None
        self.tags: list[int] = []

    def take(self, expr: ast.Expr) -> None:
        """Visit a condition; raises _NotPreparable."""
        match expr:
            case ast.ParenExpr(inner):
                self.take(inner)
            case ast.BinaryExpr("AND" | "OR", lhs, rhs):
                self.take(lhs)
                self.take(rhs)
            case ast.BinaryExpr(op, lhs, rhs) if _is_time(lhs) or _is_time(rhs):
                literal = _literal(rhs if _is_time(lhs) else lhs)
                if literal is not None:
                    self.bounds.append(TimeBound(op if _is_time(lhs) else mirrored(op), self._next(literal)))
                elif _has_literal(expr):
                    raise _NotPreparable
                else:
                    self.times = expr if self.times is None else ast.BinaryExpr(_AND, self.times, expr)
            case ast.BinaryExpr("=" | "!=", ast.VarRef(), ast.StringLiteral(text)):
                self.tags.append(self._next(text))
            case _ if _has_literal(expr):
                raise _NotPreparable

    def _next(self, literal: Changing) -> int:
        """The next slot; ``literal`` is its string, or the mark of its number."""
        slot = self.taken
        if slot >= len(self._values) or literal != (self._values[slot] if isinstance(literal, str) else slot):
            raise _NotPreparable
        self.taken += 1
        return slot


def _is_time(expr: ast.Expr) -> bool:
    return type(expr) is ast.VarRef and expr.name.lower() == "time"


def _literal(expr: ast.Expr) -> Changing | None:
    """The string, or the mark of the number, that an expression is."""
    match expr:
        case ast.StringLiteral(text):
            return text
        case ast.IntegerLiteral(value) | ast.DurationLiteral(value):
            return marked_literal(value)
    return None


def _has_literal(expr: ast.Expr) -> bool:
    """Whether an expression may contain a literal that changes."""
    match expr:
        case ast.BinaryExpr(_, lhs, rhs):
            return _has_literal(lhs) or _has_literal(rhs)
        case ast.ParenExpr(inner):
            return _has_literal(inner)
        case ast.Call(_, args):
            return bool(args)
    return _literal(expr) is not None


def _tag_values(predicate: TagPredicate) -> Iterator[str]:
    """Tag values that a predicate compares with, in order."""
    match predicate:
        case TagEquals(_, value, _):
            yield value
        case AllOf(parts) | AnyOf(parts):
            for part in parts:
                yield from _tag_values(part)


def _with_values(predicate: TagPredicate, values: Iterator[str]) -> TagPredicate:
    """Replace the tag values of a predicate, in order."""
    if isinstance(predicate, TagEquals):
        return TagEquals(predicate.key, next(values), predicate.negated)
    if isinstance(predicate, TagMatches):
        return predicate
    return type(predicate)(tuple([_with_values(part, values) for part in predicate.parts]))


def _compares_strings(expr: Expr | None) -> bool:
    """Whether a row filter contains a string."""
    match expr:
        case Lit(value):
            return isinstance(value, str)
        case Op(_, lhs, rhs):
            return _compares_strings(lhs) or _compares_strings(rhs)
        case MathCall(_, args):
            return any(map(_compares_strings, args))
    return False

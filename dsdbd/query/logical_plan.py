"""The serializable plan of a SELECT, which is sent as MessagePack so that all shard owners run the same plan.

The names, order and tags of the struct fields are a wire format shared by nodes of different versions. Add new fields
at the end, with a default.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from itertools import pairwise
from typing import Any, Literal, TypeAlias

import msgspec
import numpy as np

from dsdbd.decoding import msgpack_decoder
from dsdbd.errors import CorruptData
from dsdbd.model.columns import Int64s
from dsdbd.model.field_type import EXACT_CASTS, FieldType
from dsdbd.model.predicate import AllOf, AnyOf, TagEquals, TagMatches, TagPredicate
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.query.calendar_buckets import CalendarBuckets, ValueTime
from dsdbd.query.time_zones import SECOND_NS, bucket_bounds, day_start, has_local_days, uniform_offset, zone_offsets


class Lit(msgspec.Struct, tag="lit", array_like=True, frozen=True):
    """A constant value in a plan expression."""

    value: bool | int | float | str


class Pattern(msgspec.Struct, tag="regex", array_like=True, frozen=True):
    """A regular expression in RE2 syntax, the right side of ``=~`` and ``!~``."""

    text: str


class Slot(msgspec.Struct, tag="slot", array_like=True, frozen=True):
    """A plan expression that refers, by index, to one of the plan's function calls or field and tag references."""

    kind: Literal["call", "ref"]
    index: int


class FieldLeaf(msgspec.Struct, tag="field", array_like=True, frozen=True):
    """A reference to a field in a row filter."""

    name: str


class TagLeaf(msgspec.Struct, tag="tag", array_like=True, frozen=True):
    """A reference to a tag in a row filter. It evaluates to an empty string if the series does not have the tag."""

    name: str


class Op(msgspec.Struct, tag="op", array_like=True, frozen=True):
    """A binary operation."""

    op: str
    lhs: Expr
    rhs: Expr


class MathCall(msgspec.Struct, tag="math", array_like=True, frozen=True):
    """A call of a scalar math function, such as ``abs``."""

    name: str
    args: list[Expr]


_COMPARISONS: dict[str, type[TagEquals | TagMatches]] = {"=": TagEquals, "~": TagMatches}
_COMPARISON_TYPES = (str, str, str, bool)
_NO_LEAD_BUCKETS = frozenset({"cumulative_sum", "holt_winters", "holt_winters_with_fit"})

Expr: TypeAlias = Lit | Pattern | Slot | FieldLeaf | TagLeaf | Op | MathCall


def nodes_in(expr: Expr) -> Iterator[Expr]:
    """Yield an expression and all its parts, from left to right."""
    yield expr
    for operand in (expr.lhs, expr.rhs) if isinstance(expr, Op) else expr.args if isinstance(expr, MathCall) else ():
        yield from nodes_in(operand)


def slots_in(expr: Expr) -> list[Slot]:
    """Return the calls and references that a result column uses."""
    return [one for one in nodes_in(expr) if isinstance(one, Slot)]


def fields_in(expr: Expr) -> frozenset[str]:
    """Return the fields that a row filter reads."""
    return frozenset(one.name for one in nodes_in(expr) if isinstance(one, FieldLeaf))


def map_slots(expr: Expr, convert: Callable[[Slot], Slot]) -> Expr:
    """Return an expression in which each slot is converted."""
    match expr:
        case Slot():
            return convert(expr)
        case Op(operator, lhs, rhs):
            return Op(operator, map_slots(lhs, convert), map_slots(rhs, convert))
        case MathCall(function, arguments):
            return MathCall(function, [map_slots(one, convert) for one in arguments])
    return expr


_TYPES_OF_REFS = {kind.value: kind for kind in FieldType} | {"unknown": FieldType.FLOAT, "tag": FieldType.STRING}
_TYPES_OF_REFS |= EXACT_CASTS


class Ref(msgspec.Struct, array_like=True, frozen=True):
    """A field or tag whose values are read.

    ``type`` is one of the four field types, an exact cast, ``tag``, or ``unknown`` for a name that no source has.
    """

    name: str
    type: str

    @property
    def is_tag(self) -> bool:
        """True if the reference is to a tag."""
        return self.type == "tag"

    @property
    def is_exact(self) -> bool:
        """True if the reference reads every value that is stored with its type, and no converted values."""
        return self.type in EXACT_CASTS

    @property
    def field_type(self) -> FieldType:
        """The type of the values. Tag values are strings."""
        return _TYPES_OF_REFS[self.type]

    @property
    def real(self) -> Ref:
        """The column that has only the real readings of this one (see ``SelectPlan.real_refs``)."""
        return Ref(f"{self.name}\nreal", self.type)


class Transform(msgspec.Struct, array_like=True, frozen=True):
    """A transformation of a sequence of points, such as ``derivative``.

    Attributes:
        arg: The unit, window, period or number of forecasts, or 0 if there is none.
        second: The season length of a forecast or the hold period of a moving average, or -1 for the default.
        warmup: The warm-up type of a moving average.
    """

    name: str
    arg: int = 0
    second: int = -1
    warmup: str = ""


class CallPlan(msgspec.Struct, array_like=True, frozen=True):
    """An aggregate or transformation of a field.

    Attributes:
        function: The name of the aggregate, or ``raw`` if a transformation reads the stored points directly.
        arg: The percentage for ``percentile``, the number of points for ``top``, ``bottom`` and ``sample``, or the time
            unit for ``integral``.
        apart: The tag arguments of ``top`` and ``bottom``, which return one point per combination of tag values.
        seed: The random seed for ``sample``.
        lead: The number of buckets before the time range that the transformations need for their first value. It is -1
            in plans from earlier versions, which assume one bucket per transformation.
        any_type: True if ``count`` also counts values that cannot be converted to the type of ``ref``.
        input_time: The moment that the input values stand for, if a subquery has grouped them by months.
        is_real: True if ``first`` or ``last`` reads real points, even if other calls need estimates of its field.
    """

    function: str
    ref: Ref
    arg: float = 0.0
    transforms: list[Transform] = []
    apart: list[str] = []
    seed: int = 0
    lead: int = -1
    any_type: bool = False
    input_time: ValueTime | None = None
    is_real: bool = False

    @property
    def lead_buckets(self) -> int:
        """The number of time buckets to read before the time range, for functions such as ``derivative``."""
        return self.counted_lead if self.lead < 0 else self.lead

    @property
    def counted_lead(self) -> int:
        """The number of extra buckets that earlier DSDB versions read before the start of the time range.

        Those versions read one bucket for each transformation that needs previous values.
        """
        return sum(transform.name not in _NO_LEAD_BUCKETS for transform in self.transforms)


class MeasurementPlan(msgspec.Struct, array_like=True, frozen=True):
    """A measurement to read. ``predicate`` selects its series and ``filter`` selects rows within those series.

    ``derived`` is True if the rows come from a subquery, in which case rows are included regardless of their timestamps
    and missing values. ``windows`` is True if those timestamps are the starts of GROUP BY time buckets.
    """

    name: str
    predicate: list[Any]
    filter: Expr | None = None
    filter_fields: list[str] = []
    derived: bool = False
    windows: bool = False


class SourcePlan(msgspec.Struct, array_like=True, frozen=True):
    """The measurements to read from one database and retention policy."""

    database: str
    policy: str
    measurements: list[MeasurementPlan]


class OutputColumn(msgspec.Struct, array_like=True, frozen=True):
    """A result column, with its name and the expression that computes its values."""

    name: str
    expr: Expr


class PlanPart(msgspec.Struct, array_like=True, frozen=True):
    """One inclusive time range of a plan and the sources to read in that range."""

    min_ns: int
    max_ns: int
    sources: list[SourcePlan]


class Shape(msgspec.Struct, frozen=True):
    """What the points that are estimated from a summary preserve, in addition to its level (see ``summaries``).

    Attributes:
        peaks: Buckets of ``bucket_ns`` have their typical minimum and maximum.
        variance: They also have their typical variance, and a whole summary has its true variance.
        area: The area is true instead of the sum.
        increase: The state, ``fall`` or ``reset``, from which the increase of a counter is preserved instead.
        real: Estimated values are omitted.
        states_ns: They are also omitted from summaries of at least this length that hide a state. 0 never omits them.
        totals: The query needs every value, so it fails if ``states_ns`` applies.
        times: ``value`` omits a state at an estimated time. ``row`` omits only whole rows, because NULL would change
            the result of a condition.
        ends_ns: In shorter summaries, the point next to a time bound has the value of the nearest real point.
    """

    peaks: bool = False
    variance: bool = False
    area: bool = False
    increase: str = ""
    bucket_ns: int = 0
    real: bool = False
    states_ns: int = 0
    totals: bool = False
    times: str = ""
    ends_ns: int = 0


class Requirement(msgspec.Struct, frozen=True):
    """What a query must know about the points of each summary that is at least ``bucket_ns`` long.

    Attributes:
        kind: ``values`` (every value), ``times`` (every timestamp), ``pairs`` (which values of the fields belong
            together), ``product`` (the mean of their product), ``steady`` (that they vary little), ``direction`` (where
            they rise and fall), ``order`` (which is in the middle), ``decided`` (the result of ``condition``),
            ``uniform`` (the values that satisfy it) or ``rows`` (that the fields have the same points).
        subject: The part of the query that an error names.
        selected: The fields whose values the condition selects, or None for all fields.
    """

    kind: str
    fields: list[str]
    subject: str
    bucket_ns: int = 0
    condition: Expr | None = None
    selected: list[str] | None = None


class Demands(msgspec.Struct, frozen=True):
    """How the rest of a query uses the rows of a plan, which determines how summaries are read.

    Attributes:
        shapes: The shape of each field, for a plan without calls.
        combines_rows: True if the rows are aggregated.
        reads_last_points: True if the stored row of a summary gives the same result as all of its points.
        zones: The time zones in which SQL combines the plan's buckets into multiples of ``bucket_ns``.
        used_series: A tag predicate. The query discards the rows of all other series.
        reads_stored: True if no points may be estimated. Nodes below feature level 11 ignore it.
        reads_points: True if the query only selects first or last rows, so that it needs no estimated points.
        reads_real: True if calls read only real points of states, and for ``first`` and ``last``. 0.4.0 omits it.
        filters_states: True if conditions only choose among the returned rows, so they can test the real points of a
            state whose transitions are lost.
        derived: The fields whose first, last or mean value of each bucket is the input of another function.
        bounds_ns: The inclusive time range of the whole read, of which a plan may be one page.
        compared: The fields whose first and last value are subtracted or divided. The nearest real points would
            understate the change, so these values are estimated.
        returns_points: True if a column of an SQL result has the values or times of single points.
        aggregates_times: True if an SQL statement finds the extremes or distinct values of times or tags.
        readings: The fields whose first or last value can be selected from a column of its own, each with the length
            of its buckets or 0. See ``SelectPlan.real_refs``.
    """

    requirements: list[Requirement] = []
    shapes: dict[str, Shape] = {}
    combines_rows: bool = False
    reads_last_points: bool = False
    bucket_ns: int = 0
    zones: list[str] = []
    used_series: list[Any] = []
    reads_stored: bool = False
    reads_points: bool = False
    reads_real: bool = False
    filters_states: bool = False
    derived: list[str] = []
    bounds_ns: tuple[int, int] | None = None
    compared: list[str] = []
    returns_points: bool = False
    aggregates_times: bool = False
    readings: dict[str, int] = {}

    def computes_with(self, name: str, bucket_ns: int) -> bool:
        """Return True if the first or last value of a field is the input of a function that needs estimates."""
        return name in self.compared or (bucket_ns > 0 and name in self.derived)


PointTimes = list[tuple[bytes, list[bytes]]]
"""Pairs of ascending timestamps (little-endian int64) and the keys of the series that have points at those times."""


class SelectPlan(msgspec.Struct, frozen=True):
    """The executable plan of a SELECT statement.

    Attributes:
        min_ns: The inclusive lower bound of the time range.
        max_ns: The inclusive upper bound of the time range.
        calls: The function calls. Empty for a raw query.
        interval_ns: The GROUP BY time interval, or 0 if there is none. If ``months`` is set, it is only an estimate.
        selector: True if the only call is a selector whose point keeps its timestamp.
        fill_value: The value that replaces missing values, or None for null.
        timezone: The ``tz()`` time zone, or "" for UTC.
        read_from_ns: The earliest timestamp to read if the statement has no lower bound. The result still starts at its
            first row.
        parts: The time ranges in ascending order, if WHERE joins several with OR. Each range is requested from the
            shard owners separately (see ``by_time``).
        counts_rows: True if an SQL statement needs the number of rows in each group.
        months: The length of a calendar bucket in months, or 0 for a fixed interval. Nodes below feature level 3 ignore
            it, so they must not receive a plan that sets it.
        offset_months: The number of months by which calendar buckets are shifted.
        demands: Set if the plan may read summaries. Otherwise, a plan without calls reads them as they are stored.
        classic_points: Stored points that an owner must not also derive from its native histograms.
        real_refs: The positions in ``refs`` that repeat a field without its estimated values. Version 0.4.0 ignores it.
    """

    min_ns: int
    max_ns: int
    sources: list[SourcePlan]
    columns: list[OutputColumn]
    refs: list[Ref]
    calls: list[CallPlan]
    dimensions: list[str] = []
    time_name: str = "time"
    interval_ns: int = 0
    offset_ns: int = 0
    selector: bool = False
    ascending: bool = True
    fill: str = "null"
    fill_value: int | float | None = None
    limit: int = 0
    offset: int = 0
    slimit: int = 0
    soffset: int = 0
    timezone: str = ""
    read_from_ns: int = MIN_TIME_NS
    parts: list[PlanPart] = []
    counts_rows: bool = False
    months: int = 0
    offset_months: int = 0
    demands: Demands | None = None
    classic_points: PointTimes = []
    real_refs: list[int] = []

    @property
    def calendar(self) -> CalendarBuckets:
        """The calendar buckets of a plan in which ``months`` is set."""
        return CalendarBuckets(self.months, self.offset_months, self.offset_ns, self.timezone)

    @property
    def grid_ns(self) -> int:
        """A common divisor of the gaps between time bucket starts, or 0 if there is no GROUP BY time."""
        if self.months:
            return SECOND_NS if self.timezone else 86_400 * SECOND_NS
        if not self.timezone or not self.interval_ns:
            return self.interval_ns
        return SECOND_NS if self.interval_ns % SECOND_NS == 0 else 1

    @property
    def bounded_below(self) -> bool:
        """True if the statement has a lower time bound."""
        return self.min_ns > MIN_TIME_NS

    @property
    def ranges(self) -> list[tuple[int, int]]:
        """The inclusive time ranges that the statement selects, in ascending order."""
        return [(part.min_ns, part.max_ns) for part in self.parts] if self.parts else [(self.min_ns, self.max_ns)]

    def call_range(self, call: CallPlan) -> tuple[int, int]:
        """Return the inclusive time range that a function call reads.

        This is the statement's range, extended by the extra buckets that transformations such as ``derivative`` need.
        """
        if not call.transforms and call.lead <= 0:
            return max(self.min_ns, self.read_from_ns), self.max_ns
        lead_ns = call.lead_buckets * self.interval_ns if self.min_ns <= self.max_ns else 0
        if not self.ascending:
            return max(self.min_ns, self.read_from_ns), self._shift_by_buckets(self.max_ns, lead_ns)
        low_ns = self._shift_by_buckets(self.min_ns, -lead_ns) if self.bounded_below else self.min_ns
        return max(low_ns, self.read_from_ns), self.max_ns

    def _shift_by_buckets(self, time_ns: int, by_ns: int) -> int:
        """Shift a timestamp by whole buckets, accounting for UTC offset changes in the plan's time zone.

        Months differ in length, so a shift by calendar buckets extends to the far edge of the bucket that it reaches.
        """
        if self.months and by_ns:
            count = by_ns // self.interval_ns
            return self.bucket_start(time_ns, count) if count < 0 else self.bucket_start(time_ns, count + 1) - 1
        moved_ns = time_ns + by_ns
        if not self.timezone or not by_ns:
            return moved_ns
        if has_local_days(self.interval_ns, self.timezone):
            grid, past = (self.interval_ns, self.offset_ns, self.timezone), int(by_ns > 0)
            if day_start(time_ns + past, 0, *grid) == time_ns + past:  # A day does not always start at 00:00.
                return day_start(time_ns + past, by_ns // self.interval_ns, *grid) - past
        before, after = zone_offsets(self.timezone, np.array([time_ns, moved_ns])).tolist()
        return moved_ns + (before - after if abs(before - after) < self.interval_ns else 0)

    def by_time(self) -> list[SelectPlan]:
        """Split the plan into one plan per time range. Their partial results merge into this plan's partial result."""
        if not self.parts:
            return [self]
        gaps = [
            (self.bucket_count(part.max_ns, later.min_ns) - 2) * self.interval_ns
            if self.months
            else later.min_ns - part.max_ns - 1
            for part, later in pairwise(self.parts)
        ]
        gaps = [MAX_TIME_NS, *gaps] if self.ascending else [*gaps, MAX_TIME_NS]
        return [
            msgspec.structs.replace(
                self,
                min_ns=part.min_ns,
                max_ns=part.max_ns,
                sources=part.sources,
                # The extra buckets read for transformations must not overlap a bucket of another time range.
                calls=[
                    call
                    if (call.lead_buckets + 1) * self.interval_ns <= gap
                    else msgspec.structs.replace(call, transforms=[], lead=0)
                    for call in self.calls
                ],
                parts=[],
            )
            for part, gap in zip(self.parts, gaps, strict=True)
        ]

    def call_ranges(self, call: CallPlan) -> list[tuple[int, int]]:
        """Return the inclusive time ranges that a function call of the query reads, in ascending order."""
        if not self.parts:
            return [self.call_range(call)]
        place = self.calls.index(call)
        return [part.call_range(part.calls[place]) for part in self.by_time()]

    def for_owners(self) -> SelectPlan:
        """Return the plan in the form that is sent to shard owners.

        Owners only need to know how many extra time buckets transformations such as ``derivative`` require. Earlier
        DSDB versions assume one per transformation, so the transformations are replaced with that number of
        placeholders. Transformations of raw points are kept, because they determine how summaries are read.
        """
        if not self.interval_ns or all(call.lead_buckets == call.counted_lead for call in self.calls):
            return self
        lead = Transform("elapsed")
        calls = [msgspec.structs.replace(call, transforms=[lead] * call.lead_buckets) for call in self.calls]
        return msgspec.structs.replace(self, calls=calls)

    def bucket_start(self, time_ns: int, shift: int = 0) -> int:
        """Return the start of the GROUP BY time bucket that contains a timestamp, plus ``shift`` intervals."""
        if self.months:
            return self.calendar.start(self.calendar.number(time_ns) + shift)
        offset_ns = uniform_offset(time_ns, time_ns, self.interval_ns, self.offset_ns, self.timezone)
        if offset_ns is None:
            return int(self.bucket_bounds(np.array([time_ns]))[0][0]) + shift * self.interval_ns
        return ((time_ns - offset_ns) // self.interval_ns + shift) * self.interval_ns + offset_ns

    def bucket_count(self, first_ns: int, last_ns: int) -> int:
        """Return the number of intervals from the bucket of ``first_ns`` through the bucket of ``last_ns``."""
        if self.months:
            return self.calendar.number(last_ns) - self.calendar.number(first_ns) + 1
        return (self.bucket_start(last_ns) - self.bucket_start(first_ns)) // self.interval_ns + 1

    def bucket_bounds(self, times_ns: Int64s) -> tuple[Int64s, Int64s]:
        """Return the start and the exclusive end of the GROUP BY time bucket of each timestamp."""
        if self.months:
            return self.calendar.locate(times_ns)[1:]
        return bucket_bounds(times_ns, self.interval_ns, self.offset_ns, self.timezone, ascending=self.ascending)


def range_starts(ranges: Sequence[tuple[int, int]]) -> list[int]:
    """Return the start of each time range that is separated from the previous range by a gap."""
    return [low for (_, high), (low, _) in pairwise(ranges) if low > high + 1]


def predicate_to_wire(predicate: TagPredicate) -> list[Any]:
    """Encode a tag predicate as nested lists."""
    if isinstance(predicate, TagEquals):
        return ["=", predicate.key, predicate.value, predicate.negated]
    if isinstance(predicate, TagMatches):
        return ["~", predicate.key, predicate.pattern, predicate.negated]
    return ["and" if isinstance(predicate, AllOf) else "or", *map(predicate_to_wire, predicate.parts)]


def predicate_from_wire(wire: list[Any]) -> TagPredicate:
    """Decode a tag predicate from nested lists. Raises CorruptData if it is invalid."""
    if type(wire) is list and tuple(map(type, wire)) == _COMPARISON_TYPES and wire[0] in _COMPARISONS:
        return _COMPARISONS[wire[0]](*wire[1:])
    match wire:
        case ["and", *parts]:
            return AllOf(tuple(map(predicate_from_wire, parts)))
        case ["or", *parts]:
            return AnyOf(tuple(map(predicate_from_wire, parts)))
    raise CorruptData(f"a query plan contains an invalid tag predicate: {wire!r:.80}")


_encoder = msgspec.msgpack.Encoder()
_decoder = msgpack_decoder(SelectPlan)


def encode_plan(plan: SelectPlan) -> bytes:
    """Encode a plan as MessagePack."""
    return _encoder.encode(plan)


def decode_plan(data: bytes) -> SelectPlan:
    """Decode a plan from MessagePack. Raises CorruptData if it is invalid."""
    try:
        return _decoder.decode(data)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise CorruptData(f"query plan of {len(data)} bytes cannot be decoded: {error}") from error

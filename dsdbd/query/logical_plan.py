"""The plan of a SELECT as plain data: it travels as MessagePack, and every owner of a shard runs the same plan.

Names, order and tags of the fields are the format between nodes of different versions: new fields go to the end, with a
default.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from typing import Any, Literal, TypeAlias

import msgspec
import numpy as np

from dsdbd.decoding import msgpack_decoder
from dsdbd.errors import CorruptData
from dsdbd.model.columns import Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.model.predicate import AllOf, AnyOf, TagEquals, TagMatches, TagPredicate
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.query.time_zones import SECOND_NS, bucket_bounds, uniform_offset, zone_offsets


class Lit(msgspec.Struct, tag="lit", array_like=True, frozen=True):
    """A constant."""

    value: bool | int | float | str


class Pattern(msgspec.Struct, tag="regex", array_like=True, frozen=True):
    """A regular expression in RE2 syntax, the right side of ``=~`` and ``!~``."""

    text: str


class Slot(msgspec.Struct, tag="slot", array_like=True, frozen=True):
    """The values of a call or of a reference of the plan, by its number."""

    kind: Literal["call", "ref"]
    index: int


class FieldLeaf(msgspec.Struct, tag="field", array_like=True, frozen=True):
    """A field in a row filter."""

    name: str


class TagLeaf(msgspec.Struct, tag="tag", array_like=True, frozen=True):
    """A tag in a row filter; the empty string for a series without it."""

    name: str


class Op(msgspec.Struct, tag="op", array_like=True, frozen=True):
    """A binary operation."""

    op: str
    lhs: Expr
    rhs: Expr


class MathCall(msgspec.Struct, tag="math", array_like=True, frozen=True):
    """A function of single values, such as ``abs``."""

    name: str
    args: list[Expr]


_NO_LEAD_BUCKETS = frozenset({"cumulative_sum", "holt_winters", "holt_winters_with_fit"})

Expr: TypeAlias = Lit | Pattern | Slot | FieldLeaf | TagLeaf | Op | MathCall


_TYPES_OF_REFS = {kind.value: kind for kind in FieldType} | {"unknown": FieldType.FLOAT, "tag": FieldType.STRING}


class Ref(msgspec.Struct, array_like=True, frozen=True):
    """A field or tag whose values are read.

    ``type`` is one of the four field types, ``tag``, or ``unknown`` for a name that no source has.
    """

    name: str
    type: str

    @property
    def is_tag(self) -> bool:
        """True when the values are those of a tag."""
        return self.type == "tag"

    @property
    def field_type(self) -> FieldType:
        """Type of the values; tags are strings."""
        return _TYPES_OF_REFS[self.type]


class Transform(msgspec.Struct, array_like=True, frozen=True):
    """A function of a sequence of points, such as ``derivative``.

    ``arg`` is its unit, window, period or number of forecasts, 0 without one. ``second`` is the season of a forecast,
    or the number of values a moving average holds back, -1 for the default. ``warmup`` names the warm-up of a moving
    average.
    """

    name: str
    arg: int = 0
    second: int = -1
    warmup: str = ""


class CallPlan(msgspec.Struct, array_like=True, frozen=True):
    """An aggregate or transformation of a field.

    ``function`` names the aggregate; it is ``raw`` where a transformation reads the stored points. ``arg`` is the
    number of ``percentile``, the number of points of ``top``, ``bottom`` and ``sample``, or the unit of ``integral``.
    ``apart`` lists tags: ``top`` and ``bottom`` return one point for each combination of their values. ``seed`` seeds a
    sample. ``lead``: number of buckets before the time range that the transformations need for their first value; -1 in
    plans of earlier versions, which count one for each transformation. ``any_type``: ``count`` also includes the values
    that do not convert to the type of ``ref``.
    """

    function: str
    ref: Ref
    arg: float = 0.0
    transforms: list[Transform] = []
    apart: list[str] = []
    seed: int = 0
    lead: int = -1
    any_type: bool = False

    @property
    def lead_buckets(self) -> int:
        """Number of buckets before the time range that are read."""
        return self.counted_lead if self.lead < 0 else self.lead

    @property
    def counted_lead(self) -> int:
        """The lead as earlier versions find it."""
        return sum(transform.name not in _NO_LEAD_BUCKETS for transform in self.transforms)


class MeasurementPlan(msgspec.Struct, array_like=True, frozen=True):
    """A measurement to read: ``predicate`` selects series, ``filter`` selects rows of them.

    ``derived``: the rows are those of a subquery; all of them count, whatever their times and values. ``windows``:
    their times are starts of GROUP BY time buckets.
    """

    name: str
    predicate: list[Any]
    filter: Expr | None = None
    filter_fields: list[str] = []
    derived: bool = False
    windows: bool = False


class SourcePlan(msgspec.Struct, array_like=True, frozen=True):
    """Measurements of one retention policy."""

    database: str
    policy: str
    measurements: list[MeasurementPlan]


class OutputColumn(msgspec.Struct, array_like=True, frozen=True):
    """A column of the answer: its name and the expression of its values."""

    name: str
    expr: Expr


class PlanPart(msgspec.Struct, array_like=True, frozen=True):
    """A time range of a plan, both ends included, and what is read in it."""

    min_ns: int
    max_ns: int
    sources: list[SourcePlan]


class SelectPlan(msgspec.Struct, frozen=True):
    """A SELECT, ready to run.

    ``min_ns``/``max_ns``: inclusive time range of the points. ``interval_ns``: 0 without GROUP BY time. ``calls``:
    empty for a query of raw points. ``selector``: the only call is a selector, and its point keeps its time.
    ``fill_value``: replaces missing values; None means null. ``timezone``: that of ``tz()``, "" for UTC.
    ``read_from_ns``: first time that is read for a statement without a lower bound; its answer begins with its first
    row. ``parts``: the time ranges, ascending, where WHERE joins several with OR; owners are asked for each by itself
    (``by_time``).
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

    @property
    def grid_ns(self) -> int:
        """Common divisor of the distances between GROUP BY time buckets; 0 without GROUP BY time."""
        if not self.timezone or not self.interval_ns:
            return self.interval_ns
        return SECOND_NS if self.interval_ns % SECOND_NS == 0 else 1

    @property
    def bounded_below(self) -> bool:
        """True when the statement gives an earliest time."""
        return self.min_ns > MIN_TIME_NS

    @property
    def ranges(self) -> list[tuple[int, int]]:
        """The inclusive time ranges that are asked for, ascending."""
        return [(part.min_ns, part.max_ns) for part in self.parts] or [(self.min_ns, self.max_ns)]

    def call_range(self, call: CallPlan) -> tuple[int, int]:
        """Inclusive time range that a call reads: that of the statement, extended for its transformations."""
        if not call.transforms and call.lead <= 0:
            return max(self.min_ns, self.read_from_ns), self.max_ns
        lead_ns = call.lead_buckets * self.interval_ns if self.min_ns <= self.max_ns else 0
        if not self.ascending:
            return max(self.min_ns, self.read_from_ns), self._moved(self.max_ns, lead_ns)
        low_ns = self._moved(self.min_ns, -lead_ns) if self.bounded_below else self.min_ns
        return max(low_ns, self.read_from_ns), self.max_ns

    def _moved(self, time_ns: int, by_ns: int) -> int:
        """A time moved by whole buckets, which in local time differ in length."""
        moved_ns = time_ns + by_ns
        if not self.timezone or not by_ns:
            return moved_ns
        before, after = zone_offsets(self.timezone, np.array([time_ns, moved_ns])).tolist()
        return moved_ns + (before - after if abs(before - after) < self.interval_ns else 0)

    def by_time(self) -> list[SelectPlan]:
        """Plans of one time range each, whose partial results merge to that of this plan."""
        if not self.parts:
            return [self]
        gaps = [later.min_ns - part.max_ns - 1 for part, later in pairwise(self.parts)]
        gaps = [MAX_TIME_NS, *gaps] if self.ascending else [*gaps, MAX_TIME_NS]
        return [
            msgspec.structs.replace(
                self,
                min_ns=part.min_ns,
                max_ns=part.max_ns,
                sources=part.sources,
                # The lead must not reach into a bucket of another range.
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
        """The inclusive time ranges that a call reads, ascending."""
        place = self.calls.index(call)
        return [part.call_range(part.calls[place]) for part in self.by_time()]

    def for_owners(self) -> SelectPlan:
        """The plan as it is sent to owners of shards.

        Of transformations they need nothing but the lead, and earlier versions count one bucket for each.
        """
        if all(call.lead_buckets == call.counted_lead for call in self.calls):
            return self
        lead = Transform("elapsed")
        calls = [msgspec.structs.replace(call, transforms=[lead] * call.lead_buckets) for call in self.calls]
        return msgspec.structs.replace(self, calls=calls)

    def bucket_start(self, time_ns: int) -> int:
        """Start of the GROUP BY time bucket of a time."""
        offset_ns = uniform_offset(time_ns, time_ns, self.interval_ns, self.offset_ns, self.timezone)
        if offset_ns is None:
            return int(self.bucket_bounds(np.array([time_ns]))[0][0])
        return (time_ns - offset_ns) // self.interval_ns * self.interval_ns + offset_ns

    def bucket_bounds(self, times_ns: Int64s) -> tuple[Int64s, Int64s]:
        """Start and exclusive end of the GROUP BY time bucket of each time; int64[n] each."""
        return bucket_bounds(times_ns, self.interval_ns, self.offset_ns, self.timezone, ascending=self.ascending)


def range_starts(ranges: Sequence[tuple[int, int]]) -> list[int]:
    """First times of those ranges that do not follow the one before without a gap."""
    return [low for (_, high), (low, _) in pairwise(ranges) if low > high + 1]


def predicate_to_wire(predicate: TagPredicate) -> list[Any]:
    """Encode a tag predicate as nested lists."""
    if isinstance(predicate, TagEquals):
        return ["=", predicate.key, predicate.value, predicate.negated]
    if isinstance(predicate, TagMatches):
        return ["~", predicate.key, predicate.pattern, predicate.negated]
    return ["and" if isinstance(predicate, AllOf) else "or", *map(predicate_to_wire, predicate.parts)]


def predicate_from_wire(wire: list[Any]) -> TagPredicate:
    """Decode a tag predicate from nested lists; raises CorruptData."""
    match wire:
        case ["=" | "~" as op, key, text, negated] if type(key) is type(text) is str and type(negated) is bool:
            return TagEquals(key, text, negated) if op == "=" else TagMatches(key, text, negated)
        case ["and", *parts]:
            return AllOf(tuple(map(predicate_from_wire, parts)))
        case ["or", *parts]:
            return AnyOf(tuple(map(predicate_from_wire, parts)))
    raise CorruptData(f"a query plan holds a tag predicate that is none: {wire!r:.80}")


_encoder = msgspec.msgpack.Encoder()
_decoder = msgpack_decoder(SelectPlan)


def encode_plan(plan: SelectPlan) -> bytes:
    """Encode a plan as MessagePack."""
    return _encoder.encode(plan)


def decode_plan(data: bytes) -> SelectPlan:
    """Decode a plan from MessagePack; raises CorruptData."""
    try:
        return _decoder.decode(data)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise CorruptData(f"query plan of {len(data)} bytes cannot be decoded: {error}") from error

"""Builds the plan of a SELECT from the statement, the schemas of its sources and the current time, without I/O."""

from __future__ import annotations

from collections.abc import Collection, Hashable, Mapping, Sequence
from functools import reduce
from operator import attrgetter
from typing import NamedTuple
from zoneinfo import ZoneInfo

import msgspec
from msgspec.structs import replace

from dsdbd.errors import RequestError
from dsdbd.influxql import ast
from dsdbd.influxql.format.expressions import column_name, to_text
from dsdbd.influxql.where import TimePart, TimeRange, split_by_time
from dsdbd.limits import MAX_INTERNAL_BODY_BYTES, MAX_QUERY_BUCKETS, MAX_STATEMENT_CACHE_BYTES
from dsdbd.model.field_type import EXACT_CASTS, FieldType
from dsdbd.model.metric_storage import BOUND_TAG, HISTOGRAM, NATIVE, VALUE
from dsdbd.model.patterns import pattern_of
from dsdbd.model.predicate import has_long_pattern
from dsdbd.model.sized_cache import SizedCache
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.query.functions import math_functions
from dsdbd.query.functions.aggregates import SELECTORS
from dsdbd.query.functions.transforms import TRANSFORMS
from dsdbd.query.logical_plan import (
    CallPlan,
    Expr,
    Lit,
    MathCall,
    MeasurementPlan,
    Op,
    OutputColumn,
    PlanPart,
    Ref,
    SelectPlan,
    Slot,
    SourcePlan,
    Transform,
    predicate_to_wire,
)
from dsdbd.query.plan.calls import add_top_bottom_columns, call_type, check_input_type, plan_aggregate, plan_transform
from dsdbd.query.plan.conditions import (
    check_condition,
    constant,
    is_implied_field,
    references,
    split_row_condition,
    without_absent_fields,
    without_tag_casts,
)
from dsdbd.query.plan.select_list import column_names, expand_dimensions, expand_fields, is_time_column, simplify_select
from dsdbd.query.plan.subquery_scope import OuterScope, condition_schema, subquery_source
from dsdbd.query.plan.validation import TimeGrouping, check_select, group_by_time
from dsdbd.query.schema import (
    MeasurementSchema,
    Schemas,
    SubqueryColumns,
    matching_names,
    merge_schema,
    without_markers,
)

OWN_TYPE = "own"
"""An internal cast that makes the planner read a field with the type that it has in specific measurements.

``Planner.own_types`` lists those types.
"""
_NUMBERS = (FieldType.FLOAT, FieldType.INTEGER)
_BYTES_PER_ENCODED_BYTE = 10
"""The estimated memory use of a plan or syntax tree per byte of its MessagePack encoding."""
_CLAUSES = attrgetter(
    *(name for name in ast.Select.__struct_fields__ if name not in ("target", "sources", "condition"))
)
_NO_SCHEMA = MeasurementSchema({}, frozenset())
_ARITHMETIC = ("sum", "mean", "median", "stddev", "spread", "min", "max", "percentile", "integral")
"""The functions that have no value for a tag."""
_BITWISE = ("&", "|", "^")
_CASTS = {"float": "float", "integer": "integer", "unsigned": "integer", "string": "string", "boolean": "boolean"}
_CASTS |= {cast: cast for cast in EXACT_CASTS}


def time_parts(select: ast.Select, now_ns: int) -> tuple[TimePart, ...]:
    """Return the time ranges of a statement, each with its condition on tags and fields. Raises RequestError."""
    return split_by_time(select.condition, now_ns, ZoneInfo(select.timezone) if select.timezone else None)


def time_bounds(times: TimeRange, interval_ns: int, now_ns: int) -> tuple[int, int]:
    """Return the inclusive time range of a plan. With GROUP BY time, a range without an upper bound ends now."""
    low = MIN_TIME_NS if times.min_ns is None else max(times.min_ns, MIN_TIME_NS)
    if times.max_ns is not None:
        return low, min(times.max_ns, MAX_TIME_NS)
    return low, now_ns if interval_ns else MAX_TIME_NS


def _matches(source: ast.Measurement, names: Collection[str]) -> list[str]:
    if source.regex is None:
        return [source.name] if source.name in names else []
    return matching_names(names, [pattern_of(source.regex.pattern)])


def _identity(schema: MeasurementSchema) -> tuple[int, ...]:
    """Return a key that is equal for schemas that share their fields and tags, regardless of their size estimates."""
    return id(schema.fields), id(schema.tags), id(schema.subquery), id(schema.mixed_fields)


class _SelectList(NamedTuple):
    """The cacheable part of a plan, which depends on neither the WHERE clause nor the measurement names.

    ``with_offset`` is the simplified ``time()`` dimension if it has an offset, which can depend on the current time.
    """

    with_offset: tuple[ast.Expr, ...]
    dimensions: list[str]
    fields: tuple[ast.Field, ...]
    listed_fields: tuple[ast.Field, ...]
    plan: SelectPlan


_select_lists = SizedCache(MAX_STATEMENT_CACHE_BYTES, min_entries=16)
"""A cache of planned select lists, so that similar SELECT statements are not planned repeatedly.

The cache key includes the fields and tags, so a schema change simply leads to a new entry.
"""


def clauses_key(select: ast.Select) -> Hashable:
    """Return a key that is equal for statements that differ only in their INTO, FROM and WHERE clauses."""
    # The encoding distinguishes numbers that are equal in Python, such as 1 and 1.0, or 0.0 and -0.0.
    return (clauses := _CLAUSES(select)), msgspec.msgpack.encode(clauses)


def _select_list_key(select: ast.Select, schema: MeasurementSchema) -> Hashable | None:
    """Return the key under which a planned select list is cached, or None if a field or tag has several types."""
    if schema.mixed_fields or not schema.tags.isdisjoint(schema.fields):
        return None
    if select.target is not None and NATIVE in schema.fields:
        return None  # The columns of a copy depend on its condition.
    return clauses_key(select), select.target is None, tuple(schema.fields.items()), schema.tags


def _copies_points(select: ast.Select, fields: Sequence[ast.Field]) -> bool:
    """Return True for a ``SELECT * INTO`` that copies whole points. Its wildcard includes the marker fields.

    The statement must also group by every tag, because a marker describes one series. LIMIT and OFFSET count only
    ordinary points, so they exclude markers.
    """
    if select.target is None or select.limit or select.offset:
        return False
    return all(type(field.expr) is ast.Wildcard for field in fields)


def _may_split_histograms(select: ast.Select, schema: MeasurementSchema) -> bool:
    """Return True if a copy may select only some buckets of a native histogram, and must store them as series."""
    if select.condition is None or NATIVE not in schema.fields or BOUND_TAG not in schema.tags:
        return False
    names = {ref.name for ref in references(select.condition)}
    return NATIVE not in names and not names.isdisjoint((BOUND_TAG, VALUE, HISTOGRAM))


class _TypeMismatch(RequestError):
    """Raised when an operator does not support the types of its operands."""


class Planner:
    """Plans one statement. Call ``resolve_names`` and then ``build``, or call ``plan`` to do both."""

    def __init__(
        self, schemas: Schemas, now_ns: int, subquery_schemas: Sequence[Mapping[str, MeasurementSchema]] = ()
    ) -> None:
        self._schemas = schemas
        self._now_ns = now_ns
        self._subquery_schemas = subquery_schemas
        """The output schema of each subquery of the statement, in order."""
        self.source_schema = _NO_SCHEMA
        """The union of the schemas of all measurements that the statement references."""
        self.own_types: Mapping[str, str] = {}
        """The types of the fields and tags whose type in the planned measurements differs from the merged schema."""
        self._in_subquery = False
        """True when planning a subquery, in which a type mismatch yields missing values instead of an error."""
        self._refs: list[Ref] = []
        self._calls: list[CallPlan] = []
        self._ref_indices: dict[Ref, int] = {}
        self._call_indices: dict[tuple[object, ...], int] = {}
        self.measurements: list[tuple[tuple[str, str], str, MeasurementSchema]] = []
        """The source, name and schema of every measurement that the statement reads.

        Measurements with the same fields and tags share one schema object, so its size estimates (``extents``) must not
        be used.
        """
        self.dimensions: list[str] = []
        self.fields: tuple[ast.Field, ...] = ()
        """The select list with wildcards expanded, ``time`` removed, and the tags of ``top`` and ``bottom`` added."""
        self._listed_fields: tuple[ast.Field, ...] = ()

    def plan(self, select: ast.Select, times: Sequence[TimePart] = ()) -> SelectPlan:
        """Plan a statement without subqueries. ``times`` is its ``time_parts`` result, if already computed."""
        reject_unsupported(select)
        self._resolve_measurements(select)
        key = _select_list_key(select, self.source_schema)
        cached = None if key is None else _select_lists.get(key)
        if cached is not None:
            check_condition(select.condition)
            with_offset, self.dimensions, self.fields, self._listed_fields, plan = cached
            if with_offset:
                plan = replace(plan, offset_ns=group_by_time(with_offset, self._now_ns).offset_ns)
            self._refs, self._calls = plan.refs, plan.calls
            return check_bucket_limit(self._with_sources(plan, self._time_ranges(select, plan.interval_ns, times)))
        simple = simplify_select(select)
        grouping = group_by_time(simple.dimensions, self._now_ns)
        check_select(simple, has_interval=grouping.interval_ns > 0)
        self._expand_names(simple)
        plan = self.build(simple, grouping=grouping)
        # Do not cache sample(), because its seed is the current time.
        if key is not None and all(call.function != "sample" for call in plan.calls):
            bare_plan = replace(plan, sources=[], parts=[])
            offsets = tuple(one for one in simple.dimensions if type(one) is ast.Call and len(one.args) > 1)
            cached = _SelectList(offsets, self.dimensions, self.fields, self._listed_fields, bare_plan)
            _select_lists.put(key, cached, _BYTES_PER_ENCODED_BYTE * len(msgspec.msgpack.encode((key, cached))))
        return plan

    def resolve_names(self, select: ast.Select) -> None:
        """Look up the measurements, and expand wildcards and patterns."""
        self._resolve_measurements(select)
        self._expand_names(select)

    def _resolve_measurements(self, select: ast.Select) -> None:
        source = select.sources[0]
        if len(select.sources) == 1 and type(source) is ast.Measurement and source.regex is None:
            place = source.database or "", source.retention_policy or ""
            if (schema := self._schemas.get(place, {}).get(source.name)) is not None:
                self.measurements, self.source_schema = [(place, source.name, schema)], schema
                return
        # Thousands of measurements usually have only a few distinct schemas.
        distinct: dict[tuple[int, ...], MeasurementSchema] = {}
        self.measurements = [
            (place, name, distinct.setdefault(_identity(one), one))
            for place, schemas in self._find_measurements(select).items()
            for name, one in schemas.items()
        ]
        if distinct:
            self.source_schema = reduce(merge_schema, distinct.values())

    def _expand_names(self, select: ast.Select) -> None:
        self.dimensions = expand_dimensions(select.dimensions, self.source_schema)
        # As in InfluxDB 1.x, ``*`` expands to no tags at all if GROUP BY contains a regex.
        patterns = any(isinstance(expr, ast.RegexLiteral) for expr in select.dimensions)
        grouped = self.source_schema.tags if patterns else frozenset(self.dimensions)
        listed = [field for field in select.fields if not is_time_column(field.expr)]
        is_copy = _copies_points(select, listed) and self.source_schema.tags.issubset(self.dimensions)
        visible = self.source_schema if is_copy else without_markers(self.source_schema)
        if is_copy and _may_split_histograms(select, visible):
            visible = replace(visible, fields={name: kind for name, kind in visible.fields.items() if name != NATIVE})
        self.fields = expand_fields(listed, visible, grouped)
        self._listed_fields = self.fields
        if select.target is None:
            self.fields = add_top_bottom_columns(self.fields)

    def narrowed(self, names: Collection[str], subquery_schemas: Sequence[Mapping[str, MeasurementSchema]]) -> Planner:
        """Return a copy of the planner that reads only the measurements in ``names``, with the same result columns."""
        other = Planner(self._schemas, self._now_ns, subquery_schemas)
        other.source_schema, other.dimensions = self.source_schema, self.dimensions
        other.fields, other._listed_fields = self.fields, self._listed_fields
        outputs = {subquery_source(number): schemas for number, schemas in enumerate(subquery_schemas)}
        other.measurements = [
            (place, name, outputs[place][name] if place in outputs else schema)
            for place, name, schema in self.measurements
            if name in names
        ]
        return other

    def build(
        self, select: ast.Select, outer: OuterScope | None = None, grouping: TimeGrouping | None = None
    ) -> SelectPlan:
        """Build the plan. ``resolve_names`` must have been called first.

        ``outer`` is the scope that a subquery inherits. ``grouping`` holds the GROUP BY time interval and
        offset, if the caller has already computed them.
        """
        interval_ns, offset_ns, months, offset_months = grouping or group_by_time(select.dimensions, self._now_ns)
        parts = self._time_ranges(select, interval_ns)
        if outer is not None:
            parts = outer.cut(parts)
        self._in_subquery = outer is not None
        fields = self.fields
        dimensions = self.dimensions if outer is None else outer.merge_dimensions(self.dimensions)
        columns = [
            OutputColumn(name, self._expr(field.expr)) for name, field in zip(column_names(fields), fields, strict=True)
        ]
        plan = SelectPlan(
            min_ns=MIN_TIME_NS,
            max_ns=MAX_TIME_NS,
            sources=[],
            columns=columns,
            refs=self._refs,
            calls=self._calls,
            dimensions=dimensions,
            time_name=next((f.alias or "time" for f in select.fields if is_time_column(f.expr)), "time"),
            interval_ns=interval_ns,
            offset_ns=offset_ns,
            months=months,
            offset_months=offset_months,
            selector=len(self._calls) == 1 and self._calls[0].function in SELECTORS and not self._calls[0].transforms,
            ascending=select.ascending,
            fill=select.fill.value,
            fill_value=select.fill_value,
            limit=select.limit,
            offset=select.offset,
            slimit=select.slimit,
            soffset=select.soffset,
            timezone="" if select.timezone in (None, "UTC") else select.timezone,
        )
        plan = self._with_sources(plan, parts)
        return check_bucket_limit(plan if outer is None else outer.apply_to(plan))

    def _time_ranges(
        self, select: ast.Select, interval_ns: int, known: Sequence[TimePart] = ()
    ) -> list[tuple[ast.Expr | None, int, int]]:
        """Return a (condition, start, end) tuple for each inclusive time range of the statement."""
        parts = known or time_parts(select, self._now_ns)
        return [(condition, *time_bounds(times, interval_ns, self._now_ns)) for condition, times in parts]

    def _with_sources(self, plan: SelectPlan, parts: Sequence[tuple[ast.Expr | None, int, int]]) -> SelectPlan:
        """Add the time ranges and the measurements with their conditions to a plan."""
        read = self.measurements if self._reads_fields() else []
        if len(parts) == 1:
            condition, low, high = parts[0]
            sources = _source_plans(read, condition, plan.dimensions, self.source_schema)
            return replace(plan, min_ns=low, max_ns=high, sources=sources, parts=[])
        ranges = [
            PlanPart(low, high, _source_plans(read, condition, plan.dimensions, self.source_schema))
            for condition, low, high in parts
        ]
        return replace(
            plan, min_ns=ranges[0].min_ns, max_ns=ranges[-1].max_ns, sources=_common_sources(ranges), parts=ranges
        )

    def _find_measurements(self, select: ast.Select) -> Schemas:
        measurements: dict[tuple[str, str], dict[str, MeasurementSchema]] = {}
        subquery_number = 0
        for source in select.sources:
            if isinstance(source, ast.SubQuery):
                measurements[subquery_source(subquery_number)] = dict(self._subquery_schemas[subquery_number])
                subquery_number += 1
                continue
            if source.database is None or source.retention_policy is None:
                raise RequestError("database name required")
            place = (source.database, source.retention_policy)
            stored = self._schemas.get(place, {})
            if names := _matches(source, stored):
                measurements.setdefault(place, {}).update({name: stored[name] for name in names})
        return measurements

    def _reads_fields(self) -> bool:
        """Return True if the select list references at least one field. Otherwise, the result is empty."""
        if self._calls:
            return any(call.ref.type not in ("tag", "unknown") for call in self._calls)
        return any(ref.type not in ("tag", "unknown") for ref in self._refs)

    def output_names(self) -> tuple[str, ...]:
        """Return the column names before numeric suffixes are added to duplicates."""
        return tuple(column_name(field) for field in self.fields)

    def schema(self) -> dict[str, MeasurementSchema]:
        """Return the output schema of a subquery. Call ``resolve_names`` first. Raises the same errors as ``build``."""
        fields: dict[str, FieldType] = {}
        tags, untyped = set(), set()
        for name, field in zip(self.output_names(), self.fields, strict=True):
            if name in fields or name in untyped:
                continue
            kind = self._column_type(field.expr)
            if kind is None:
                untyped.add(name)
                continue
            fields[name] = kind
            if self._is_tag_column(field.expr):
                tags.add(name)
        subquery = SubqueryColumns(
            tags=frozenset(tags),
            untyped=frozenset(untyped),
            hidden=frozenset(self.output_names()) - {column_name(field) for field in self._listed_fields},
            column_names=frozenset(column_names(self.fields)),
            bucketed=any(call.function != "raw" for call in self._calls)
            or any(one.subquery is not None and one.subquery.bucketed for _, _, one in self.measurements),
        )
        schema = MeasurementSchema(fields, frozenset(self.dimensions), subquery=subquery)
        return {name: schema for _, name, _ in self.measurements}

    def _column_type(self, expr: ast.Expr) -> FieldType | None:
        try:
            self._expr(expr)
        except _TypeMismatch:
            return None
        return self._declared_type(expr)

    def _declared_type(self, expr: ast.Expr) -> FieldType | None:
        """Return the type of a subquery column.

        As in InfluxDB 1.x, a quotient of integers is declared as an integer.
        """
        match expr:
            case ast.ParenExpr(inner):
                return self._declared_type(inner)
            case ast.BinaryExpr(_, lhs, rhs):
                left, right = self._declared_type(lhs), self._declared_type(rhs)
                if left is None or right is None:
                    return left or right
                return left if left is right else FieldType.FLOAT
        return self._type_of(expr)

    def _is_tag_column(self, expr: ast.Expr) -> bool:
        """Return True if a column expression is a plain reference to a tag."""
        while isinstance(expr, ast.ParenExpr):
            expr = expr.expr
        if not isinstance(expr, ast.VarRef):
            return False
        subquery = self.source_schema.subquery
        if subquery is None:
            return self._ref(expr).is_tag
        return expr.name in subquery.tags or (
            expr.name not in self.source_schema.fields and expr.name in self.source_schema.tags
        )

    def _subquery_ref(self, ref: ast.VarRef) -> Ref:
        """Resolve a reference to a subquery column. Only casts between numeric types have an effect."""
        if ref.type in EXACT_CASTS:
            raise RequestError(f"{to_text(ref)} applies only to stored values; use the cast inside the subquery")
        kind = self.source_schema.fields.get(ref.name)
        if kind is None:
            return Ref(ref.name, "string" if ref.name in self.source_schema.tags else "unknown")
        cast = _CASTS.get(ref.type or "", "")
        return Ref(ref.name, cast if kind in _NUMBERS and cast in ("float", "integer") else kind.value)

    def _ref(self, ref: ast.VarRef) -> Ref:
        if ref.type == OWN_TYPE:
            return Ref(ref.name, self.own_types[ref.name])
        if self.source_schema.subquery is not None:
            return self._subquery_ref(ref)
        if ref.type in _CASTS:
            return Ref(ref.name, _CASTS[ref.type])
        if ref.type != "tag" and ref.name in self.source_schema.fields:
            return Ref(ref.name, self.source_schema.fields[ref.name].value)
        if ref.type != "field" and ref.name in self.source_schema.tags:
            return Ref(ref.name, "tag")
        if ref.type != "tag" and is_implied_field(ref.name, self.source_schema):
            return Ref(ref.name, "float")
        return Ref(ref.name, "unknown")

    def _expr(self, expr: ast.Expr) -> Expr:
        match expr:
            case ast.Call(name) if name not in math_functions.ARGUMENT_COUNTS:
                return self._call_slot(self.plan_call(expr))
            case ast.VarRef():
                return self._ref_slot(self._ref(expr))
            case ast.ParenExpr(inner):
                return self._expr(inner)
            case ast.BinaryExpr(op, lhs, rhs):
                self._check_types(expr)
                return Op(op, self._expr(lhs), self._expr(rhs))
            case ast.Call(name, args):
                return MathCall(name, [self._expr(arg) for arg in args])
            case ast.Distinct():
                return self._call_slot(self.plan_call(expr))
            case ast.DurationLiteral(value):
                return Lit(value)
        literal = constant(expr)
        if literal is not None:
            return literal
        raise RequestError(f"this expression is not supported in the select list: {to_text(expr)}")

    def _ref_slot(self, ref: Ref) -> Slot:
        place = self._ref_indices.setdefault(ref, len(self._refs))
        if place == len(self._refs):
            self._refs.append(ref)
        return Slot("ref", place)

    def _call_slot(self, call: CallPlan) -> Slot:
        key = (call.function, call.ref, call.arg, call.any_type, *call.transforms, *call.apart)
        place = self._call_indices.setdefault(key, len(self._calls))
        if place == len(self._calls):
            self._calls.append(call)
        return Slot("call", place)

    def plan_call(self, call: ast.Call | ast.Distinct) -> CallPlan:
        """Plan a function call in the select list.

        Raises RequestError if a function does not accept its field's type.
        """
        transforms: list[Transform] = []
        while type(call) is ast.Call and call.name in TRANSFORMS:
            transforms.insert(0, plan_transform(call))
            inner = call.args[0]
            if isinstance(inner, ast.VarRef):
                if inner.type in EXACT_CASTS:
                    raise RequestError(
                        f"{call.name}() does not accept {to_text(inner)}; select the values in a subquery"
                    )
                # A transformation of raw points needs no extra buckets, even if a subquery inherits GROUP BY time.
                return check_input_type(CallPlan("raw", self._ref(inner), 0.0, transforms, lead=0))
            assert isinstance(inner, ast.Call)
            call = inner
        if isinstance(call, ast.Distinct):
            return CallPlan("distinct", self._ref(ast.VarRef(call.name)))
        name, first = call.name, call.args[0]
        if isinstance(first, ast.Distinct):
            name, first = "count_distinct", ast.VarRef(first.name)
        elif isinstance(first, ast.Call):
            name, first = "count_distinct", first.args[0]
        assert isinstance(first, ast.VarRef)
        ref = self._ref(first)
        if ref.is_exact and name != "count":
            raise RequestError(f"{name}() does not accept {to_text(first)}; select the values in a subquery")
        if ref.is_tag and name in _ARITHMETIC:
            ref = Ref(ref.name, "unknown")
        planned = plan_aggregate(name, ref, call, transforms, self._partition_ref, self._now_ns)
        if (
            name == "count"
            and first.name in self.source_schema.mixed_fields
            and first.type in (None, "field", OWN_TYPE)
        ):
            return replace(planned, any_type=True)
        return planned

    def _partition_ref(self, ref: ast.VarRef) -> Ref:
        """Resolve an argument of ``top`` or ``bottom`` that partitions the points.

        If the source is a subquery, the subquery is grouped by this argument, which is therefore always a tag.
        """
        return self._ref(ref) if self.source_schema.subquery is None else Ref(ref.name, "tag")

    def _check_types(self, expr: ast.BinaryExpr) -> None:
        if self._in_subquery:
            return
        left, right = self._type_of(expr.lhs), self._type_of(expr.rhs)
        if left is None or right is None:
            return
        bitwise = expr.op in _BITWISE
        unsigned = isinstance(expr.lhs, ast.UnsignedLiteral) or isinstance(expr.rhs, ast.UnsignedLiteral)
        if unsigned and FieldType.INTEGER in (left, right):
            problem = f"cannot use {expr.op} with an integer and unsigned literal"
        elif _accepts_types(left, right, bitwise=bitwise):
            return
        else:
            problem = f"incompatible types: {self._type_name(expr.lhs, left)} and {self._type_name(expr.rhs, right)}"
        raise _TypeMismatch(f"type error: {to_text(self._with_types(expr))}: {problem}")

    def _type_name(self, expr: ast.Expr, field_type: FieldType) -> str:
        return "tag" if isinstance(expr, ast.VarRef) and self._ref(expr).is_tag else field_type.value

    def _type_of(self, expr: ast.Expr) -> FieldType | None:
        match expr:
            case ast.VarRef():
                ref = self._ref(expr)
                return None if ref.type == "unknown" else ref.field_type
            case ast.ParenExpr(inner):
                return self._type_of(inner)
            case ast.NumberLiteral() | ast.UnsignedLiteral():
                return FieldType.FLOAT
            case ast.IntegerLiteral() | ast.DurationLiteral():
                return FieldType.INTEGER
            case ast.StringLiteral():
                return FieldType.STRING
            case ast.BooleanLiteral():
                return FieldType.BOOLEAN
            case ast.Call(name, args) if name in math_functions.ARGUMENT_COUNTS:
                whole = all(self._type_of(arg) is FieldType.INTEGER for arg in args)
                integer = math_functions.result_is_integer(name, integer_arguments=whole)
                return FieldType.INTEGER if integer else FieldType.FLOAT
            case ast.Call() | ast.Distinct():
                call = self.plan_call(expr)
                return None if call.ref.type in ("unknown", "tag") else call_type(call)
            case ast.BinaryExpr(op, lhs, rhs):
                types = (self._type_of(lhs), self._type_of(rhs))
                if types[0] is FieldType.BOOLEAN and op in _BITWISE:
                    return FieldType.BOOLEAN
                return types[0] if types[0] is types[1] and op != "/" else FieldType.FLOAT
        return None

    def _with_types(self, expr: ast.Expr) -> ast.Expr:
        """Add a type cast to every field and tag reference, for display in error messages."""
        match expr:
            case ast.VarRef(name):
                kind = self._ref(expr).type
                return expr if kind == "unknown" else ast.VarRef(name, kind)
            case ast.ParenExpr(inner):
                return ast.ParenExpr(self._with_types(inner))
            case ast.BinaryExpr(op, lhs, rhs):
                return ast.BinaryExpr(op, self._with_types(lhs), self._with_types(rhs))
            case ast.Call(name, args):
                return ast.Call(name, tuple(self._with_types(arg) for arg in args))
        return expr


def _accepts_types(left: FieldType, right: FieldType, *, bitwise: bool) -> bool:
    """Return True if an arithmetic or bitwise operator accepts the given operand types.

    Arithmetic requires numbers. A bitwise operator requires integers, or a boolean as its left operand.
    """
    if bitwise and left is FieldType.BOOLEAN:
        return True
    return left in _NUMBERS and right in _NUMBERS and not (bitwise and FieldType.FLOAT in (left, right))


def _source_plans(
    measurements: list[tuple[tuple[str, str], str, MeasurementSchema]],
    condition: ast.Expr | None,
    dimensions: list[str],
    whole: MeasurementSchema,
) -> list[SourcePlan]:
    by_place: dict[tuple[str, str], list[MeasurementPlan]] = {}
    known: dict[int, MeasurementPlan] = {}
    for place, name, schema in measurements:
        plan = known.get(id(schema))
        if plan is None:
            subquery = schema.subquery
            if subquery is not None:
                on_columns = None if condition is None else without_tag_casts(condition)
                rows = split_row_condition(on_columns, condition_schema(schema, dimensions))
            elif condition is None or schema is whole:
                rows = split_row_condition(condition, schema)
            else:
                rows = split_row_condition(without_absent_fields(condition, schema, whole), schema)
            plan = MeasurementPlan("", predicate_to_wire(rows.predicate), rows.filter, list(rows.fields))
            if len(measurements) > 1 and (rows.filter is not None or has_long_pattern(rows.predicate)):
                _check_repeated_size(plan, len(measurements))
            if subquery is not None:
                plan = replace(plan, derived=True, windows=subquery.bucketed)
            known[id(schema)] = plan
        measurement = MeasurementPlan(name, plan.predicate, plan.filter, plan.filter_fields, plan.derived, plan.windows)
        by_place.setdefault(place, []).append(measurement)
    return [SourcePlan(database, policy, plans) for (database, policy), plans in by_place.items()]


def _check_repeated_size(plan: MeasurementPlan, count: int) -> None:
    """Raise RequestError if an encoded plan, which repeats its condition for each measurement, would be too large."""
    size_bytes = len(msgspec.msgpack.encode(plan))
    if size_bytes * count > MAX_INTERNAL_BODY_BYTES:
        raise RequestError(
            f"a condition of {size_bytes} bytes cannot be applied to {count} measurements at once; select at most "
            f"{MAX_INTERNAL_BODY_BYTES // size_bytes} measurements, or list fewer values"
        )


def _common_sources(parts: list[PlanPart]) -> list[SourcePlan]:
    """Return the sources shared by all time ranges, without their conditions but with every field a filter needs."""
    common = []
    for same_source in zip(*[part.sources for part in parts], strict=True):
        measurements = []
        for same in zip(*[source.measurements for source in same_source], strict=True):
            fields = sorted({name for one in same for name in one.filter_fields})
            measurements.append(replace(same[0], predicate=["and"], filter=None, filter_fields=fields))
        common.append(replace(same_source[0], measurements=measurements))
    return common


def reject_unsupported(select: ast.Select) -> None:
    """Raise RequestError if the statement is ordered by anything other than time."""
    if any(sort.name not in ("", "time") for sort in select.sort):
        raise RequestError("only ORDER BY time supported at this time")


def check_bucket_limit(plan: SelectPlan) -> SelectPlan:
    """Return the plan, or raise RequestError if it produces too many buckets. ``fill(none)`` is exempt."""
    if not plan.interval_ns or (plan.max_ns - plan.min_ns) // plan.interval_ns + len(plan.parts) < MAX_QUERY_BUCKETS:
        return plan
    if not plan.bounded_below or not plan.calls or plan.fill == "none":
        return plan
    buckets = sum(max((high - low) // plan.interval_ns + 1, 0) for low, high in plan.ranges)
    if plan.limit and not any(call.transforms for call in plan.calls):
        buckets = min(buckets, plan.limit + plan.offset)
    if buckets > MAX_QUERY_BUCKETS:
        raise RequestError(
            f"GROUP BY time produces {buckets} buckets in the time range of the query, but the limit is "
            f"{MAX_QUERY_BUCKETS}; use a longer interval or a shorter range"
        )
    return plan

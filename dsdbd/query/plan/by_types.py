"""Plans a SELECT in which one name has several types.

A column of a plan has one type, and values that cannot be converted to it are missing. If ``value`` is a number in one
measurement and a string in another, the measurements are therefore partitioned into classes with compatible types, and
each class gets its own plan. All plans have the same columns, and no series of a result spans measurements, so the
results only need to be interleaved.

A single measurement cannot be partitioned. If it has values that the statement does not return because of their type,
the result carries a warning.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from functools import reduce
from typing import Final, NamedTuple

from msgspec.structs import replace

from dsdbd.errors import RequestError
from dsdbd.influxql import ast
from dsdbd.influxql.format.expressions import to_text
from dsdbd.influxql.where import TimePart
from dsdbd.limits import MAX_TYPE_COMBINATIONS
from dsdbd.model.field_type import TYPES
from dsdbd.query.functions import math_functions
from dsdbd.query.functions.selectors import TOP_BOTTOM
from dsdbd.query.logical_plan import Ref
from dsdbd.query.plan.calls import call_type, unsupported_step
from dsdbd.query.plan.planner import OWN_TYPE, Planner
from dsdbd.query.plan.subqueries import NestedPlan, ResolvedSelect, build_plans, has_subqueries, resolve_select
from dsdbd.query.schema import MeasurementSchema, Schemas, merge_schema
from dsdbd.query.tables.column_ops import can_cast

_TAG: Final = "tag"
_KINDS: Final = (*(kind.value for kind in TYPES), _TAG)
_MAX_WARNED_FIELDS: Final = 5


class Omitted(NamedTuple):
    """The types of a field's values that a statement omits, if its time range and condition select any."""

    measurement: str
    field: str
    kinds: tuple[str, ...]


class TypedPlans(NamedTuple):
    """The plans of a statement, one per type-compatible set of measurements, and any warning about omitted values."""

    plans: list[NestedPlan]
    warning: str = ""
    omitted: Sequence[Omitted] = ()


def plan_by_types(select: ast.Select, schemas: Schemas, now_ns: int, times: Sequence[TimePart] = ()) -> TypedPlans:
    """Plan a SELECT, with or without subqueries, once per set of measurements with compatible field types.

    ``times`` is the result of ``time_parts`` for the statement, if the caller has already computed it.
    """
    if has_subqueries(select):
        resolved = resolve_select(select, schemas, now_ns)
        whole = build_plans(resolved)
    else:
        planner = Planner(schemas, now_ns)
        whole = NestedPlan(planner.plan(select, times))
        if not _ambiguous_names(planner.source_schema):
            return TypedPlans([whole])
        resolved = ResolvedSelect(select, planner, ())
    levels = [_Level(planner) for planner in _planners(resolved)]
    if not any(level.uses for level in levels):
        return TypedPlans([whole])
    classes = _classes(levels)
    plans = [whole] if len(classes) < 2 else [build_plans(_narrowed(resolved, names)) for names in classes]
    omitted = sorted({Omitted(name, field, tuple(kinds)) for level in levels for name, field, kinds in level.omitted()})
    return TypedPlans(plans, omission_warning(omitted), omitted)


def _planners(resolved: ResolvedSelect) -> Iterator[Planner]:
    yield resolved.planner
    for inner in resolved.inner:
        yield from _planners(inner)


def _ambiguous_names(schema: MeasurementSchema) -> set[str]:
    """Return the names of the fields that have incompatible types, or that are also tag keys."""
    return {*schema.mixed_fields, *(schema.fields.keys() & schema.tags)}


def _own_kind(name: str, schema: MeasurementSchema, whole: MeasurementSchema) -> str | None:
    """Return the type of a field or tag in one measurement's ``schema``, or None if the name is absent.

    A field that can be cast to its type in the merged schema ``whole`` takes that type.
    """
    kind, common = schema.fields.get(name), whole.fields.get(name)
    if kind is not None:
        return common.value if common is not None and can_cast(kind, common) else kind.value
    if name not in schema.tags:
        return None
    return _TAG if whole.subquery is None else "string"


class _Retyping:
    """Rewrites a select list so that fields are read with the type that they have in particular measurements.

    ``own`` maps names to those types. A reference for which that is not possible keeps the type that is common to all
    measurements, so that ``mean(value)`` returns nothing for a measurement in which ``value`` is a string. ``marked``
    holds the name and the aggregate ("" for none) of each rewritten reference.
    """

    def __init__(self, planner: Planner, own: Mapping[str, str]) -> None:
        self._planner = planner
        self._own = own
        self.marked: set[tuple[str, str]] = set()
        self.fields = tuple(replace(field, expr=self._expr(field.expr, is_operand=False)) for field in planner.fields)

    def _expr(self, expr: ast.Expr, *, is_operand: bool) -> ast.Expr:
        match expr:
            case ast.VarRef() if not is_operand and self._kind(expr):
                self.marked.add((expr.name, ""))
                return ast.VarRef(expr.name, OWN_TYPE)
            case ast.ParenExpr(inner):
                return ast.ParenExpr(self._expr(inner, is_operand=is_operand))
            case ast.BinaryExpr(op, lhs, rhs):
                return ast.BinaryExpr(op, self._expr(lhs, is_operand=True), self._expr(rhs, is_operand=True))
            case ast.Call(name, args) if name in math_functions.ARGUMENT_COUNTS:
                return ast.Call(name, tuple(self._expr(arg, is_operand=True) for arg in args))
            case ast.Call(name, (field, *others)) if name in TOP_BOTTOM:
                return ast.Call(name, (field, *(self._expr(arg, is_operand=False) for arg in others)))
            case ast.Call() | ast.Distinct():
                return self._call(expr, is_operand=is_operand)
        return expr

    def _kind(self, ref: ast.VarRef) -> str | None:
        """Return the measurement-specific type of a field or tag reference.

        Returns None if there is no such type, or if an explicit cast in the query excludes it.
        """
        kind = self._own.get(ref.name)
        return kind if ref.type is None or (ref.type == "field" and kind != _TAG) else None

    def _call(self, expr: ast.Call | ast.Distinct, *, is_operand: bool) -> ast.Expr:
        argument, marked = _mark_argument(expr)
        kind = self._kind(argument)
        if kind is None or kind == _TAG:
            return expr
        common = self._planner.plan_call(expr)
        call = replace(common, ref=Ref(argument.name, kind))
        if unsupported_step(call) or (is_operand and call_type(call) is not call_type(common)):
            return expr
        self.marked.add((argument.name, call.function))
        return marked


def _mark_argument(expr: ast.Expr) -> tuple[ast.VarRef, ast.Expr]:
    """Return the innermost field of nested function calls, and a copy of the calls that casts it to ``OWN_TYPE``.

    That cast makes the planner use the type that the field has in each measurement.
    """
    if isinstance(expr, ast.Distinct):
        expr = ast.Call("distinct", (ast.VarRef(expr.name),))
    if isinstance(expr, ast.Call):
        argument, marked = _mark_argument(expr.args[0])
        return argument, ast.Call(expr.name, (marked, *expr.args[1:]))
    assert isinstance(expr, ast.VarRef), "the select list is validated"
    return expr, ast.VarRef(expr.name, OWN_TYPE)


class _Level:
    """The field types used at one nesting level, which is the top-level statement or one of its subqueries.

    For each name that has several types, ``uses`` maps each type to the aggregates that accept it ("" for a plain
    column).
    """

    def __init__(self, planner: Planner) -> None:
        self.planner = planner
        self.uses: dict[str, dict[str, set[str]]] = {}
        whole = planner.source_schema
        names = _ambiguous_names(whole)
        for kind in _KINDS:
            own = {name: kind for name in names if _has_other_kind(whole, name, kind)}
            for name, function in _Retyping(planner, own).marked if own else ():
                self.uses.setdefault(name, {}).setdefault(kind, set()).add(function)

    def kinds(self, schema: MeasurementSchema) -> dict[str, str]:
        """Return the type in which the statement reads each field or tag of a measurement that has several types."""
        whole = self.planner.source_schema
        return {
            name: kind if kind in accepted else whole.fields[name].value
            for name, accepted in self.uses.items()
            if (kind := _own_kind(name, schema, whole)) is not None
        }

    def omitted(self) -> Iterator[tuple[str, str, list[str]]]:
        """Yield (measurement, field, types) for values that the statement could use but omits because of their type."""
        by_name: dict[str, MeasurementSchema] = {}
        for _, name, schema in self.planner.measurements:
            by_name[name] = merge_schema(by_name[name], schema) if name in by_name else schema
        for measurement, schema in by_name.items():
            for field, kinds in schema.mixed_fields.items():
                uses = self.uses.get(field, {})
                unread = [kind.value for kind in TYPES if kind in kinds and not can_cast(kind, schema.fields[field])]
                # count() includes values of every type, so it omits nothing.
                if omitted := [kind for kind in unread if uses.get(kind, set()) - {"count"}]:
                    yield measurement, field, omitted


def _has_other_kind(schema: MeasurementSchema, name: str, kind: str) -> bool:
    if kind == _TAG:
        return name in schema.tags
    return any(
        one.value == kind and not can_cast(one, schema.fields[name]) for one in schema.mixed_fields.get(name, ())
    )


def _classes(levels: Sequence[_Level]) -> list[set[str]]:
    """Partition the measurements into sets with compatible field types.

    Raises RequestError if there are too many sets.
    """
    # The key of a measurement lists the positions of its schemas in ``sources``.
    sources: list[tuple[int, MeasurementSchema]] = []
    keys: dict[str, tuple[int, ...]] = {}
    for number, level in enumerate(levels):
        positions: dict[int, tuple[int]] = {}
        for _, name, schema in level.planner.measurements:
            if (position := positions.get(id(schema))) is None:
                position = positions[id(schema)] = (len(sources),)
                sources.append((number, schema))
            keys[name] = keys.get(name, ()) + position
    classes: list[tuple[dict[object, object], set[str]]] = []
    known = {
        key: _matching_class(classes, _signature(levels, [sources[position] for position in key]))
        for key in dict.fromkeys(keys.values())
    }
    for name, key in keys.items():
        known[key].add(name)
    return [names for _, names in classes]


def _signature(levels: Sequence[_Level], found: Sequence[tuple[int, MeasurementSchema]]) -> dict[object, object]:
    """Return the subquery levels and field types that measurements must have in common to share a plan."""
    numbers = sorted({number for number, _ in found})
    # Subqueries can have different column types once each is planned for one set of type-compatible measurements.
    signature: dict[object, object] = {"levels": numbers}
    for number in numbers:
        schema = _merged(one for at, one in found if at == number)
        signature |= {(number, name): kind for name, kind in levels[number].kinds(schema).items()}
    return signature


def _matching_class(classes: list[tuple[dict[object, object], set[str]]], signature: dict[object, object]) -> set[str]:
    """Return the set of measurements that can share a plan with a measurement that has the given field types.

    The first compatible set in ``classes`` is used. If there is none, an empty set is added.
    """
    for agreed, names in classes:
        if all(agreed.get(key, value) == value for key, value in signature.items()):
            agreed.update(signature)
            return names
    if len(classes) >= MAX_TYPE_COMBINATIONS:
        raise RequestError(
            f"the selected fields have more than {MAX_TYPE_COMBINATIONS} combinations of types in these measurements; "
            "select fewer fields or fewer measurements"
        )
    classes.append((signature, set()))
    return classes[-1][1]


def _merged(schemas: Iterable[MeasurementSchema]) -> MeasurementSchema:
    return reduce(merge_schema, {id(schema): schema for schema in schemas}.values())


def _narrowed(resolved: ResolvedSelect, names: Collection[str]) -> ResolvedSelect:
    """Restrict a resolved statement to one set of type-compatible measurements, keeping the same columns."""
    inner = tuple(_narrowed(one, names) for one in resolved.inner)
    planner = resolved.planner.narrowed(names, [one.planner.schema() for one in inner])
    if planner.measurements:
        whole, schema = planner.source_schema, _merged(schema for _, _, schema in planner.measurements)
        kinds = {name: _own_kind(name, schema, whole) for name in whole.fields}
        own = {name: kind for name, kind in kinds.items() if kind is not None and kind != whole.fields[name].value}
        planner.fields, planner.own_types = _Retyping(planner, own).fields, own
    return ResolvedSelect(resolved.select, planner, inner)


def omission_warning(omitted: Sequence[Omitted]) -> str:
    """Return the message that names omitted values, or an empty string if there are none."""
    if not omitted:
        return ""
    listed = [
        f'{" and ".join(kinds)} values of field "{field}" in measurement "{name}"'
        for name, field, kinds in omitted[:_MAX_WARNED_FIELDS]
    ]
    more = f" and values of {len(omitted) - len(listed)} more fields" if len(omitted) > len(listed) else ""
    _, field, kinds = omitted[0]
    return (
        f"field has several types: the result omits {', '.join(listed)}{more}; "
        f"select them with a cast, such as {to_text(ast.VarRef(field, kinds[0]))}"
    )

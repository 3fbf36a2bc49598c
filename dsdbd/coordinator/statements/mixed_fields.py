"""Adapts a SELECT INTO to fields that have several types, of which a result column holds only one. Performs no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from msgspec.structs import replace

from dsdbd import query
from dsdbd.influxql import ast
from dsdbd.meta.state import lookups
from dsdbd.model.field_keys import with_keys
from dsdbd.model.field_type import TYPES, exact_cast, field_of, has_changed_types, hidden_key
from dsdbd.query.plan.planner import Planner
from dsdbd.query.plan.select_list import column_names, is_time_column

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from dsdbd.meta.state import MetaState
    from dsdbd.model.columns import Points
    from dsdbd.model.field_type import FieldType
    from dsdbd.query.plan.by_types import Omitted
    from dsdbd.query.schema import Schemas


class TypedSelect(NamedTuple):
    """A statement, and the types of each result field for which it has one column per type."""

    select: ast.Select
    types: Mapping[str, Sequence[FieldType]]


def retyped_fields(state: MetaState, source: ast.Source) -> dict[str, set[FieldType]]:
    """Return the registered types of each field that has had several in one of a source's measurements."""
    found: dict[str, set[FieldType]] = {}
    if isinstance(source, ast.Measurement):
        schema = lookups.policy(state, source.database or "", source.retention_policy or "").schema
        names = [source.name] if source.regex is None else query.select_measurements((source,), dict(schema.items()))
        for known in filter(has_changed_types, (schema.get(name) or {} for name in names)):
            for key, kind in known.items():
                if (field := field_of(key)) != key:
                    found.setdefault(field, set()).update((kind, known.get(field, kind)))
    return found


def with_every_type(select: ast.Select, state: MetaState, schemas: Schemas, now_ns: int) -> TypedSelect:
    """Replace each column that copies a field with several types by one column per type. Raises RequestError.

    The new columns are named like storage keys. A statement with aggregates or subqueries is returned unchanged.
    """
    planner = Planner(schemas, now_ns)
    if query.has_subqueries(select) or planner.plan(select).calls:
        return TypedSelect(select, {})
    retyped: dict[str, set[FieldType]] = {}
    for source in select.sources:
        for name, kinds in retyped_fields(state, source).items():
            retyped.setdefault(name, set()).update(kinds)
    fields, types = [one for one in select.fields if is_time_column(one.expr)], {}
    for title, field in zip(column_names(planner.fields), planner.fields, strict=True):
        expr = field.expr
        while isinstance(expr, ast.ParenExpr):
            expr = expr.expr
        is_field = isinstance(expr, ast.VarRef) and expr.type in (None, "field")
        if (
            isinstance(expr, ast.VarRef)
            and is_field
            and expr.name in retyped
            and expr.name in planner.source_schema.fields
        ):
            types[title] = [kind for kind in TYPES if kind in retyped[expr.name]]
            fields += [ast.Field(ast.VarRef(expr.name, exact_cast(kind)), hidden_key(title, kind)) for kind in TYPES]
        else:
            fields.append(ast.Field(field.expr, title))
    return TypedSelect(replace(select, fields=tuple(fields)) if types else select, types)


def with_field_names(batch: Sequence[Points]) -> list[Points]:
    """Return the points of a ``TypedSelect`` in tables whose columns are named after their fields."""
    return [table for points in batch for table in with_keys(points, list(map(field_of, points.fields)))]


def count_statement(select: ast.Select, omitted: Omitted) -> ast.Select:
    """Return a statement that counts the values that a statement without subqueries has omitted."""
    counts = (ast.Call("count", (ast.VarRef(omitted.field, f"exact_{kind}"),)) for kind in omitted.kinds)
    sources = tuple(
        replace(source, name=omitted.measurement, regex=None)
        for source in select.sources
        if isinstance(source, ast.Measurement) and query.select_measurements((source,), [omitted.measurement])
    )
    return ast.Select(
        fields=tuple(map(ast.Field, counts)), sources=sources, condition=select.condition, timezone=select.timezone
    )

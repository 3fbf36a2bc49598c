"""Decides whether a statement can be planned from the schemas of only the shards that hold its series.

Other shards can change what a statement means. They add columns to wildcards, widen the type of a field, and turn
``status != 'ok'`` from a test of an absent tag into a test of a field. The metadata lists every field but no tags, so a
pruned schema is enough only if it resolves each name in the statement as the complete schema would.
"""

from __future__ import annotations

from itertools import chain, repeat
from typing import TYPE_CHECKING, NamedTuple

from dsdbd.coordinator.reads.pruning.predicates import of_condition
from dsdbd.influxql import ast
from dsdbd.model.field_type import field_of, has_changed_types
from dsdbd.model.patterns import Pattern, pattern_of
from dsdbd.model.predicate import EVERY_SERIES, AnyOf, TagEquals, TagMatches
from dsdbd.model.summary_fields import may_have_summaries
from dsdbd.query.schema import matching_names

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping, Sequence
    from collections.abc import Set as AbstractSet

    from dsdbd.coordinator.reads.scatter_gather import ReadRequest
    from dsdbd.influxql.where import TimePart
    from dsdbd.meta.state import FieldTypes, RetentionPolicy, ShardGroup
    from dsdbd.model.predicate import TagPredicate
    from dsdbd.query import MeasurementSchema

_PATTERNS = (ast.Wildcard, ast.RegexLiteral)


class SchemaUse(NamedTuple):
    """What a statement without wildcards needs from the schemas of its measurements.

    Attributes:
        series: A predicate that the statement's conditions imply if none of its names is a field.
        names: The names whose meaning depends on the schemas.
        columns: The names for which it matters whether such a tag exists.
    """

    series: TagPredicate
    names: AbstractSet[str] = frozenset()
    columns: AbstractSet[str] = frozenset()


class PrunedLookup:
    """The lookup of a request's schemas in only the shards that hold a statement's series."""

    def __init__(self, use: SchemaUse, request: ReadRequest, policy: RetentionPolicy) -> None:
        self._use = use
        names = request.names
        if request.patterns:
            wanted: list[str | Pattern] = [*names, *map(pattern_of, request.patterns)]
            names = matching_names(chain.from_iterable(policy.schema.buckets), wanted)
        self._registered: dict[str, FieldTypes] = {name: known for name in names if (known := policy.schema.get(name))}
        self._series = _without_fields(use.series, self._registered.values())

    def series(self) -> TagPredicate:
        """Return the predicate by which the shards are selected."""
        return self._series

    def has_stable_types(self) -> bool:
        """Return False if a referenced field has had several types."""
        return not any(map(_has_retyped, self._registered.values(), repeat(self._use.names)))

    def suffices(self, found: Mapping[str, MeasurementSchema]) -> bool:
        """Return True if the schemas of the other shards cannot change the statement's result or its warnings."""
        if not self._use.names:
            return True
        if found.keys() != self._registered.keys():
            return False
        # A name that one measurement lacks is compared as a field if another measurement has such a field.
        required = self._use.names if len(found) > 1 else self._use.columns
        for measurement, schema in found.items():
            if not _resolves(schema, self._registered[measurement], self._use.names, required):
                return False
        return True


def has_columns(schema: MeasurementSchema, known: FieldTypes, names: AbstractSet[str]) -> bool:
    """Return True if the schema of some shards has each name, with the role and type that it has in all shards.

    SQL renames columns that differ only in case, so the schema also needs every field that has a similar name.
    """
    lowered = {name.lower() for name in names}
    names = names | {key for key in known if key.lower() in lowered}
    return bool(schema.fields) and not _has_retyped(known, names) and _resolves(schema, known, names, names)


def has_only_raw_points(policy: RetentionPolicy, groups: Sequence[ShardGroup], name: str) -> bool:
    """Return True if the metadata proves that a measurement has no summaries in some shard groups.

    Releases before 0.4.0 did not register copied summaries, but they never wrote to a partitioned group.
    """
    are_raw = all(group.partition is not None and not group.downsampled_ns for group in groups)
    return are_raw and not may_have_summaries(policy.schema.get(name) or ())


def _has_retyped(known: FieldTypes, names: AbstractSet[str]) -> bool:
    """Return True if one of the names is a field that has had several types."""
    return has_changed_types(known) and any(key != field_of(key) in names for key in known)


def _resolves(schema: MeasurementSchema, known: FieldTypes, names: Iterable[str], required: AbstractSet[str]) -> bool:
    """Return True if a schema has each name that is a registered field, and the other required names as tags."""
    for name in names:
        kind = schema.fields.get(name)
        if kind is not known.get(name) or (kind is None and name in required and name not in schema.tags):
            return False
    return True


def _without_fields(predicate: TagPredicate, registered: Collection[FieldTypes]) -> TagPredicate:
    """Remove the comparisons whose name is a field, because those do not restrict a tag of that name."""
    if isinstance(predicate, TagEquals | TagMatches):
        return EVERY_SERIES if any(predicate.key in known for known in registered) else predicate
    return type(predicate)(tuple([_without_fields(part, registered) for part in predicate.parts]))


def use_of_select(select: ast.Select, times: Sequence[TimePart] = ()) -> SchemaUse | None:
    """Return what a SELECT and its subqueries need from the schemas, or None if they need all fields or tags.

    ``times`` is the result of ``time_parts`` for the statement, if the caller has already computed it.
    """
    if select.target is not None:
        return None  # SELECT INTO is split according to the types of all columns.
    columns: set[str] = set()
    names: set[str] = set()
    if add_names([one.expr for one in select.fields], columns, are_columns=True) or add_names(select.dimensions, names):
        return None
    condition = times[0].condition if len(times) == 1 else select.condition
    add_names([condition], names := names | columns)
    if ast.SubQuery not in map(type, select.sources):
        return SchemaUse(of_condition(condition), names, columns)
    inner = [use_of_select(source.statement) for source in select.sources if type(source) is ast.SubQuery]
    uses = [use for use in inner if use is not None]
    if len(uses) < len(select.sources):
        return None
    return SchemaUse(
        AnyOf(tuple(use.series for use in uses)),
        names.union(*(use.names for use in uses)),
        set().union(*(use.columns for use in uses)),
    )


def add_names(expressions: Iterable[ast.Expr | None], names: set[str], *, are_columns: bool = False) -> bool:
    """Add the names in expressions to ``names``, and return True if they contain a wildcard or a regex.

    A column with ``::tag`` counts too, because a field of that name would hide that the pruned schema lacks the tag.
    """
    pending, has_pattern = list(expressions), False
    for expr in pending:
        if type(expr) in _PATTERNS:
            has_pattern = True
        elif type(expr) is ast.BinaryExpr:
            pending += expr.lhs, expr.rhs
        elif type(expr) is ast.VarRef or type(expr) is ast.Distinct:
            names.add(expr.name)
            has_pattern |= are_columns and type(expr) is ast.VarRef and expr.type == "tag"
        elif type(expr) is ast.Call:
            pending += expr.args
        elif type(expr) is ast.ParenExpr:
            pending.append(expr.expr)
    names.discard("time")
    return has_pattern

"""Evaluation of the WHERE clause of SHOW statements, which selects either series or whole measurements."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from functools import cache
from typing import Any

import numpy as np
import pyarrow.compute as pc
from msgspec.structs import replace

from dsdbd.errors import RequestError
from dsdbd.influxql import ast
from dsdbd.influxql.format.expressions import to_text
from dsdbd.model.columns import Bools
from dsdbd.model.patterns import pattern_of
from dsdbd.model.predicate import AllOf, TagEquals, TagMatches, TagPredicate
from dsdbd.model.scan import SeriesSet, TagColumn
from dsdbd.query.plan.conditions import tags_only_predicate
from dsdbd.storage.blocks.tag_filter import keys_of

_EQUALITIES = ("=", "!=", "=~", "!~")
KEY, MATCH = "k", "m"
"""The flags that SHOW MEASUREMENTS records for each tag comparison in its WHERE clause.

``KEY`` means that the measurement has the tag key, and ``MATCH`` means that a series has a matching value.
"""
SeriesOf = Callable[[str, TagPredicate], SeriesSet]
"""Returns the series of a measurement that match a predicate."""


def listing_predicate(condition: ast.Expr | None, measurement: str) -> TagPredicate:
    """Return the predicate for the series that SHOW lists. Raises RequestError for an unsupported comparison.

    As in InfluxDB 1.x, two tags compare as equal if a series has both, and as unequal if it has only the first.
    """
    return _predicate(condition, measurement, _listing_comparison)


def _predicate(
    condition: ast.Expr | None, measurement: str, comparison: Callable[[ast.BinaryExpr], ast.Expr]
) -> TagPredicate:
    """Convert a condition to a tag predicate, after rewriting each comparison with ``comparison``."""
    if condition is None:
        return AllOf(())
    return tags_only_predicate(_rewrite_comparisons(condition, measurement, comparison))


def series_to_count(
    series_of: SeriesOf, measurement: str, condition: ast.Expr | None, *, absent_differs: bool = False
) -> SeriesSet:
    """Return the series that a cardinality statement counts.

    Two tags are compared by value, and fields are treated as having no value. If ``absent_differs`` is set, as it is
    for counting tag values, a series without the tag matches no comparison. Otherwise, an absent tag equals the empty
    string.
    """
    if condition is None or not _compares_tags(condition):
        comparison = _counting_comparison_of_present if absent_differs else _counting_comparison
        return series_of(measurement, _predicate(condition, measurement, comparison))
    every = series_of(measurement, AllOf(()))
    return take_series(every, np.flatnonzero(_mask(condition, every, series_of)))


def series_predicates(
    condition: ast.Expr | None, *, is_counted: bool, absent_differs: bool
) -> Callable[[Sequence[str]], dict[TagPredicate, Sequence[str]]] | None:
    """Return a function that groups measurements by the predicate for their series, or None if no predicate suffices.

    The predicate is that of ``series_to_count`` if ``is_counted``, and otherwise that of ``listing_predicate``.
    """
    if is_counted and condition is not None and _compares_tags(condition):
        return None
    counting = _counting_comparison_of_present if absent_differs else _counting_comparison
    predicate_of = cache(lambda name: _predicate(condition, name, counting if is_counted else _listing_comparison))

    def group(names: Sequence[str]) -> dict[TagPredicate, Sequence[str]]:
        if names and (condition is None or "_name" not in to_text(condition)):
            return {predicate_of(""): names}
        groups: dict[TagPredicate, list[str]] = {}
        for name in names:
            groups.setdefault(predicate_of(name), []).append(name)
        return dict(groups)

    return group


def take_series(series: SeriesSet, rows: Any) -> SeriesSet:
    """Return the subset of a series set at the given indices."""
    tags = {key: TagColumn(column.codes[rows], column.values) for key, column in series.tags.items()}
    return SeriesSet(series.measurement, series.all_keys, series.numbers[rows], tags)


def _rewrite_comparisons(
    expr: ast.Expr, measurement: str, comparison: Callable[[ast.BinaryExpr], ast.Expr]
) -> ast.Expr:
    """Rewrite a SHOW condition for one measurement.

    Comparisons on the measurement name (``_name``) become true or false. Comparisons with any other name on the left
    side are passed to the function ``comparison``.
    """
    match expr:
        case ast.ParenExpr(inner):
            return ast.ParenExpr(_rewrite_comparisons(inner, measurement, comparison))
        case ast.BinaryExpr("AND" | "OR", lhs, rhs):
            return replace(
                expr,
                lhs=_rewrite_comparisons(lhs, measurement, comparison),
                rhs=_rewrite_comparisons(rhs, measurement, comparison),
            )
        case ast.BinaryExpr(op, ast.VarRef("_name"), value) if op in _EQUALITIES:
            return ast.BooleanLiteral(_name_matches(op, measurement, value))
        case ast.BinaryExpr(_, ast.VarRef()):
            return comparison(expr)
    return expr


def _listing_comparison(expr: ast.BinaryExpr) -> ast.Expr:
    if expr.op not in _EQUALITIES:
        raise RequestError("invalid tag comparison operator")
    if isinstance(expr.rhs, ast.VarRef):
        present = ast.BinaryExpr("!=", expr.lhs, ast.StringLiteral(""))
        other_tag = ast.BinaryExpr("!=" if expr.op == "=" else "=", expr.rhs, ast.StringLiteral(""))
        return ast.ParenExpr(ast.BinaryExpr("AND", present, other_tag))
    # Comparisons with numbers are ignored.
    return expr if isinstance(expr.rhs, ast.StringLiteral | ast.RegexLiteral) else ast.BooleanLiteral(True)


def _counting_comparison(expr: ast.BinaryExpr) -> ast.Expr:
    if expr.op in _EQUALITIES and isinstance(expr.rhs, ast.StringLiteral | ast.RegexLiteral):
        return expr
    return ast.BooleanLiteral(False)


def _counting_comparison_of_present(expr: ast.BinaryExpr) -> ast.Expr:
    present = ast.BinaryExpr("!=", expr.lhs, ast.StringLiteral(""))
    return ast.ParenExpr(ast.BinaryExpr("AND", present, _counting_comparison(expr)))


def _name_matches(op: str, measurement: str, value: ast.Expr) -> bool:
    match value:
        case ast.StringLiteral(text):
            return (measurement == text) == (op == "=")
        case ast.RegexLiteral(pattern):
            return pattern_of(pattern).matches(measurement) == (op in ("=", "=~"))
    raise RequestError("_name can only be compared with a string or a regular expression")


# --- comparisons between two tags


def _compares_tags(expr: ast.Expr) -> bool:
    match expr:
        case ast.ParenExpr(inner):
            return _compares_tags(inner)
        case ast.BinaryExpr("AND" | "OR", lhs, rhs):
            return _compares_tags(lhs) or _compares_tags(rhs)
        case ast.BinaryExpr("=" | "!=", ast.VarRef(name), ast.VarRef()):
            return name != "_name"
    return False


def _mask(expr: ast.Expr, every: SeriesSet, series_of: SeriesOf) -> Bools:
    """Return a mask of the series in ``every`` that match the condition."""
    match expr:
        case ast.ParenExpr(inner):
            return _mask(inner, every, series_of)
        case ast.BinaryExpr("AND", lhs, rhs):
            return _mask(lhs, every, series_of) & _mask(rhs, every, series_of)
        case ast.BinaryExpr("OR", lhs, rhs):
            return _mask(lhs, every, series_of) | _mask(rhs, every, series_of)
        case ast.BinaryExpr("=" | "!=" as op, ast.VarRef(left), ast.VarRef(right)) if left != "_name":
            left_texts = tag_texts(every, left)
            same: Bools = np.asarray(pc.equal(left_texts, tag_texts(every, right))) & np.asarray(
                pc.not_equal(left_texts, "")
            )
            return same if op == "=" else ~same
    matching = series_of(every.measurement, _predicate(expr, every.measurement, _counting_comparison))
    # A cold shard numbers the series of each selection differently.
    matches: Bools = np.asarray(pc.is_in(every.key_array(), matching.key_array()))
    return matches


def tag_texts(series: SeriesSet, key: str) -> Any:
    """Return each series' value of a tag as an Arrow array, with "" for a series without the tag."""
    column = series.tags.get(key)
    if column is None:
        return TagColumn(np.full(len(series), -1, dtype=np.int32), ("",)).to_arrow().fill_null("")
    return column.to_arrow().fill_null("")


# --- measurements


def comparisons(condition: ast.Expr) -> Iterator[ast.BinaryExpr]:
    """Yield the comparisons in a SHOW MEASUREMENTS condition from left to right.

    Raises RequestError unless every comparison is between a tag and a constant.
    """
    match condition:
        case ast.ParenExpr(inner):
            yield from comparisons(inner)
        case ast.BinaryExpr("AND" | "OR", lhs, rhs):
            yield from comparisons(lhs)
            yield from comparisons(rhs)
        case ast.BinaryExpr(op, lhs, rhs):
            if op not in _EQUALITIES:
                raise RequestError("invalid tag comparison operator")
            if not isinstance(lhs, ast.VarRef):
                raise RequestError(f"left side of '{op}' must be a tag key")
            if op in ("=~", "!~") and not isinstance(rhs, ast.RegexLiteral):
                raise RequestError(f"right side of '{op}' must be a regular expression")
            if op in ("=", "!=") and not isinstance(rhs, ast.StringLiteral):
                raise RequestError(f"right side of '{op}' must be a tag value string")
            yield condition
        case ast.BooleanLiteral() | ast.VarRef():
            raise RequestError(f"invalid condition {to_text(condition)}: compare a tag with a value, as in host = 'a'")
        case _:
            raise RequestError("invalid tag comparison operator")


def measurement_facts(
    condition: ast.Expr, series_of: SeriesOf, measurement: str, keys: Container[str]
) -> dict[str, list[str]]:
    """Evaluate the tag comparisons of a SHOW MEASUREMENTS condition for one measurement in a shard.

    The result maps each comparison's index to flags: ``KEY`` if its tag key is among the measurement's ``keys``, and
    also ``MATCH`` if a series has a matching value.
    """
    facts: dict[str, list[str]] = {}
    for (number, flag), predicate in fact_predicates(condition):
        if keys_of(predicate).pop() in keys and (flag == KEY or len(series_of(measurement, predicate))):
            facts.setdefault(number, []).append(flag)
    return facts


def fact_predicates(condition: ast.Expr) -> Iterator[tuple[tuple[str, str], TagPredicate]]:
    """Yield each index and flag of ``measurement_facts``, with the predicate for the series that establish the flag."""
    for number, comparison in enumerate(comparisons(condition)):
        assert isinstance(comparison.lhs, ast.VarRef)
        yield (str(number), KEY), TagEquals(comparison.lhs.name, "", negated=True)
        yield (str(number), MATCH), _value_predicate(comparison.lhs.name, comparison.rhs)


def _value_predicate(key: str, value: ast.Expr) -> TagPredicate:
    """Return a predicate for the series that have the tag with a value matching the string or regex."""
    present = TagEquals(key, "", negated=True)
    if isinstance(value, ast.RegexLiteral):
        return AllOf((present, TagMatches(key, value.pattern)))
    assert isinstance(value, ast.StringLiteral)
    return AllOf((present, TagEquals(key, value.value)))


def measurement_matches(condition: ast.Expr, measurement: str, facts: Mapping[str, list[str]]) -> bool:
    """Return True if SHOW MEASUREMENTS lists a measurement, given the flags merged from all shards.

    As in InfluxDB 1.x, a comparison applies to the measurement as a whole. ``=`` and ``=~`` match if any series has the
    value. ``!=`` and ``!~`` match if the measurement has the tag but no series has the value.
    """
    numbers = iter(range(len(list(comparisons(condition)))))

    def holds(expr: ast.Expr) -> bool:
        match expr:
            case ast.ParenExpr(inner):
                return holds(inner)
            case ast.BinaryExpr("AND" | "OR" as op, lhs, rhs):
                left, right = holds(lhs), holds(rhs)
                return (left and right) if op == "AND" else (left or right)
            case ast.BinaryExpr(op, ast.VarRef(key), value):
                known = facts.get(str(next(numbers)), [])
                if key == "_name":
                    return _name_matches(op, measurement, value)
                return KEY in known and (MATCH in known) == (op in ("=", "=~"))
        return False

    return holds(condition)

"""Tag predicates: the conditions of a query on series tags, in a form that can be sent between nodes."""

from __future__ import annotations

from typing import TypeAlias

import msgspec

from dsdbd.limits import MAX_REGEX_CHARS
from dsdbd.model.literal_lists import (
    literal_alternatives,
)
from dsdbd.model.patterns import pattern_of
from dsdbd.model.series import Series


class TagEquals(msgspec.Struct, frozen=True):
    """``key = value``; an absent tag equals the empty string."""

    key: str
    value: str
    negated: bool = False


class TagMatches(msgspec.Struct, frozen=True):
    """``key =~ /pattern/`` with RE2 syntax; an absent tag is matched as the empty string."""

    key: str
    pattern: str
    negated: bool = False


class AllOf(msgspec.Struct, frozen=True):
    """A conjunction of tag predicates. An empty conjunction matches every series."""

    parts: tuple[TagPredicate, ...]


class AnyOf(msgspec.Struct, frozen=True):
    """A disjunction of tag predicates. An empty disjunction matches no series."""

    parts: tuple[TagPredicate, ...]


TagPredicate: TypeAlias = TagEquals | TagMatches | AllOf | AnyOf
EVERY_SERIES = AllOf(())


def flattened(predicate: TagPredicate) -> TagPredicate:
    """Flatten nested ANDs and ORs and unwrap those with one operand, which speeds up index lookups."""
    if type(predicate) is not AllOf and type(predicate) is not AnyOf:
        return predicate
    kind = type(predicate)
    parts: list[TagPredicate] = []
    for part in map(flattened, predicate.parts):
        parts += part.parts if isinstance(part, kind) else (part,)
    return parts[0] if len(parts) == 1 else kind(tuple(parts))


def has_long_pattern(predicate: TagPredicate) -> bool:
    """Return True if a predicate is too large to be the key of a cache."""
    if isinstance(predicate, AllOf | AnyOf):
        return any(map(has_long_pattern, predicate.parts))
    return isinstance(predicate, TagMatches) and len(predicate.pattern) > MAX_REGEX_CHARS


def required_values(predicate: TagPredicate, key: str) -> set[str] | None:
    """Return a set that contains the value of a tag in every matching series, or None if any value may match.

    The empty string stands for a series without the tag.
    """
    if isinstance(predicate, TagEquals):
        return {predicate.value} if predicate.key == key and not predicate.negated else None
    if isinstance(predicate, TagMatches):
        texts = literal_alternatives(predicate.pattern) if predicate.key == key and not predicate.negated else None
        return None if texts is None else set(texts)
    limited = [values for part in predicate.parts if (values := required_values(part, key)) is not None]
    if isinstance(predicate, AllOf):
        return set.intersection(*limited) if limited else None
    return set().union(*limited) if len(limited) == len(predicate.parts) else None


def matches(predicate: TagPredicate, series: Series) -> bool:
    """Return True if a series matches the predicate. This is the reference implementation for index lookups."""
    match predicate:
        case TagEquals(key, value, negated):
            return (series.tag(key) == value) != negated
        case TagMatches(key, pattern, negated):
            return pattern_of(pattern).matches(series.tag(key)) != negated
        case AllOf(parts):
            return all(matches(part, series) for part in parts)
        case AnyOf(parts):
            return any(matches(part, series) for part in parts)

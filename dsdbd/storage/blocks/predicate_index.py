"""Finds the tag predicates that may match a set of series, without evaluating each predicate.

A predicate is filed under its *guards*: tag comparisons of which every matching series satisfies at least one. The tag
values of the series then lead to the predicates, so no series index is involved.
"""

from __future__ import annotations

import functools
import threading
from collections.abc import Callable, Iterable, Sequence
from typing import Any

import re2

from dsdbd.model.literal_lists import (
    literal_alternatives,
)
from dsdbd.model.predicate import AllOf, AnyOf, TagEquals, TagMatches, TagPredicate
from dsdbd.model.scan import SeriesSet
from dsdbd.storage.nonblocking import check_may_read, check_may_scan, locked

_PATTERNS_PER_SET = 512
"""The number of regular expressions that are compiled together. Adding one recompiles only its own set."""
_MATCH_COST = 100
"""The cost of matching a tag value against a set of patterns, as an equivalent number of values read."""
_Guard = TagEquals | TagMatches


class PredicateIndex:
    """Assigns IDs to tag predicates, and finds them by series. Predicates are never removed. Thread-safe.

    Attributes:
        predicates: The predicates by ID. ID 0 is None, which stands for all series.
        ids: The ID of each predicate.
    """

    def __init__(self) -> None:
        self.predicates: list[TagPredicate | None] = [None]
        self.ids: dict[TagPredicate | None, int] = {None: 0}
        self._filed = 0
        self._unguarded: list[int] = []
        self._by_guard: dict[_Guard, list[int]] = {}
        self._values: dict[str, set[str]] = {}
        self._patterns: dict[str, list[_PatternSet]] = {}
        self._lock = threading.Lock()

    def add(self, predicate: TagPredicate | None) -> int:
        """Return the ID of a predicate, adding it if it is new."""
        with self._lock:
            number = self.ids.setdefault(predicate, len(self.predicates))
            if number == len(self.predicates):
                self.predicates.append(predicate)
            return number

    def candidates(self, series: SeriesSet) -> list[int]:
        """Return ascending IDs that include those of all predicates that match any of the series. Raises WouldBlock."""
        values_of = functools.cache(functools.partial(_tag_values, series))
        with locked(self._lock):
            while self._filed < len(self.predicates):
                check_may_read()
                self._file(self._filed)
                self._filed += 1
            guards: list[_Guard] = []
            for key, values in self._values.items():
                guards += [TagEquals(key, value) for value in values & values_of(key)]
            for key, sets in self._patterns.items():
                check_may_scan(_MATCH_COST * len(sets) * len(values_of(key)))
                guards += [TagMatches(key, pattern) for one in sets for pattern in one.matching(values_of(key))]
            found = set(self._unguarded).union(*(self._by_guard[guard] for guard in guards))
        check_may_scan(_MATCH_COST * len(found))
        return [number for number in sorted(found) if _may_match(self.predicates[number], values_of)]

    def _file(self, number: int) -> None:
        guards = self._guards(self.predicates[number])
        if guards is None:
            self._unguarded.append(number)
        for guard in guards or ():
            if isinstance(guard, TagEquals):
                self._values.setdefault(guard.key, set()).add(guard.value)
            elif guard not in self._by_guard:
                sets = self._patterns.setdefault(guard.key, [])
                others = sets.pop().patterns if sets and len(sets[-1].patterns) < _PATTERNS_PER_SET else ()
                sets.append(_PatternSet((*others, guard.pattern)))
            self._by_guard.setdefault(guard, []).append(number)

    def _guards(self, predicate: TagPredicate | None) -> Sequence[_Guard] | None:
        """Return comparisons of which every matching series satisfies one, or None if there are no selective ones."""
        match predicate:
            case TagEquals(negated=False):
                return [predicate]
            case TagMatches(key, pattern, False):
                texts = literal_alternatives(pattern)
                return [predicate] if texts is None else [TagEquals(key, text) for text in texts]
            case AllOf(parts):
                # Any operand would do. The least used one is the most likely to tell the predicates apart.
                choices = [guards for guards in map(self._guards, parts) if guards is not None]
                return min(choices, key=self._uses, default=None)
            case AnyOf(parts):
                each = list(map(self._guards, parts))
                return None if None in each else [guard for guards in each for guard in guards or ()]
        return None

    def _uses(self, guards: Sequence[_Guard]) -> int:
        return sum(len(self._by_guard.get(guard, ())) for guard in guards)


class _PatternSet:
    """Regular expressions that are matched in one pass over a tag value."""

    def __init__(self, patterns: tuple[str, ...]) -> None:
        self.patterns = patterns

    @functools.cached_property
    def _compiled(self) -> Any:
        """The RE2 set, or None if it is too large."""
        check_may_read()
        options = re2.Options()
        options.log_errors = False
        compiled = re2.Set.SearchSet(options)
        try:
            # RE2 reports no match if it runs out of memory. The empty pattern, which always matches, reveals that.
            for pattern in (*self.patterns, ""):
                compiled.Add(pattern)
            compiled.Compile()
        except re2.error:
            return None
        return compiled

    def matching(self, values: Iterable[str]) -> Sequence[str]:
        """Return the patterns that match any of the values, or all patterns if RE2 cannot tell."""
        found: set[int] = set()
        for value in values:
            matched = None if self._compiled is None else self._compiled.Match(value)
            if not matched:
                return self.patterns
            found.update(matched)
        return [self.patterns[position] for position in found - {len(self.patterns)}]


def _tag_values(series: SeriesSet, key: str) -> set[str]:
    """Return the values of a tag in the series. The empty string stands for a series without the tag."""
    column = series.tags.get(key)
    if column is None:
        return {""}
    distinct = column.distinct()
    values = set(distinct if isinstance(distinct, list) else distinct.to_pylist())
    if (column.codes < 0).any():
        values.add("")
    return values


def _may_match(predicate: TagPredicate | None, values_of: Callable[[str], set[str]]) -> bool:
    """Return False if the comparisons with literal values already rule out every series."""
    match predicate:
        case TagEquals(key, value, negated):
            return values_of(key) != {value} if negated else value in values_of(key)
        case AllOf(parts):
            return all(_may_match(part, values_of) for part in parts)
        case AnyOf(parts):
            return any(_may_match(part, values_of) for part in parts)
    return True

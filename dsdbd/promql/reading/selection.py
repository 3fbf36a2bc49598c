"""The series and time range that a selector reads, and the tag predicate that finds the series in an index."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from dsdbd.model.literal_lists import (
    SHORT_CHARS,
    cached_by_pattern,
    list_pattern,
)
from dsdbd.model.metric_storage import ESCAPE, INFINITE_BOUND, NAME_LABEL, stored_label, stored_name
from dsdbd.model.predicate import AllOf, AnyOf, TagEquals, TagMatches, TagPredicate, flattened
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.promql.labels import BOUND_LABEL, Matcher, anchored, whole_pattern
from dsdbd.query.logical_plan import Demands

NS_PER_MS = 1_000_000


class Grid(NamedTuple):
    """The edges of a selector's windows, as remainders of a division by ``step_ms``, which is 0 for one window."""

    step_ms: int
    start_phase_ms: int = 0
    end_phase_ms: int = 0


class Selection(NamedTuple):
    """The samples in an inclusive time range of the series that satisfy all matchers."""

    matchers: tuple[Matcher, ...]
    min_ms: int
    max_ms: int
    function: str = ""
    """The function that reads the samples, which determines how they are estimated from summaries."""
    demands: Demands | None = None
    """How the expression uses the samples. It is set only in a request to a shard owner."""
    grid: Grid | None = None
    """If set, a shard owner may return stretches that do not cross these edges instead of samples."""

    def for_owners(self) -> tuple[object, ...]:
        """Return the form to encode. Version 0.3.0 cannot decode demands, and version 0.4.0 cannot decode a grid."""
        return self if self.grid is not None else self[:-2] if self.demands is None else self[:-1]

    def times_ns(self) -> tuple[int, int]:
        """Return the inclusive range of the stored timestamps, which are truncated to milliseconds when read."""
        first_ns, last_ns = self.min_ms * NS_PER_MS, (self.max_ms + 1) * NS_PER_MS - 1
        if first_ns > MAX_TIME_NS or last_ns < MIN_TIME_NS:
            return MAX_TIME_NS, MIN_TIME_NS
        return max(first_ns, MIN_TIME_NS), min(last_ns, MAX_TIME_NS)

    def on(self, name: str) -> list[Matcher]:
        """Return the matchers on one label."""
        return [one for one in self.matchers if one.name == name]

    def accepts(self, name: str, value: str) -> bool:
        """Return True if a value satisfies the matchers on one label."""
        return all(one.matches(value) for one in self.on(name))

    def without(self, name: str) -> Selection:
        """Return the selection without the matchers on one label."""
        return self._replace(matchers=tuple([one for one in self.matchers if one.name != name]))

    def within(self, batch: tuple[Matcher, ...]) -> Selection:
        """Return the selection with the additional matchers of a batch of series."""
        return self._replace(matchers=self.matchers + batch) if batch else self

    def exact_names(self) -> tuple[str, ...] | None:
        """Return the metric names that the matchers list, or None if any name may match."""
        for one in self.matchers:
            if one.name == NAME_LABEL and not one.is_negated and (names := one.literals()) is not None:
                return names
        return None


def tag_predicate(matchers: Iterable[Matcher], *, with_infinite_bound: bool) -> TagPredicate:
    """Return a predicate on stored tags for all matchers except those on the metric name.

    The predicate also accepts every escaped value of a label that ``inexact`` returns. With ``with_infinite_bound``, it
    accepts the bucket ``le="+Inf"``, which tells whether a histogram has sparse buckets.
    """
    parts: list[TagPredicate] = []
    for one in matchers:
        if one.name != NAME_LABEL:
            part = _predicate(one)
            is_widened = with_infinite_bound and one.name == BOUND_LABEL
            parts.append(AnyOf((part, TagEquals(BOUND_LABEL, INFINITE_BOUND))) if is_widened else part)
    return flattened(AllOf(tuple(parts)))


def inexact(matchers: Iterable[Matcher]) -> list[Matcher]:
    """Return the matchers that the caller must apply to escaped tag values after using ``tag_predicate``."""
    return [one for one in matchers if one.name != NAME_LABEL and one.literals() is None]


def _predicate(matcher: Matcher) -> TagPredicate:
    key, literals = stored_name(matcher.name), matcher.literals()
    if literals is not None and (len(literals) == 1 or len(matcher.value) <= SHORT_CHARS):
        parts = tuple([TagEquals(key, stored_label(text), matcher.is_negated) for text in literals])
        return AllOf(parts) if matcher.is_negated else AnyOf(parts)
    if literals is None and matcher.is_negated:
        return AnyOf((TagMatches(key, whole_pattern(matcher.value).pattern, negated=True), TagMatches(key, ESCAPE)))
    return TagMatches(key, _stored_pattern(matcher.value), matcher.is_negated)


@cached_by_pattern
def _stored_pattern(pattern: str) -> str:
    """Return the pattern for stored values. Unless it is a list of literals, it also matches every escaped value."""
    literals = Matcher("", "=~", pattern).literals()
    return f"{anchored(pattern)}|{ESCAPE}" if literals is None else list_pattern(map(stored_label, literals))

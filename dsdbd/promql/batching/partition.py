"""Divides series into batches that are described by ordinary matchers, which every release can apply.

A batch is split with one matcher and its negation, so every possible series is in exactly one batch. The examples that
determine the matcher affect only the sizes of the batches. Labels are used in the order of the series key, and values
are divided into ranges, so that the series of a batch are adjacent in the files.
"""

from __future__ import annotations

import bisect
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import takewhile
from typing import NamedTuple

from dsdbd.model.metric_storage import NAME_LABEL, stored_label
from dsdbd.promql.labels import BOUND_LABEL, Labels, Matcher

_MAX_COMPARED_CHARS = 200
"""The number of characters after the common prefix by which values are ordered. It limits the nesting of patterns."""
_PUNCTUATION = re.compile(r"[!-/:-@\[-`{-~]")


class Batch(NamedTuple):
    """The series that satisfy some matchers.

    Attributes:
        conditions: The matchers. A matcher replaces the earlier one with the same key, which it implies.
        examples: The labels by which the batch may be split, for some of its series; None if they are not known yet.
        share: The estimated fraction of all series that are in the batch.
    """

    conditions: Mapping[tuple[str, ...], Matcher]
    examples: Sequence[Mapping[str, str]] | None = None
    share: float = 1.0

    @property
    def matchers(self) -> tuple[Matcher, ...]:
        """The matchers that select the series."""
        return tuple(self.conditions.values())

    def is_divisible(self) -> bool:
        """Return True if the examples differ or are not known yet."""
        return self.examples is None or any(one != self.examples[0] for one in self.examples)

    def with_examples(self, series: Iterable[Labels], ignored: Collection[str]) -> Batch:
        """Return the batch with new examples. Series that differ only in the ``ignored`` labels stay together."""
        matchers = self.matchers
        own = [one for one in map(dict, series) if all(each.matches(one.get(each.name, "")) for each in matchers)]
        return self._replace(examples=[{name: one[name] for name in one if name not in ignored} for one in own])

    def split(self, share: float) -> tuple[Batch, Batch]:
        """Split a batch whose examples differ. The first part has at most ``share``, unless a single value has more."""
        examples = self.examples or []
        names = sorted(set().union(*examples), key=lambda name: (name != NAME_LABEL, name == BOUND_LABEL, name))
        name = next(name for name in names if any(one.get(name) != examples[0].get(name) for one in examples))
        ordered = sorted(examples, key=lambda one: one.get(name, ""))
        values = [one.get(name, "") for one in ordered]
        wanted = min(int(len(values) * share / self.share), len(values) - 1)
        if all(stored_label(value) == value for value in values):
            count, prefix, pattern = _range_from(values, wanted)
            key, operators = (name, "prefix", prefix), ("!~", "=~")
        else:  # An index can exclude escaped values only if a pattern is a list of literals.
            count = _boundary(values, wanted if values[0] else 0)
            pattern = "|".join(map(_literal, dict.fromkeys(values[:count])))
            key, operators = (name, "list", pattern), ("=~", "!~")
        first, second = (
            Batch(
                {**self.conditions, (*key, operator): Matcher(name, operator, pattern)},
                own,
                self.share * len(own) / len(values),
            )
            for operator, own in zip(operators, (ordered[:count], ordered[count:]), strict=True)
        )
        return first, second


def _range_from(values: list[str], wanted: int) -> tuple[int, str, str]:
    """Return an index near ``wanted``, the common prefix of the sorted values, and a pattern for the values from there.

    The pattern matches the strings that have the prefix and do not sort before a certain string.
    """
    prefix = _common_prefix(next(filter(None, values)), values[-1])
    count = _boundary([value[: len(prefix) + _MAX_COMPARED_CHARS] for value in values], wanted)
    least = values[count][len(prefix) : len(_common_prefix(values[count - 1], values[count])) + 1]
    choices = "".join(rf"(?:[^\x00-\x{{{code:x}}}]|\x{{{code:x}}}" for code in map(ord, least))
    return count, prefix, f"{_literal(prefix)}{choices}{')' * len(least)}.*"


def _boundary(values: list[str], wanted: int) -> int:
    """Return the last index up to ``wanted`` at which the sorted values change, or else the first such index."""
    return bisect.bisect_left(values, values[wanted]) or bisect.bisect_right(values, values[0])


def _common_prefix(first: str, second: str) -> str:
    return first[: sum(takewhile(bool, map(str.__eq__, first, second)))]


def _literal(text: str) -> str:
    return _PUNCTUATION.sub(r"\\\g<0>", text)

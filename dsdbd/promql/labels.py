"""Label sets and label matchers."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import NamedTuple

import msgspec

from dsdbd.influxql.parser.regexes import check_reading_regex
from dsdbd.model.literal_lists import (
    SHORT_CHARS,
    cached_by_pattern,
    literal_alternatives,
    parse_alternatives,
)
from dsdbd.model.metric_storage import NAME_LABEL
from dsdbd.model.patterns import Pattern, pattern_of

Labels = tuple[tuple[str, str], ...]
"""The (name, value) pairs of a series, sorted by name. No value is empty."""
BOUND_LABEL = "le"
DELTA = ("temporality", "delta")
"""The label of an OpenTelemetry series in which each sample counts only what happened since the previous one."""
OPERATORS = ("=", "!=", "=~", "!~")
"""The matcher operators, in the order of their numbers in the remote read protocol."""


class Matcher(NamedTuple):
    """A condition on a label. An absent label is an empty string, and a pattern must match the whole value."""

    name: str
    operator: str
    value: str

    @staticmethod
    def one_of(name: str, values: Iterable[str]) -> Matcher:
        """Return the condition that a label has one of the given values."""
        return Matcher(name, "=~", "|".join(map(re.escape, values)))

    @property
    def is_negated(self) -> bool:
        """True for the operators ``!=`` and ``!~``."""
        return self.operator[0] == "!"

    def literals(self) -> tuple[str, ...] | None:
        """Return the strings that the value stands for, or None for a pattern that is not a list of literals."""
        if self.operator[-1] == "=" or not self.value:
            return (self.value,)
        return _literals(self.value)

    def matches(self, text: str) -> bool:
        """Return True if a label value satisfies the condition."""
        if self.operator[-1] == "=":
            return (text == self.value) != self.is_negated
        return whole_pattern(self.value).matches(text) != self.is_negated


def anchored(pattern: str) -> str:
    """Return the RE2 pattern for a PromQL regular expression, in which a dot also matches a line break."""
    return f"^(?s:{pattern})$"


@cached_by_pattern
def whole_pattern(pattern: str) -> Pattern:
    """Return the matcher for a PromQL regular expression."""
    return pattern_of(anchored(pattern))


@cached_by_pattern
def _literals(pattern: str) -> tuple[str, ...] | None:
    if len(anchored(pattern)) > SHORT_CHARS:
        return literal_alternatives(anchored(pattern))
    return parse_alternatives(f"^({pattern})$") or parse_alternatives(f"^{pattern}$")


def check_pattern(pattern: str) -> None:
    """Raise ValueError if the regular expression of a matcher is invalid or too expensive."""
    if len(pattern) <= SHORT_CHARS or _literals(pattern) is None:
        check_reading_regex(pattern)
    check_reading_regex(anchored(pattern))


def label_value(labels: Labels, name: str) -> str:
    """Return the value of a label, or an empty string if it is absent."""
    for key, value in labels:
        if key == name:
            return value
    return ""


def without_label(labels: Labels, name: str) -> Labels:
    """Return the labels except one."""
    return tuple([pair for pair in labels if pair[0] != name])


def without_name(labels: Labels) -> Labels:
    """Return the labels except the metric name."""
    # Only uppercase names and a few unusual names sort before the metric name.
    return labels[1:] if labels and labels[0][0] == NAME_LABEL else without_label(labels, NAME_LABEL)


def with_labels(labels: Labels, changes: Iterable[tuple[str, str]]) -> Labels:
    """Return the labels with some of them replaced or added. An empty value removes a label."""
    changed = dict(labels)
    changed.update(changes)
    return tuple(sorted([pair for pair in changed.items() if pair[1]]))


def labels_text(labels: Labels) -> str:
    """Format a label set for an error message."""
    return "{" + ", ".join(f"{name}={msgspec.json.encode(value).decode()}" for name, value in labels) + "}"

"""Label sets and label matchers."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

import msgspec
import re2

from dsdbd.influxql.parser.regexes import check_regex
from dsdbd.model.metric_storage import NAME_LABEL
from dsdbd.model.predicate import literal_alternatives

Labels = tuple[tuple[str, str], ...]
"""The (name, value) pairs of a series, sorted by name. No value is empty."""
BOUND_LABEL = "le"
OPERATORS = ("=", "!=", "=~", "!~")
"""The matcher operators, in the order of their numbers in the remote read protocol."""


class Matcher(NamedTuple):
    """A condition on a label. An absent label is an empty string, and a pattern must match the whole value."""

    name: str
    operator: str
    value: str

    @property
    def is_negated(self) -> bool:
        """True for the operators ``!=`` and ``!~``."""
        return self.operator[0] == "!"

    def literals(self) -> tuple[str, ...] | None:
        """Return the strings that the value stands for, or None for a pattern that is not a list of literals."""
        if self.operator[-1] == "=" or not self.value:
            return (self.value,)
        return literal_alternatives(f"^({self.value})$") or literal_alternatives(f"^{self.value}$")

    def matches(self, text: str) -> bool:
        """Return True if a label value satisfies the condition."""
        if self.operator[-1] == "=":
            return (text == self.value) != self.is_negated
        return (re2.search(anchored(self.value), text) is not None) != self.is_negated


def anchored(pattern: str) -> str:
    """Return the RE2 pattern for a PromQL regular expression, in which a dot also matches a line break."""
    return f"^(?s:{pattern})$"


def check_pattern(pattern: str) -> None:
    """Raise ValueError if a PromQL regular expression is invalid or too expensive."""
    check_regex(pattern)
    check_regex(anchored(pattern))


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

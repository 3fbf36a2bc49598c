"""Assigns each case of a test script to a category, using only the script and never a server's response."""

from __future__ import annotations

import re
from collections.abc import Iterable

from tests.reference.promql.api import Labels
from tests.reference.promql.notation import BRACES, NAME, STRING, Eval, matchers

STABLE, NATIVE, EXPERIMENTAL = "stable float", "native histogram", "experimental"

_FEATURE_SCRIPTS = {
    "extended_vectors",
    "fill-modifier",
    "info",
    "limit",
    "name_label_dropping",
    "start_timestamps",
    "type_and_unit",
}
"""Prometheus' scripts that test a feature flag."""
_FUNCTIONS = (
    "double_exponential_smoothing|histogram_quantiles|info|limit_ratio|limitk|mad_over_time|max_of"
    "|min_of|range|sort_by_label|sort_by_label_desc|step|ts_of_(?:first|last|max|min)_over_time|start|end"
    "|fill|fill_left|fill_right"
)
_EXPERIMENTAL_SYNTAX = re.compile(
    rf"\b(?:{_FUNCTIONS})\s*(?:\(|by\b|without\b)"
    r"|[\w\]}]\s+(?:anchored|smoothed)\b"
)
_LABEL_LIST = r"\b(?:by|without|on|ignoring|group_left|group_right)\s*\([^)]*\)"
_SELECTOR = re.compile(rf"{STRING}|{_LABEL_LIST}|{NAME}\s*\(|\d[\w.]*|({NAME})\s*({BRACES})?|({BRACES})")


def _matches(labels: dict[str, str], label: str, operator: str, value: str) -> bool:
    actual = labels.get(label, "")
    is_match = bool(re.fullmatch(value, actual, re.DOTALL)) if "~" in operator else actual == value
    return is_match != operator.startswith("!")


def _selects_any(query: str, series: Iterable[Labels]) -> bool:
    selectors = [matchers(name, braces or alone) for name, braces, alone in _SELECTOR.findall(query)]
    return any(
        all(_matches(dict(labels), *matcher) for matcher in selector)
        for labels in series
        for selector in selectors
        if selector
    )


def category(script: str, case: Eval, histograms: Iterable[Labels]) -> str:
    """Return the category of a case.

    Args:
        script: The file name without its extension.
        histograms: The series with native histogram samples that the script has loaded so far.
    """
    if script == "duration_expression":  # step(), range(), min_of() and max_of() are stable only in durations.
        return STABLE
    syntax = re.sub(rf"{STRING}|@\s*(?:start|end)\s*\(\s*\)", "", case.query)
    if script in _FEATURE_SCRIPTS or _EXPERIMENTAL_SYNTAX.search(syntax):
        return EXPERIMENTAL
    return NATIVE if case.expects_histograms or _selects_any(case.query, histograms) else STABLE

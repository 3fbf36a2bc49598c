"""The functions that compute labels."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any

import numpy as np
import re2

from dsdbd.influxql.parser.regexes import check_regex
from dsdbd.limits import MAX_KEY_BYTES
from dsdbd.model.metric_storage import NAME_LABEL
from dsdbd.promql.errors import EvaluationError
from dsdbd.promql.evaluation.budget import Budget
from dsdbd.promql.evaluation.vector import Vector, merged
from dsdbd.promql.labels import Labels, Matcher, anchored, label_value, with_labels
from dsdbd.system.memory import query_memory

_REFERENCE = re.compile(r"\$(?:(\$)|(\w+)|\{(\w+)\})")
_GROUP_NUMBER = re.compile(r"0|[1-9][0-9]{0,8}")


def check_label_name(name: str, role: str) -> None:
    """Raise EvaluationError if a string argument is not a label name."""
    if not name:
        raise EvaluationError(f"invalid {role}: a label name must not be empty")


def label_replace(vector: Vector, budget: Budget, target: str, template: str, source: str, pattern: str) -> Vector:
    """Set the label ``target`` to the expanded template in each series whose label ``source`` matches the pattern."""
    budget.work(len(pattern) * 100)
    try:
        check_regex(pattern)
        check_regex(anchored(pattern))
    except ValueError as error:
        raise EvaluationError(f"invalid regular expression in label_replace(): {error}") from None
    check_label_name(target, "destination label name in label_replace()")
    regex = re2.compile(anchored(pattern))

    def replaced(texts: tuple[str, ...]) -> Iterator[str] | None:
        found = regex.search(texts[0])
        return None if found is None else _expand(template, found, regex)

    return _relabel(vector, budget, target, [source], replaced)


def _expand(template: str, found: Any, regex: Any) -> Iterator[str]:
    """Yield the parts of a template with ``$1`` and ``${name}`` replaced, as in Go. An unknown group is empty."""
    position = 0
    for reference in _REFERENCE.finditer(template):
        name = reference[2] or reference[3] or ""
        group = int(name) if _GROUP_NUMBER.fullmatch(name) else regex.groupindex.get(name, regex.groups + 1)
        yield template[position : reference.start()]
        yield reference[1] or (group <= regex.groups and found.group(group)) or ""
        position = reference.end()
    yield template[position:]


def label_join(vector: Vector, budget: Budget, target: str, separator: str, *sources: str) -> Vector:
    """Set the label ``target`` to the values of the labels ``sources``, joined with a separator."""
    for source in sources:
        check_label_name(source, "source label name in label_join()")
    check_label_name(target, "destination label name in label_join()")
    return _relabel(
        vector, budget, target, sources, lambda texts: [one for text in texts for one in (separator, text)][1:]
    )


def _relabel(
    vector: Vector,
    budget: Budget,
    target: str,
    sources: Sequence[str],
    parts_of: Callable[[tuple[str, ...]], Iterable[str] | None],
) -> Vector:
    """Set a label from the values of other labels. ``parts_of`` returns the parts of the value, or None to keep it."""
    known: dict[tuple[str, ...], str | None] = {}
    labels, size_bytes = [], 0
    for old in vector.labels:
        texts = tuple([label_value(old, source) for source in sources])
        if texts not in known:
            parts = parts_of(texts)
            known[texts] = None if parts is None else _joined(parts, target)
            size_bytes += len(known[texts] or "")
            budget.work(0)
            query_memory.reserve(size_bytes)
        text = known[texts]
        labels.append(old if text is None else with_labels(old, [(target, text)]))
    return merged(labels, vector.values, vector.present)


def _joined(parts: Iterable[str], target: str) -> str:
    text = ""
    for part in parts:
        text += part
        if len(text) > MAX_KEY_BYTES:
            raise EvaluationError(
                f'the value of the label "{target}" exceeds {MAX_KEY_BYTES} characters (MAX_KEY_BYTES)'
            )
    return text


def absent(vector: Vector, matchers: Sequence[Matcher]) -> Vector:
    """Return 1 at the steps without any value, labelled with the values that the selector's matchers determine."""
    values: dict[str, str] = {}
    seen = set()
    for name, operator, value in matchers:
        values[name] = value if operator == "=" and name not in seen else ""
        if operator == "=":
            seen.add(name)
    labels: Labels = with_labels((), {**values, NAME_LABEL: ""}.items())
    is_absent = np.count_nonzero(vector.present, axis=0, keepdims=True) == 0
    return Vector([labels], np.ones(is_absent.shape), is_absent)

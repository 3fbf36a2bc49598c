"""Divides the series of a server by label values.

A partition is split into some values and all others. The parts therefore cover every series exactly once, even if a
list of values was truncated or new values appear later.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from dsdb_cli.errors import RequestRejected
from dsdb_cli.importing.metrics.selectors import PLAIN_LABEL, Matcher, Selector, literal_pattern
from dsdb_cli.importing.metrics.servers.api import Api, Window
from dsdb_cli.importing.metrics.servers.connection import TooLarge
from dsdbd.model.metric_storage import NAME_LABEL

_NAMES_PER_REQUEST = 20


class Values(NamedTuple):
    """A set of label values, or its complement."""

    listed: frozenset[str] = frozenset()
    is_complement: bool = True


Partition = Mapping[str, Values]


def selector_of(selector: Selector, partition: Partition) -> Selector:
    """Restrict a selector to a partition."""
    for label, values in partition.items():
        pattern = "|".join(map(literal_pattern, sorted(values.listed)))
        selector += (Matcher(label, "!~" if values.is_complement else "=~", pattern),)
    return selector


def by_name(api: Api, selector: Selector, window: Window) -> list[Partition]:
    """Return partitions with few metrics each, so that a server never builds a response with all of its series."""
    names = _values(api, selector, {}, NAME_LABEL, window)
    if len(names) <= _NAMES_PER_REQUEST:
        return [{}]
    groups = (names[at : at + _NAMES_PER_REQUEST] for at in range(0, len(names), _NAMES_PER_REQUEST))
    sets = [*(Values(frozenset(group), False) for group in groups), Values(frozenset(names))]
    return [{NAME_LABEL: values} for values in sets]


def split(api: Api, selector: Selector, partition: Partition, window: Window) -> list[Partition]:
    """Return two halves of a partition, or an empty list if no label distinguishes its series."""
    label, values = NAME_LABEL, _values(api, selector, partition, NAME_LABEL, window)
    if len(values) < 2:
        label, values = "", []
        for other in filter(PLAIN_LABEL.fullmatch, _listed(api, "labels", selector_of(selector, partition), window)):
            found = _values(api, selector, partition, other, window)
            # A single value still separates the series that have it from those without the label.
            is_useful = len(found) > 1 or (found and partition.get(other, Values()).is_complement)
            # Few values make short selectors.
            if is_useful and (not values or (len(found) < 2, len(found)) < (len(values) < 2, len(values))):
                label, values = other, found
    if not values:
        return []
    half, own = frozenset(values[: max(1, len(values) // 2)]), partition.get(label, Values())
    rest = Values(own.listed ^ half, own.is_complement)
    return [{**partition, label: Values(half, False)}, {**partition, label: rest}]


def _values(api: Api, selector: Selector, partition: Partition, label: str, window: Window) -> list[str]:
    own = partition.get(label, Values())
    found = _listed(api, f"label/{label}/values", selector_of(selector, partition), window)
    return sorted({value for value in found if value and (value in own.listed) != own.is_complement})


def _listed(api: Api, route: str, selector: Selector, window: Window) -> list[str]:
    # With a selector, the request can exceed the same limit as the read, or the maximum length of a URL.
    for attempt in dict.fromkeys((selector, ())):
        try:
            if found := api.listed(route, attempt, window):
                return found
        except (TooLarge, RequestRejected):
            continue
    return []

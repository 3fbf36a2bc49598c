"""The registry in which each service of this node publishes its statistics counters."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple

Counters = Mapping[str, int]
TaggedCounters = list[tuple[dict[str, str], Mapping[str, int | float]]]


class StatisticsRow(NamedTuple):
    """One row of statistics. ``name`` identifies the kind of object, and ``tags`` identify the instance."""

    name: str
    tags: dict[str, str]
    values: Mapping[str, int | float]


class Statistics:
    """The counters of every registered service, accumulated since startup."""

    def __init__(self) -> None:
        self._services: dict[str, Counters] = {}
        self._tagged: dict[str, Callable[[], TaggedCounters]] = {}

    def register(self, service: str, counters: Counters) -> None:
        """Register a service's counters, which the service continues to update in place."""
        self._services[service] = counters

    def register_tagged(self, service: str, rows: Callable[[], TaggedCounters]) -> None:
        """Register a function that returns tagged counters, for example one set per destination."""
        self._tagged[service] = rows

    def services(self) -> dict[str, dict[str, int]]:
        """Return a snapshot of the untagged counters of each service."""
        return {service: dict(counters) for service, counters in self._services.items()}

    def figures(self) -> list[StatisticsRow]:
        """Return a snapshot of all counters, with untagged rows before tagged rows."""
        whole = [StatisticsRow(service, {}, counters) for service, counters in self.services().items()]
        return whole + [StatisticsRow(service, *row) for service, rows in self._tagged.items() for row in rows()]

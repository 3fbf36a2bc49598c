"""The types, help texts and units of a database's metrics, and the rules that bound their size and rate of change."""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from dsdbd.limits import MAX_DESCRIPTIONS_PER_METRIC
from dsdbd.meta.state.persistent_map import PersistentMap
from dsdbd.model.metric_description import MetricDescription, family_of

_REPLACEMENT_PAUSE_NS = 24 * 3600 * 10**9
_ENTRY_BYTES = 64


class DescribedMetric(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The distinct descriptions of a metric, newest first, and the time at which the newest was added."""

    variants: tuple[MetricDescription, ...] = ()
    changed_ns: int = 0

    def accepts(self, description: MetricDescription, now_ns: int) -> bool:
        """Return True if a description is new and may be added.

        Senders that disagree must not keep replacing each other's texts, so a full list changes only once a day.
        """
        return description not in self.variants and (
            len(self.variants) < MAX_DESCRIPTIONS_PER_METRIC or now_ns - self.changed_ns >= _REPLACEMENT_PAUSE_NS
        )


class Descriptions(msgspec.Struct, frozen=True, array_like=True):
    """The described metrics of a database by name. ``size_bytes`` is the ``size_of`` all descriptions."""

    metrics: PersistentMap[DescribedMetric] = PersistentMap()
    size_bytes: int = 0

    def of(self, name: str) -> DescribedMetric:
        """Return the descriptions of a metric, which may have none."""
        return self.metrics.get(name) or DescribedMetric()

    def plus(self, descriptions: Iterable[MetricDescription], now_ns: int, room_bytes: int) -> Descriptions:
        """Return a copy with those descriptions that their metrics accept and that fit into ``room_bytes``."""
        changes: dict[str, DescribedMetric] = {}
        grown = 0
        for one in descriptions:
            old = changes.get(one.name) or self.of(one.name)
            if old.accepts(one, now_ns) and grown + size_of(one) <= room_bytes:
                changes[one.name] = new = DescribedMetric((one, *old.variants)[:MAX_DESCRIPTIONS_PER_METRIC], now_ns)
                grown += size_of(*new.variants) - size_of(*old.variants)
        return Descriptions(self.metrics.with_items(changes), self.size_bytes + grown) if changes else self

    def without(self, measurement: str) -> Descriptions:
        """Return a copy without the metric of a measurement. A histogram or summary ends with its ``_count``."""
        for name in (measurement, measurement.removesuffix("_count")):
            variants = self.of(name).variants
            if any(name in (measurement, family_of(measurement, one.type)) for one in variants):
                return Descriptions(self.metrics.without(name), self.size_bytes - size_of(*variants))
        return self


def size_of(*descriptions: MetricDescription) -> int:
    """Return an upper bound on the encoded size of descriptions. The name is also stored as a key."""
    return sum(_ENTRY_BYTES + len("".join((one.name, *one)).encode(errors="replace")) for one in descriptions)

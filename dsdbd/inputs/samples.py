"""Collects samples with one number each and the refused parts of messages, for protocols without fields."""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from dsdbd.inputs.series_names import refusal, series_of
from dsdbd.model.line_protocol.parsed import Parsed, Refused
from dsdbd.model.samples import Samples, Target

if TYPE_CHECKING:
    from collections.abc import Mapping


_TARGET_BYTES = 200
"""The Python objects of a target."""


class BadSample(Exception):
    """A part of a message holds no sample that can be stored; the only argument is the reason."""


def target_of(measurement: str, tags: Mapping[str, str]) -> Target:
    """Where the samples of a name go. Raises BadSample where no point can have it."""
    series = series_of(measurement, tags)
    key = series.key()
    reason = refusal(series, key)
    if reason is not None:
        raise BadSample(reason)
    return Target(series.measurement, key)


def target_bytes(target: Target) -> int:
    """Return the approximate memory of a target, for a cache."""
    return _TARGET_BYTES + len(target.measurement) + len(target.series) + len(target.field)


class SampleCollector:
    """Makes a ``Parsed`` sample by sample."""

    def __init__(self) -> None:
        self._places: dict[Target, int] = {}
        self._index: list[int] = []
        self._times: list[int] = []
        self._values: list[float] = []
        self.refused = Refused()
        """Lines and other parts of the messages that hold no sample."""

    def place(self, target: Target) -> int:
        """The number of a target, for ``add``."""
        return self._places.setdefault(target, len(self._places))

    def add(self, place: int, time_ns: int, value: float) -> None:
        """Add a sample; ``place``: of its target."""
        self._index.append(place)
        self._times.append(time_ns)
        self._values.append(value)

    def parsed(self) -> Parsed:
        """All samples as points."""
        index, times = np.array(self._index, np.int32), np.array(self._times, np.int64)
        points = Samples.of(list(self._places), index, times, np.array(self._values, np.float64))
        return Parsed(points, tuple(self.refused.first), (), len(times), self.refused.count, 0)

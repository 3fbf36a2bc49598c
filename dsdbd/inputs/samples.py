"""Collects samples and rejected input, for protocols whose points have a single numeric value."""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from dsdbd.inputs.series_names import rejection_reason, series_of
from dsdbd.model.line_protocol.parsed import Parsed, Refused
from dsdbd.model.samples import Samples, Target

if TYPE_CHECKING:
    from collections.abc import Mapping


_TARGET_BYTES = 200
"""The Python object overhead, in bytes, of a ``Target``: the measurement, series key and field of one metric."""


class BadSample(Exception):
    """Part of a message does not contain a valid sample. The only argument is the reason."""


def target_of(measurement: str, tags: Mapping[str, str]) -> Target:
    """Return the series in which samples with this measurement and these tags are stored.

    Raises BadSample if the series is invalid.
    """
    series = series_of(measurement, tags)
    key = series.key()
    reason = rejection_reason(series, key)
    if reason is not None:
        raise BadSample(reason)
    return Target(series.measurement, key)


def target_bytes(target: Target) -> int:
    """Return the approximate memory usage of a metric's measurement, series key and field in a cache."""
    return _TARGET_BYTES + len(target.measurement) + len(target.series) + len(target.field)


class SampleCollector:
    """Collects decoded samples and errors, one at a time, into the parse result (``Parsed``) of a write."""

    def __init__(self) -> None:
        self._places: dict[Target, int] = {}
        self._index: list[int] = []
        self._times: list[int] = []
        self._values: list[float] = []
        self.refused = Refused()
        """The lines and other parts of messages that were rejected."""

    def place(self, target: Target) -> int:
        """Register a series and field if they are new, and return the index with which ``add`` stores their samples."""
        return self._places.setdefault(target, len(self._places))

    def add(self, place: int, time_ns: int, value: float) -> None:
        """Add a sample to a series, which is identified by the index that the ``place`` method returned."""
        self._index.append(place)
        self._times.append(time_ns)
        self._values.append(value)

    def parsed(self) -> Parsed:
        """Return the collected samples and errors as a ``Parsed`` result."""
        index, times = np.array(self._index, np.int32), np.array(self._times, np.int64)
        points = Samples.of(list(self._places), index, times, np.array(self._values, np.float64))
        return Parsed(points, tuple(self.refused.first), (), len(times), self.refused.count, 0)

"""Collects the samples of a Prometheus remote write request."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from dsdbd.model.line_protocol.parsed import Parsed, Refused
from dsdbd.model.samples import SampledField, Samples, Target
from dsdbd.model.timestamps import MAX_TIME_NS

if TYPE_CHECKING:
    import numpy.typing as npt

    from dsdbd.model.columns import Int32s, Int64s

_MS = 1_000_000
_MAX_MS = MAX_TIME_NS // _MS


class RemoteWrite(Parsed, frozen=True):
    """The points of a remote write, and the number of accepted samples (including stale markers) and histograms."""

    samples: int = 0
    histograms: int = 0


class PlainSamples(NamedTuple):
    """The n valid samples that the compiled parser extracted from a Prometheus remote write, in request order.

    The first attributes are the same as in ``Samples``. ``number_of`` (int32[n]) is the index of each sample's series
    in the request, and ``values`` is float64[n]. ``infinite`` counts infinite values, which cannot be stored, and
    ``ended`` counts stale markers. ``others`` lists the indexes of the series that the Python parser in
    ``write_request`` has to parse.
    """

    keys: list[bytes]
    fields: list[SampledField]
    key_of: Int32s
    field_of: Int32s
    number_of: Int32s
    time_ns: Int64s
    values: npt.NDArray[np.float64]
    infinite: int
    ended: int
    others: list[int]

    def write(self) -> RemoteWrite:
        """Return the samples as the complete result of parsing the remote write request.

        Valid only if the compiled parser has left no series for the Python parser (``others`` is empty).
        """
        words = self.values.view(np.int64)
        points = Samples(self.keys, self.fields, self.key_of, self.field_of, self.time_ns, words)
        return RemoteWrite(points, (), (), len(words), 0, self.infinite, len(words) + self.ended)

    def targets(self) -> list[Target]:
        """Return the measurement, series key and field in which each series in ``keys`` is stored."""
        field_of = np.empty(len(self.keys), np.int32)
        field_of[self.key_of] = self.field_of
        return [Target(self.fields[place].measurement, key) for place, key in zip(field_of, self.keys, strict=True)]


class RemoteSamples:
    """Collects remote write samples one at a time and converts them to points."""

    def __init__(self) -> None:
        self.refused = Refused()
        self._targets: list[Target] = []
        self._numbers: list[int] = []
        self._times_ms: list[int] = []
        self._values: list[float] = []
        self._histograms = 0
        self._histogram_samples = 0

    def add(self, number: int, target: Target, time_ms: int, value: float) -> None:
        """Add a sample of the series at index ``number`` in the request, or reject it if its time is out of range."""
        if not -_MAX_MS <= time_ms <= _MAX_MS:
            self.refused.add(number + 1, target.series, f"time outside range: {time_ms} ms")
            return
        self._targets.append(target)
        self._numbers.append(number)
        self._times_ms.append(time_ms)
        self._values.append(value)

    def note_histogram(self, samples: int) -> None:
        """Count a native histogram that was converted to ``samples`` samples."""
        self._histograms += 1
        self._histogram_samples += samples

    def write(self, plain: PlainSamples | None) -> RemoteWrite:
        """Return the collected points, merged in request order with ``plain``, the samples from the compiled parser."""
        targets = self._targets
        times, values = np.array(self._times_ms, np.int64) * _MS, np.array(self._values, np.float64)
        finite = np.isfinite(values)
        # NaN is a stale marker, so skipping it loses no data. Infinite values cannot be stored either, but are counted.
        infinite = int(np.count_nonzero(np.isinf(values)))
        taken = len(values) - infinite - self._histogram_samples
        index = np.flatnonzero(finite).astype(np.int32)
        times, values = times[finite], values[finite]
        if plain is not None:
            numbers = np.concatenate([plain.number_of, np.array(self._numbers, np.int32)[finite]])
            order = np.argsort(numbers, kind="stable")
            index = np.concatenate([plain.key_of, index + np.int32(len(plain.keys))])[order]
            times = np.concatenate([plain.time_ns, times])[order]
            values = np.concatenate([plain.values, values])[order]
            targets = [*plain.targets(), *targets]
            infinite += plain.infinite
            taken += len(plain.values) + plain.ended
        return RemoteWrite(
            points=Samples.of(targets, index, times, values),
            errors=tuple(self.refused.first),
            conflicts=(),
            rows=len(values),
            error_count=self.refused.count,
            conflict_count=infinite,
            samples=taken,
            histograms=self._histograms,
        )

"""Collects the samples of a Prometheus remote write request."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from dsdbd.model.columns import used_series
from dsdbd.model.line_protocol.parsed import Parsed, Refused
from dsdbd.model.metric_storage import HISTOGRAM, STALE, VALUE, is_stale, nonfinite_code, nonfinite_field
from dsdbd.model.samples import SampledField, Samples, Target
from dsdbd.model.timestamps import MAX_TIME_NS

if TYPE_CHECKING:
    from collections.abc import Sequence

    import numpy.typing as npt

    from dsdbd.model.columns import Bools, Int32s, Int64s

_MS = 1_000_000
_MAX_MS = MAX_TIME_NS // _MS
_NONFINITE_VALUE = nonfinite_field(VALUE)


def marker_of(value: float) -> tuple[str, float]:
    """Return the marker field and its value for a sample that is NaN or infinite."""
    return (STALE, 1.0) if is_stale(value) else (_NONFINITE_VALUE, nonfinite_code(value))


class RemoteWrite(Parsed, frozen=True):
    """The points of a remote write, and the number of accepted samples (including stale markers) and histograms."""

    samples: int = 0
    histograms: int = 0


class PlainSamples(NamedTuple):
    """The n valid samples that the compiled parser extracted from a Prometheus remote write, in request order.

    The first attributes are the same as in ``Samples``. ``number_of`` (int32[n]) is the index of each sample's series
    in the request, and ``values`` is float64[n], with NaN and infinite values converted by ``marker_of``. ``others``
    lists the indexes of the series that the Python parser in ``write_request`` has to parse.
    """

    keys: list[bytes]
    fields: list[SampledField]
    key_of: Int32s
    field_of: Int32s
    number_of: Int32s
    time_ns: Int64s
    values: npt.NDArray[np.float64]
    others: list[int]

    def write(self) -> RemoteWrite:
        """Return the samples as the complete result of parsing the remote write request.

        Valid only if the compiled parser has left no series for the Python parser (``others`` is empty).
        """
        words = self.values.view(np.int64)
        points = Samples(self.keys, self.fields, self.key_of, self.field_of, self.time_ns, words)
        return RemoteWrite(points, (), (), len(words), 0, 0, len(words))

    def targets(self) -> tuple[list[Target], Int32s]:
        """Return the distinct combinations of series and field, and the index of each sample's combination."""
        width = len(self.fields)
        pairs, index = np.unique(self.key_of.astype(np.int64) * width + self.field_of, return_inverse=True)
        found = [(self.keys[pair // width], self.fields[pair % width]) for pair in pairs.tolist()]
        return [Target(field.measurement, key, field.key) for key, field in found], index.astype(np.int32)


class RemoteSamples:
    """Collects remote write samples one at a time and converts them to points."""

    def __init__(self) -> None:
        self.refused = Refused()
        self._targets: list[Target] = []
        self._numbers: list[int] = []
        self._times_ms: list[int] = []
        self._values: list[float] = []
        self._histograms = 0
        self._histogram_values = 0
        self._histogram_markers: list[int] = []
        """The indexes of the ``HISTOGRAM`` values. Each belongs to the same point as the value before it."""

    def add(self, number: int, target: Target, time_ms: int, value: float) -> bool:
        """Add a sample of the series at index ``number`` in the request.

        If its time is out of range, reject it and return False.
        """
        if not -_MAX_MS <= time_ms <= _MAX_MS:
            self.refused.add(number + 1, target.series, f"time outside range: {time_ms} ms")
            return False
        self._targets.append(target)
        self._numbers.append(number)
        self._times_ms.append(time_ms)
        self._values.append(value)
        return True

    def add_histogram(
        self, number: int, time_ms: int, samples: Sequence[tuple[Target, float]], marker: float | None
    ) -> None:
        """Add the classic samples of a native histogram, and its ``HISTOGRAM`` marker to the last of them."""
        before = len(self._values)
        if not all(self.add(number, target, time_ms, value) for target, value in samples):
            return
        if marker is not None:
            self._histogram_markers.append(len(self._values))
            self.add(number, samples[-1][0]._replace(field=HISTOGRAM), time_ms, marker)
        self._histograms += 1
        self._histogram_values += len(self._values) - before

    def write(self, plain: PlainSamples | None) -> RemoteWrite:
        """Return the collected points, merged in request order with ``plain``, the samples from the compiled parser."""
        targets = list(self._targets)
        times, values = np.array(self._times_ms, np.int64) * _MS, np.array(self._values, np.float64)
        for at in np.flatnonzero(~np.isfinite(values)).tolist():
            field, values[at] = marker_of(self._values[at])
            targets[at] = targets[at]._replace(field=field)
        index = np.arange(len(values), dtype=np.int32)
        begins = np.ones(len(values), np.bool_)
        begins[self._histogram_markers] = False
        if plain is not None:
            plain_targets, plain_index = plain.targets()
            order = np.argsort(np.concatenate([plain.number_of, np.array(self._numbers, np.int32)]), kind="stable")
            index = np.concatenate([plain_index, index + np.int32(len(plain_targets))])[order]
            times = np.concatenate([plain.time_ns, times])[order]
            values = np.concatenate([plain.values, values])[order]
            begins = np.concatenate([np.ones(len(plain_index), np.bool_), begins])[order]
            targets = [*plain_targets, *targets]
        points = Samples.of(targets, index, times, values)
        return RemoteWrite(
            points=_grouped(points, begins) if self._histogram_markers else points,
            errors=tuple(self.refused.first),
            conflicts=(),
            rows=len(values) - len(self._histogram_markers),
            error_count=self.refused.count,
            conflict_count=0,
            samples=len(values) - self._histogram_values,
            histograms=self._histograms,
        )


def _grouped(samples: Samples, begins: Bools) -> Samples:
    """Group samples into points that start where ``begins`` is True. The samples of a point share one key entry."""
    keys, key_of = used_series(samples.keys, samples.key_of[begins])
    key_of = key_of[np.cumsum(begins) - 1]
    return Samples(keys, samples.fields, key_of, samples.field_of, samples.time_ns, samples.words, begins=begins)

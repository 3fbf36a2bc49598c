"""Applies the label options to series, and groups them into batches of limited size."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import chain

import numpy as np
import numpy.typing as npt

from dsdb_cli.importing.metrics.series import MS, Labels, Series, labels_text, time_text
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import InputProblem, Points, SourceError
from dsdbd.inputs.prometheus.known_series import BadSeries, histogram_targets, target_of
from dsdbd.model.columns import Int64s
from dsdbd.model.histograms import messages
from dsdbd.model.metric_description import MetricDescription
from dsdbd.model.metric_storage import STALE, STALE_NAN_BITS, VALUE, is_stale, nonfinite_field
from dsdbd.model.samples import Samples, Target

SAMPLE_BYTES = 22
"""The size of a float sample in a request."""
_BATCH_BYTES = 1 << 20
_SERIES_BYTES = 100
_DESCRIPTIONS_PER_BATCH = 500
_FIELDS = (VALUE, nonfinite_field(VALUE), STALE)


@dataclass(frozen=True, slots=True)
class MetricPoints(Points):
    """A batch of samples or metric descriptions. It is sent as remote write, so ``body`` is empty.

    Each of ``series`` has the series that stores it. For native histograms, that is their ``_count``.
    """

    series: Sequence[tuple[Series, Target]] = ()
    descriptions: Sequence[MetricDescription] = ()

    def arrays(self) -> tuple[Int64s, npt.NDArray[np.float64]]:
        """Return the timestamps, in milliseconds, and the values of all series."""
        time_ms = np.fromiter(chain.from_iterable(one.time_ms for one, _ in self.series), np.int64, self.count)
        return time_ms, np.fromiter(chain.from_iterable(one.values for one, _ in self.series), np.float64, self.count)

    def columns(self) -> Samples:
        """Return the series, field and timestamp under which the cluster stores each sample."""
        time_ms, values = self.arrays()
        index = np.repeat(np.arange(len(self.series)), np.array([len(one.time_ms) for one, _ in self.series], np.int64))
        is_float = np.array([not one.histograms for one, _ in self.series], np.bool_)[index]
        field = np.where(values.view(np.int64) == STALE_NAN_BITS, 2, is_float & ~np.isfinite(values))
        targets = [Target(one.measurement, one.series, name) for _, one in self.series for name in _FIELDS]
        return Samples.of(targets, (index * len(_FIELDS) + field).astype(np.int32), time_ms * MS, values)

    def parts(self, size: int) -> Iterator[MetricPoints]:
        """Split the batch into parts of ``size`` samples. Only the last part carries the resume position."""
        series: list[tuple[Series, Target]] = []
        count = 0
        for one, target in self.series:
            at = 0
            while at < len(one.time_ms):
                if count == size:
                    yield replace(self, series=series, count=count, position="")
                    series, count = [], 0
                taken = min(size - count, len(one.time_ms) - at)
                series.append((one.part(at, at + taken), target))
                at, count = at + taken, count + taken
        yield replace(self, series=series, count=count)

    def examples(self) -> Iterator[str]:
        """Yield the first sample of each series as text."""
        for one, _ in self.series:
            value = "(native histogram)" if one.histograms else one.values[0]
            yield f"{time_text(one.time_ms[0])} {labels_text(one.labels)} {value}"


class Batcher:
    """Builds the batches of the source ``name``."""

    def __init__(self, name: str, options: SourceOptions) -> None:
        if not options.database:
            raise SourceError(f"{name} contains Prometheus metrics. Specify the target database with -database.")
        self._name = name
        self._empty = MetricPoints(options.database, options.retention_policy, b"", 0, "", ordered=False)
        self._added = {name.encode(): value.encode() for name, value in options.metrics.labels}
        self._dropped = [name.encode() for name in options.metrics.dropped_labels]
        self._dropped_values: dict[bytes, bytes] = {}
        self._is_histogram: dict[str, bool] = {}

    def described(self, descriptions: Sequence[MetricDescription]) -> Iterator[MetricPoints]:
        """Yield batches that store the types, help texts and units of metrics."""
        for start in range(0, len(descriptions), _DESCRIPTIONS_PER_BATCH):
            yield replace(self._empty, descriptions=descriptions[start : start + _DESCRIPTIONS_PER_BATCH])

    def batches(self, all_series: Iterable[Series | InputProblem]) -> Iterator[MetricPoints | InputProblem]:
        """Yield the samples in batches, and an error for each series that cannot be read or stored."""
        series: list[tuple[Series, Target]] = []
        size = count = 0
        for one in all_series:
            if isinstance(one, InputProblem):
                yield one
                continue
            one = one._replace(labels=self._relabeled(one.labels))
            try:
                target = target_of(one.labels)
                one = self._with_stale_histograms(one, target.measurement)
                if one.histograms:
                    target = histogram_targets(target)[0]
            except BadSeries as error:
                yield InputProblem(self._name, error.args[1], len(one.time_ms), labels_text(one.labels))
                continue
            sample_bytes = SAMPLE_BYTES + max(map(len, one.histograms), default=0)
            step = _BATCH_BYTES // sample_bytes + 1
            for start in range(0, len(one.time_ms), step):
                series.append((part := one.part(start, start + step), target))
                count += len(part.time_ms)
                size += _SERIES_BYTES + len(target.series) + sample_bytes * len(part.time_ms)
                if size >= _BATCH_BYTES:
                    yield replace(self._empty, series=series, count=count)
                    series, size, count = [], 0, 0
        if series:
            yield replace(self._empty, series=series, count=count)

    def _with_stale_histograms(self, series: Series, metric: str) -> Series:
        """Convert the float stale markers of a native histogram as the cluster would, so that they can be verified."""
        if series.histograms:
            self._is_histogram.setdefault(metric, True)
        elif not all(map(is_stale, series.values)):
            self._is_histogram[metric] = False
        elif self._is_histogram.get(metric):
            markers = (messages.Histogram(timestamp=time_ms, sum=series.values[0]) for time_ms in series.time_ms)
            return series._replace(histograms=[one.SerializeToString() for one in markers])
        return series

    def _relabeled(self, labels: Labels) -> Labels:
        own = {name: value for name, value in labels if value}
        for name in self._dropped:
            if (value := own.pop(name, b"")) and self._dropped_values.setdefault(name, value) != value:
                first, second = (labels_text(((name, one),)) for one in (self._dropped_values[name], value))
                raise SourceError(
                    f"{self._name} has both {first} and {second}, so -drop-labels could merge different series. Keep "
                    "the label, or select one of its values with -match."
                )
        return tuple(sorted((self._added | own).items()))

"""Parses remote write bodies: ``prometheus.WriteRequest`` and ``io.prometheus.write.v2.Request``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from dsdbd.errors import RequestError
from dsdbd.inputs.prometheus.known_series import BadSeries, KnownSeries, target_of, too_many_labels
from dsdbd.inputs.prometheus.samples import RemoteSamples
from dsdbd.limits import MAX_KNOWN_LABELS_BYTES, MAX_NEW_KEY_BYTES
from dsdbd.model.histograms import messages
from dsdbd.model.histograms.classic import bounds_marker, classic_samples
from dsdbd.model.histograms.packing import BadHistogram, validated
from dsdbd.model.metric_storage import is_stale

if TYPE_CHECKING:
    from dsdbd.inputs.prometheus.samples import RemoteWrite
    from dsdbd.model.samples import Target

try:
    from dsdbd.inputs.prometheus.compiled import RequestReader
except ImportError:
    RequestReader = None  # type: ignore[assignment, misc]

Labels = tuple[tuple[bytes, bytes], ...]


class RemoteWriteReader:
    """Parses remote write requests, and caches the series for their label sets. Thread-safe.

    If the compiled extension is built, it parses version 1.0 series that contain only labels and samples, which is
    nearly all of them. This class parses the remaining series in Python.
    """

    def __init__(self, max_bytes: int = MAX_KNOWN_LABELS_BYTES, *, is_compiled: bool = True) -> None:
        """Create the reader.

        ``max_bytes`` limits the label cache of each parser (compiled and Python) separately, because most of a sender's
        series go through the same parser.
        """
        self._known = KnownSeries(max_bytes)
        self._plain = None if RequestReader is None or not is_compiled else RequestReader(max_bytes)
        self._max_bytes = max_bytes

    def size_bytes(self) -> int:
        """Return the estimated memory usage of the cached labels."""
        return self._known.size_bytes + (0 if self._plain is None else self._plain.size_bytes)

    def clear(self) -> None:
        """Clear the label caches. Requests that are already being parsed continue to use the old caches."""
        self._known = KnownSeries(self._max_bytes)
        self._plain = None if self._plain is None else RequestReader(self._max_bytes)

    def read(self, body: bytes) -> RemoteWrite:
        """Parse a version 1.0 ``WriteRequest``. Raises RequestError if it is invalid, or BodyTooLarge."""
        plain = None if self._plain is None else self._plain.read(body)
        if plain is not None and not plain.others:
            return plain.write()
        all_series = _parsed(messages.WriteRequest, body, "prometheus.WriteRequest").timeseries
        reader = _SeriesReader(self._known)
        for number in range(len(all_series)) if plain is None else plain.others:
            try:
                series = messages.TimeSeries.FromString(all_series[number])
            except messages.DecodeError:
                reader.samples.refused.add(
                    number + 1, all_series[number], "the series is not a valid protobuf TimeSeries"
                )
                continue
            reader.read(number, tuple([(one.name, one.value) for one in series.labels]), series)
        return reader.samples.write(plain)

    def read_2(self, body: bytes) -> RemoteWrite:
        """Parse a version 2.0 ``Request``, whose labels reference a symbol table.

        Raises the same errors as ``read``.
        """
        request = _parsed(messages.Request2, body, "io.prometheus.write.v2.Request")
        symbols = list(request.symbols)
        reader = _SeriesReader(self._known)
        for number, series in enumerate(request.timeseries):
            try:
                texts = [symbols[place] for place in series.labels_refs]
            except IndexError:
                reason = f"a label reference is out of range: the request has {len(symbols)} symbols"
                reader.samples.refused.add(number + 1, b"", reason)
                continue
            reader.read(number, tuple(zip(texts[::2], texts[1::2], strict=False)), series)
        return reader.samples.write(None)


def _parsed(message: Any, body: bytes, name: str) -> Any:
    try:
        return message.FromString(body)
    except messages.DecodeError as error:
        raise RequestError(f"the request body is not a valid protobuf {name}") from error


class _SeriesReader:
    """Reads, in Python, the series of a remote write request, each with any number of samples and histograms."""

    def __init__(self, known: KnownSeries) -> None:
        self.samples = RemoteSamples()
        self._known = known
        self._new_bytes = 0

    def read(self, number: int, labels: Labels, series: Any) -> None:
        """Add the samples and histograms of the series at index ``number`` in the request."""
        try:
            if series.samples:
                target = self._target(labels)
                for sample in series.samples:
                    self.samples.add(number, target, sample.timestamp, sample.value)
            for histogram in series.histograms:
                self._add_histogram(number, labels, histogram)
        except BadSeries as error:
            self.samples.refused.add(number + 1, *error.args)
        except BadHistogram as error:
            self.samples.refused.add(number + 1, b"", f"a histogram cannot be stored: {error}")

    def _add_histogram(self, number: int, labels: Labels, histogram: Any) -> None:
        valid = histogram if is_stale(histogram.sum) else validated(histogram)
        samples = [(self._target(labels, suffix, bound), value) for suffix, bound, value in classic_samples(valid)]
        self.samples.add_histogram(number, histogram.timestamp, samples, bounds_marker(histogram, len(samples)))

    def _target(self, labels: Labels, suffix: str = "", bound: str = "") -> Target:
        key = (labels, suffix, bound) if suffix else labels
        target = self._known.find(key)
        if target is None:
            target = target_of(labels, suffix, bound)
            self._new_bytes += len(target.series)
            if self._new_bytes > MAX_NEW_KEY_BYTES:
                raise too_many_labels()
            self._known.add(key, target)
        return target

"""Parses remote write bodies: ``prometheus.WriteRequest`` and ``io.prometheus.write.v2.Request``."""

from __future__ import annotations

from itertools import zip_longest
from typing import TYPE_CHECKING, Any

from dsdbd.errors import RequestError
from dsdbd.inputs.prometheus.descriptions import description_of
from dsdbd.inputs.prometheus.entry_limits import check_entries, check_unusable
from dsdbd.inputs.prometheus.known_series import (
    BadSeries,
    KnownSeries,
    classic_target,
    shown_labels,
    target_of,
    too_many_labels,
)
from dsdbd.inputs.prometheus.samples import FLOAT_START, HISTOGRAM_START, NEXT_FIELD, NEXT_POINT, ValueList
from dsdbd.limits import MAX_HISTOGRAM_BUCKETS, MAX_KEY_BYTES, MAX_KNOWN_LABELS_BYTES, MAX_NEW_KEY_BYTES
from dsdbd.model.histograms import messages
from dsdbd.model.histograms.classic import bounds_marker, classic_samples
from dsdbd.model.histograms.packing import BadHistogram, pack, validated
from dsdbd.model.line_protocol.parsed import Refused
from dsdbd.model.metric_storage import HISTOGRAM, NATIVE, SPARSE_BOUNDS, is_stale
from dsdbd.model.timestamps import MAX_TIME_NS

if TYPE_CHECKING:
    from collections.abc import Sequence

    from dsdbd.inputs.prometheus.samples import RemoteWrite
    from dsdbd.model.metric_description import MetricDescription
    from dsdbd.model.samples import Target

try:
    from dsdbd.inputs.prometheus.compiled import RequestReader
except ImportError:
    RequestReader = None  # type: ignore[assignment, misc]

Labels = tuple[tuple[bytes, bytes], ...]
_NS_PER_MS = 1_000_000
_BUCKET_ARRAYS = ("negative_deltas", "negative_counts", "positive_deltas", "positive_counts", "custom_values")


class RemoteWriteReader:
    """Parses remote write requests, and caches the series for their label sets. Thread-safe.

    If the compiled extension is built, it parses the series that are valid and encoded as usual. This class parses the
    remaining series in Python, and so produces all error messages.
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

    def read(self, body: bytes, version: int = 1, *, packs_histograms: bool = True) -> RemoteWrite:
        """Parse a request of version 1 or 2. Raises RequestError if it is invalid, or BodyTooLarge.

        Without ``packs_histograms``, each bucket of a native histogram becomes a series, as version 0.3.0 expects.
        """
        found = None if self._plain is None else self._plain.read(body, version, packs_histograms)
        plain, described, others = found or (None, [], [])
        if plain is not None and not others:
            return plain.write(described)
        if version == 1:
            request, symbols = _parsed(messages.WriteRequest, body, "prometheus.WriteRequest"), None
            check_entries(len(body), len(request.timeseries), len(request.metadata))
            if plain is None:
                described = list(filter(None, map(description_of, request.metadata)))
        else:
            request = _parsed(messages.EncodedRequest2, body, "io.prometheus.write.v2.Request")
            check_entries(len(body), len(request.timeseries), len(request.symbols))
            symbols = list(request.symbols)
        reader, all_series = _SeriesReader(self._known, symbols, packs_histograms), request.timeseries
        unusable = 0
        for number in others or range(len(all_series)):
            if not reader.read(number, all_series[number]):
                check_unusable(unusable := unusable + 1)
        values = reader.found.values() if plain is None else plain.merged(reader.found.values())
        return values.write([*described, *filter(None, reader.described.values())], reader.refused, reader.invalid)


def _parsed(message: Any, body: bytes, name: str) -> Any:
    try:
        return message.FromString(body)
    except messages.DecodeError as error:
        raise RequestError(f"the request body is not a valid protobuf {name}") from error


class _SeriesReader:
    """Reads, in Python, the series of a remote write request, each with any number of samples and histograms."""

    def __init__(self, known: KnownSeries, symbols: Sequence[bytes] | None, packs_histograms: bool) -> None:
        """Create the reader. ``symbols`` is None for version 1.0."""
        self.found = ValueList()
        self.refused = Refused()
        self.invalid = 0
        self.described: dict[tuple[bytes, bytes, bool], MetricDescription | None] = {}
        self._known, self._symbols, self._packs_histograms = known, symbols, packs_histograms
        self._new_bytes = self._described_bytes = 0

    def read(self, number: int, encoded: bytes) -> bool:
        """Add the samples and histograms of the series at index ``number``. Return False if it is empty or invalid."""
        try:
            series = (messages.TimeSeries if self._symbols is None else messages.TimeSeries2).FromString(encoded)
        except messages.DecodeError:
            self._refuse(number, 1, b"series %d" % (number + 1), "the series is not a valid protobuf TimeSeries")
            return False
        count = len(series.samples) + len(series.histograms)
        try:
            labels = self._labels(series)
            if not count:
                return False
            target = self._known.find(labels) or self._remember(labels, target_of(labels))
        except BadSeries as error:
            self._refuse(number, count, *error.args)
            return False
        for sample in series.samples:
            if self._has_valid_time(number, target, sample):
                self.found.add(number, FLOAT_START, target, sample.timestamp * _NS_PER_MS, sample.value)
        for histogram in series.histograms:
            try:
                if self._has_valid_time(number, target, histogram):
                    self._add_histogram(number, target, histogram)
            except BadSeries as error:
                self._refuse(number, 1, *error.args)
            except BadHistogram as error:
                self._refuse(number, 1, target.series, f"a histogram cannot be stored: {error}")
        return True

    def _refuse(self, number: int, count: int, series: bytes, reason: str) -> None:
        self.refused.add(number + 1, series, reason)
        self.invalid += count

    def _has_valid_time(self, number: int, target: Target, sample: Any) -> bool:
        if abs(sample.timestamp) * _NS_PER_MS > MAX_TIME_NS:
            self._refuse(number, 1, target.series, f"time outside range: {sample.timestamp} ms")
            return False
        return True

    def _labels(self, series: Any) -> Labels:
        """Return the labels of a series, and record its metadata. Raises BadSeries."""
        symbols = self._symbols
        if len(series.labels if symbols is None else series.labels_refs) > MAX_KEY_BYTES:
            raise BadSeries(b"{}", f"the series has too many labels for a key of {MAX_KEY_BYTES} bytes")
        if symbols is None:
            return tuple([(one.name, one.value) for one in series.labels])
        places = list(series.labels_refs)
        texts = [symbols[place] if place < len(symbols) else b"?" for place in places]
        labels = tuple(zip_longest(texts[::2], texts[1::2], fillvalue=b"?"))
        if (last := max(places, default=-1)) >= len(symbols):
            reason = f"a label reference is out of range: the request has {len(symbols)} symbols, but it is {last}"
            raise BadSeries(shown_labels(labels), reason)
        if len(places) % 2:
            reason = f"the number of label references is odd ({len(places)}), so the last name has no value"
            raise BadSeries(shown_labels(labels), reason)
        if series.metadata:
            key = (
                next((value for name, value in labels if name == b"__name__"), b""),
                series.metadata,
                not series.histograms,
            )
            if key not in self.described and self._described_bytes <= MAX_NEW_KEY_BYTES:
                self.described[key] = self._description(symbols, *key)
        return labels

    def _description(
        self, symbols: Sequence[bytes], name: bytes, metadata: bytes, is_of_floats: bool
    ) -> MetricDescription | None:
        try:
            sent = messages.Metadata2.FromString(metadata)
            text, unit = (symbols[place] if place else b"" for place in (sent.help_ref, sent.unit_ref))
        except (messages.DecodeError, IndexError):
            return None
        encoded = messages.MetricMetadata(
            type=sent.type, metric_family_name=name, help=text, unit=unit
        ).SerializeToString()
        self._described_bytes += len(encoded)
        return description_of(encoded, is_of_floats)

    def _add_histogram(self, number: int, own: Target, histogram: Any) -> None:
        samples: Sequence[tuple[str, str, float]]
        markers: dict[str, Any] = {}
        if is_stale(histogram.sum):
            samples = classic_samples(histogram)
        elif self._packs_histograms:
            count = float(histogram.count_int or histogram.count_float)
            samples = [("_count", "", count), ("_sum", "", histogram.sum), ("_bucket", "+Inf", count)]
            markers = {HISTOGRAM: SPARSE_BOUNDS, NATIVE: pack(histogram)}
        else:
            valid = validated(histogram)
            if (size := max(len(getattr(valid, array)) for array in _BUCKET_ARRAYS)) > MAX_HISTOGRAM_BUCKETS:
                raise BadHistogram(
                    f"it has {size} buckets, but the limit is {MAX_HISTOGRAM_BUCKETS} until all nodes are upgraded, "
                    "and with histograms=classic"
                )
            samples = classic_samples(valid)
            markers = {HISTOGRAM: bounds_marker(valid, len(samples))}
        keys = [(own, suffix, bound) for suffix, bound, _ in samples]
        targets = [self._known.find(key) or self._remember(key, classic_target(*key)) for key in keys]
        time_ns = histogram.timestamp * _NS_PER_MS
        for place, (target, (_, _, value)) in enumerate(zip(targets, samples, strict=True)):
            self.found.add(number, NEXT_POINT if place else HISTOGRAM_START, target, time_ns, value)
        for field, marker in markers.items():
            self.found.add(number, NEXT_FIELD, targets[-1]._replace(field=field), time_ns, marker)

    def _remember(self, key: tuple[Any, ...], target: Target) -> Target:
        self._new_bytes += len(target.series)
        if self._new_bytes > MAX_NEW_KEY_BYTES:
            raise too_many_labels()
        self._known.add(key, target)
        return target

"""Reads Prometheus with remote read, which includes external labels, stale markers and native histograms.

Streamed chunks are preferred to decoded samples: they need little memory on the server, and Prometheus 2.42 leaves
native histograms out of decoded responses.
"""

from __future__ import annotations

import io
from collections.abc import Generator, Iterator
from contextlib import closing
from itertools import groupby
from typing import Any

import pyarrow as pa

from dsdb_cli.importing.metrics.selectors import OPERATORS, Matcher, Selector, literal_pattern, selects
from dsdb_cli.importing.metrics.series import Labels, Series
from dsdb_cli.importing.metrics.servers import chunks
from dsdb_cli.importing.metrics.servers.api import Api, Results, Window
from dsdb_cli.importing.metrics.servers.connection import ERROR_BYTES, Connection, TooLarge
from dsdb_cli.importing.wire import decompress_snappy, fields, read_varint
from dsdbd.model.histograms import messages
from dsdbd.model.metric_storage import NAME_LABEL

_STREAMED, _DECODED = "application/x-streamed-protobuf", "application/x-protobuf"
_PREFER_CHUNKS = b"\x12\x02\x01\x00"  # accepted_response_types: streamed chunks, then samples
_CHECKSUM_BYTES = 4
_PART_SAMPLES = 10_000


class RemoteRead(Api):
    """The remote read protocol.

    Prometheus selects series by their stored labels, and then adds the external labels that they lack. A matcher that
    requires a label is therefore widened to the series without that label. Once the server has returned such a series
    that fails the matcher, no external label satisfies it, and it is sent unchanged.
    """

    note = "is read with Prometheus' remote read, which includes its current external labels."

    def __init__(self, connection: Connection) -> None:
        super().__init__(connection)
        self._is_widened: dict[Matcher, bool] = {}

    def request_for(self, selector: Selector) -> Selector:
        """Return a selector that also covers the series which match only through an external label."""
        matchers = []
        for one in super().request_for(selector):
            if not self._is_widened.setdefault(one, one.name != NAME_LABEL and not selects((one,), ())):
                matchers.append(one)
            elif not one.operator.startswith("!"):
                pattern = literal_pattern(one.value) if one.operator == "=" else f"(?:{one.value})"
                matchers.append(Matcher(one.name, "=~", f"{pattern}|"))
        return tuple(matchers)

    def read(self, selector: Selector, window: Window) -> Results:
        """Yield at least the samples in a window."""
        with closing(self._series(selector, window)) as results:
            for series in results:
                for matcher, is_widened in self._is_widened.items():
                    # A negative matcher is not sent at all, so only a series without the label proves anything.
                    if is_widened and not selects((matcher,), series.labels):
                        has_label = matcher.name.encode() in dict(series.labels)
                        self._is_widened[matcher] = has_label and matcher.operator.startswith("!")
                yield series

    def _series(self, selector: Selector, window: Window) -> Generator[Series, None, None]:
        query = messages.Query(start_timestamp_ms=window.start_ms, end_timestamp_ms=window.end_ms - 1)
        for name, operator, value in self.complete(selector):
            query.matchers.add(type=OPERATORS.index(operator), name=name.encode(), value=value.encode())
        request = messages.ReadRequest(queries=[query]).SerializeToString() + (_PREFER_CHUNKS if self.streams else b"")
        with self.connection.stream("read", pa.compress(request, codec="snappy", asbytes=True)) as (kind, body):
            if kind == _STREAMED:
                for frame in self._frames(body):
                    for number, series in fields(frame):
                        if number == 1:
                            yield from self._chunked(series)
            elif kind == _DECODED:
                self.streams = False
                yield from self._decoded(self.connection.whole(body))
            else:
                raise ValueError(f"its content type is {kind}")

    def _frames(self, body: io.BufferedReader) -> Iterator[bytes]:
        while head := body.read(1):
            while head[-1] > 0x7F and (byte := body.read(1)):
                head += byte
            size, _ = read_varint(head, 0)
            self.connection.check_size(size)
            checksum, frame = body.read(_CHECKSUM_BYTES), body.read(size)
            if len(frame) < size or frame[:1] != b"\n":  # after the first frame, an error is appended as text
                raise self.connection.failure(500, head + checksum + frame + body.read(ERROR_BYTES))
            yield frame

    def _chunked(self, message: bytes) -> Iterator[Series]:
        parts = [(number, dict(fields(content))) for number, content in fields(message)]
        labels = tuple((one.get(1, b""), one.get(2, b"")) for number, one in parts if number == 1)
        for encoding, run in groupby((one for number, one in parts if number == 2), lambda one: one.get(3)):
            if encoding == chunks.XOR:
                series = Series(labels, [], [], [])
                for chunk in run:
                    if len(series.time_ms) >= _PART_SAMPLES:
                        yield series
                        series = Series(labels, [], [], [])
                    time_ms, values = chunks.float_samples(chunk[4])
                    series.time_ms.extend(time_ms)
                    series.values.extend(values)
                yield series
            elif encoding in (chunks.HISTOGRAM, chunks.FLOAT_HISTOGRAM):
                for chunk in run:
                    yield _histograms(labels, list(chunks.histogram_samples(chunk[4], encoding)))
            else:
                self.streams = False  # The window is read again, and this time the server decodes the chunks.
                raise TooLarge(f"{self.connection.url} uses the unknown chunk encoding {encoding}.")

    def _decoded(self, packed: bytes) -> Iterator[Series]:
        self.connection.check_size(read_varint(packed, 0)[0])
        try:
            (result,) = messages.ReadResponse.FromString(decompress_snappy(packed)).results
            for series in map(messages.TimeSeries.FromString, result.timeseries):
                labels, samples = tuple((one.name, one.value) for one in series.labels), series.samples
                yield Series(labels, [one.timestamp for one in samples], [one.value for one in samples], [])
                yield _histograms(labels, series.histograms)
        except messages.DecodeError as error:
            raise ValueError(error) from error


def _histograms(labels: Labels, found: list[Any]) -> Series:
    encoded = [one.SerializeToString() for one in found]
    return Series(labels, [one.timestamp for one in found], [one.sum for one in found], encoded)

"""Reads a server one time window at a time, adapting the requests to its density and its limits.

A window is stored in a temporary file before any of it is written. The server's request therefore ends early, however
slowly the cluster writes, and a request that fails halfway can be divided without counting a sample twice.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import closing

import msgspec

from dsdb_cli.importing.metrics.selectors import Selector, selects
from dsdb_cli.importing.metrics.series import MS, Series
from dsdb_cli.importing.metrics.servers import partitions
from dsdb_cli.importing.metrics.servers.api import Api, Window
from dsdb_cli.importing.metrics.servers.connection import TooLarge
from dsdb_cli.importing.scratch_file import ScratchFile
from dsdb_cli.importing.source import InputProblem, SourceError
from dsdb_cli.server.causes import Cause, has_cause

_SHORT_MS = 15 * 60_000
"""A window of this length is divided by series, because shorter windows would consist mostly of labels."""
_DAY_MS = 86_400_000
_MONTH_MS = 32 * _DAY_MS
_WINDOW_SAMPLES = 1_000_000
_SAMPLES_PER_SERIES = 240
"""Windows grow until they have about ``_WINDOW_SAMPLES`` samples, and this many for each series."""
_MAX_WINDOW_BYTES = 256 << 20
_STEADY_WINDOWS = 8
"""The number of windows after a failure that do not grow."""
_MAX_TIMEOUTS = 30
_RECORD = msgspec.msgpack.Decoder(Series | InputProblem)


class Fetched:
    """The samples of a window, in a temporary file."""

    def __init__(self, file: ScratchFile, window: Window) -> None:
        self.file = file
        self.window = window
        self.samples = self.series = 0

    def __iter__(self) -> Iterator[Series | InputProblem]:
        at = 0
        while at < self.file.size_bytes:
            size_bytes = int.from_bytes(self.file.read(at, 4))
            yield _RECORD.decode(self.file.read(at + 4, size_bytes))
            at += 4 + size_bytes


class WindowReader:
    """Reads the selected series of a server."""

    def __init__(self, api: Api, selector: Selector) -> None:
        self._api = api
        self._selector = selector
        self._partitions: list[partitions.Partition] = [{}]
        self._length_ms = _SHORT_MS
        self._steady = self._timeouts = 0
        self._file = ScratchFile()

    @property
    def _request(self) -> Selector:
        return self._api.request_for(self._selector)

    def skip_empty(self, start_ms: int, end_ms: int) -> int:
        """Return a time shortly before the first sample in a range, or ``end_ms`` if it has no samples."""
        now_ms, length_ms = time.time_ns() // MS, self._length_ms
        while start_ms < end_ms:
            stop_ms = min(end_ms, start_ms + length_ms)
            if (found := self._first(start_ms, stop_ms)) is not None:
                return found
            # The steps shrink towards the present, so that no request selects the whole history.
            start_ms, length_ms = stop_ms, min(8 * length_ms, max(_MONTH_MS, abs(now_ms - stop_ms) // 2))
        return end_ms

    def estimate_end(self, start_ms: int, end_ms: int) -> int:
        """Return a time shortly after the last sample in a range, for the progress display."""
        length_ms = _SHORT_MS
        while length_ms >= _SHORT_MS and start_ms < end_ms:
            before_ms = max(start_ms, end_ms - length_ms)
            if self._may_have_samples(before_ms, end_ms):
                length_ms //= 4
            else:
                end_ms, length_ms = before_ms, 2 * length_ms
        return end_ms

    def _may_have_samples(self, start_ms: int, end_ms: int) -> bool:
        try:
            found = self._api.may_have_samples(self._request, Window(start_ms, end_ms))
        except TooLarge as error:
            self._count_timeout(error)
            return True
        self._timeouts = 0
        return found

    def _first(self, start_ms: int, end_ms: int) -> int | None:
        if not self._may_have_samples(start_ms, end_ms):
            return None
        if end_ms - start_ms <= max(_SHORT_MS, self._length_ms):
            return start_ms
        middle_ms = (start_ms + end_ms) // 2
        found = self._first(start_ms, middle_ms)
        return self._first(middle_ms, end_ms) if found is None else found

    def fetch(self, start_ms: int, end_ms: int) -> Fetched:
        """Read a window that starts at ``start_ms`` and ends by ``end_ms``. It is valid until the next call."""
        while True:
            self._file.size_bytes = 0
            fetched = Fetched(self._file, Window(start_ms, min(end_ms, start_ms + self._length_ms)))
            if self._fill(fetched):
                self._adapt(fetched)
                return fetched
            self._length_ms, self._steady = (fetched.window.end_ms - start_ms) // 2, _STEADY_WINDOWS

    def _adapt(self, fetched: Fetched) -> None:
        wanted = max(_WINDOW_SAMPLES, _SAMPLES_PER_SERIES * fetched.series)
        if self._steady:
            self._steady -= 1
        elif 2 * fetched.samples <= wanted and 2 * self._file.size_bytes < _MAX_WINDOW_BYTES:
            # An empty window says nothing about the density of the next samples.
            if fetched.samples or self._length_ms < 8 * _SHORT_MS:
                self._length_ms = min(2 * self._length_ms, _MONTH_MS if self._api.streams else _DAY_MS)
        elif fetched.samples > 2 * wanted and self._length_ms > 1:
            self._length_ms //= 2

    def _fill(self, fetched: Fetched) -> bool:
        """Read every partition of a window. Return False if the window has to be shorter."""
        window = fetched.window
        length_ms = window.end_ms - window.start_ms
        if not self._api.streams and len(self._partitions) == 1:
            self._partitions = partitions.by_name(self._api, self._request, window)
        at = 0
        while at < len(self._partitions):
            partition, offset = self._partitions[at], self._file.size_bytes
            try:
                self._read(fetched, partitions.selector_of(self._request, partition))
                at, self._timeouts = at + 1, 0
            except TooLarge as error:
                self._count_timeout(error)
                # Servers index their series by day or by block, so a shorter window does not select fewer of them.
                if length_ms > (_DAY_MS if has_cause(error.message, Cause.SOURCE_SERIES_LIMIT) else _SHORT_MS):
                    return False
                halves = partitions.split(self._api, self._request, partition, window)
                if not halves and length_ms > 1:
                    return False
                if not halves:
                    raise SourceError(
                        f"{error.message} The request cannot be divided further. Raise this limit on the server."
                    ) from error
                self._partitions[at : at + 1] = halves
                self._file.size_bytes = offset
        return True

    def _count_timeout(self, error: TooLarge) -> None:
        """Raise SourceError if the server times out however small the requests are."""
        self._timeouts += has_cause(error.message, Cause.SOURCE_TIMEOUT)
        if self._timeouts > _MAX_TIMEOUTS:
            raise SourceError(f"{error.message} Smaller requests also time out. Check the server.") from error

    def _read(self, fetched: Fetched, selector: Selector) -> None:
        window, samples, series = fetched.window, 0, 0
        with closing(self._api.read(selector, window)) as results:
            for result in results:
                if isinstance(result, Series) and not selects(self._selector, result.labels):
                    continue
                item = result.within(*window) if isinstance(result, Series) else result
                if count := len(item.time_ms) if isinstance(item, Series) else item.rows:
                    samples, series = samples + count, series + 1
                    record = msgspec.msgpack.encode(item)
                    self._file.append(len(record).to_bytes(4) + record)
                if window.end_ms - window.start_ms > _SHORT_MS and self._file.size_bytes > _MAX_WINDOW_BYTES:
                    raise TooLarge("The window is too large.")
        fetched.samples += samples
        fetched.series += series

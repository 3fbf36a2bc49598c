"""The import source for a server with Prometheus metrics. It copies the oldest samples first."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from dataclasses import replace

from dsdb_cli.errors import BadResponse, RequestRejected
from dsdb_cli.importing.metrics.batches import Batcher
from dsdb_cli.importing.metrics.selectors import parse_selector
from dsdb_cli.importing.metrics.series import MAX_MS, MS, time_text
from dsdb_cli.importing.metrics.servers.api import Api, Window
from dsdb_cli.importing.metrics.servers.windows import WindowReader
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import Checkpoint, InputProblem, Item, Note, Points, SourceError
from dsdb_cli.output.table import counted

_MARGIN_MS = 10 * 60_000
"""Allows for the time that a window takes, and for differences between clocks."""
_FUTURE_MS = 7 * 86_400_000


class MetricServer:
    """A ``Windowed`` source. Its position consists of the first and the latest window that had samples."""

    def __init__(self, api: Api, options: SourceOptions) -> None:
        self._api = api
        self._url = api.connection.url
        self._options = options
        self._batcher = Batcher(self._url, options)
        self._selector = parse_selector(options.metrics.match)
        self._retention_ms = options.metrics.retention_ns() // MS

    def read(self, after: str = "") -> Iterator[Item]:
        """Yield the samples up to the present, or up to ``-to``, with a checkpoint after each window."""
        yield Note(f"{self._url} {self._api.note}")
        copied = _windows(after)
        start_ms = copied[-1].end_ms if copied else max(self._api.earliest_ms, -(-self._options.since_ns // MS))
        has_end = self._options.to_ns // MS < MAX_MS
        end_ms = (self._options.to_ns // MS if has_end else _now_ms()) + 1
        yield from self._expired(start_ms, end_ms)
        reader = WindowReader(self._api, self._selector)
        start_ms = reader.skip_empty(max(start_ms, self._oldest_ms()), end_ms)
        if start_ms < end_ms:
            yield Note(f"Reading the samples from {time_text(start_ms)} to {time_text(end_ms - 1)}.")
        yield from self._descriptions()
        last_ms = reader.estimate_end(start_ms, end_ms)
        while start_ms < end_ms:
            fetched = reader.fetch(start_ms, end_ms)
            window, done = fetched.window, 0
            first = copied[0] if copied else window
            for item in self._batcher.batches(fetched):
                if isinstance(item, Points):
                    done += item.count
                    at_ms = start_ms + (window.end_ms - start_ms) * done / fetched.samples
                    item = replace(item, read=min(1.0, (at_ms - first.start_ms) / max(1, last_ms - first.start_ms)))
                yield item
            if fetched.samples:
                copied = [first, window]
                yield Checkpoint(json.dumps(copied))
            start_ms = window.end_ms if fetched.samples else reader.skip_empty(window.end_ms, end_ms)
        if not copied:
            yield InputProblem(self._url, "no samples were found; check the URL, -match, -since and -to")
        if not has_end and self._has_samples(_now_ms() + _MARGIN_MS, _now_ms() + _FUTURE_MS):
            yield Note("Not copied: samples with future timestamps. To include them, use -to with a later time.")

    def spot_check(self, position: str) -> Iterator[Points]:
        """Yield the samples of the first and the last window that an interrupted import had copied."""
        reader = WindowReader(self._api, self._selector)
        for start_ms, end_ms in dict.fromkeys(_windows(position)):
            start_ms = max(start_ms, self._oldest_ms())
            while start_ms < end_ms:
                fetched = reader.fetch(start_ms, end_ms)
                yield from (item for item in self._batcher.batches(fetched) if isinstance(item, Points))
                start_ms = fetched.window.end_ms

    def _oldest_ms(self) -> int:
        """Return the earliest time that the target keeps for long enough to write and verify it."""
        if not self._retention_ms:
            return -MAX_MS
        return _now_ms() - self._retention_ms + min(_MARGIN_MS, self._retention_ms // 60)

    def _expired(self, start_ms: int, end_ms: int) -> Iterator[Note | InputProblem]:
        oldest_ms = self._oldest_ms()
        if not self._has_samples(start_ms, min(end_ms, oldest_ms)):
            return
        before = f"samples before {time_text(oldest_ms)}"
        if oldest_ms - start_ms <= 2 * _MARGIN_MS:
            yield Note(f"Not copied: {before}, which are about to expire in the target retention policy.")
        else:
            yield InputProblem(
                self._url,
                f"{before} are not copied, because they are older than the target retention policy. Extend it with "
                "ALTER RETENTION POLICY and repeat the import, or exclude them with -since",
            )

    def _has_samples(self, start_ms: int, end_ms: int) -> bool:
        reader = WindowReader(self._api, self._selector)
        while (start_ms := reader.skip_empty(start_ms, end_ms)) < end_ms:
            if (fetched := reader.fetch(start_ms, end_ms)).samples:
                return True
            start_ms = fetched.window.end_ms
        return False

    def _descriptions(self) -> Iterator[Item]:
        try:
            found = self._api.descriptions()
        except (RequestRejected, BadResponse, SourceError) as error:
            yield Note(f"Not copied: metric types and help texts. {error.message}")
            return
        yield Note(f"The server has types and help texts for {counted(len(found), 'metric')}.")
        yield from self._batcher.described(found)


def _windows(position: str) -> list[Window]:
    return [Window(*one) for one in json.loads(position or "[]")]


def _now_ms() -> int:
    return time.time_ns() // MS

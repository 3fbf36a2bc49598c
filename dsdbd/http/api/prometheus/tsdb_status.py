"""``status/tsdb``: counts the recent series by metric name and by label.

A series can be in several shards on different nodes, so counts from the owners cannot be added. The coordinator lists
the series instead, a few metrics at a time.
"""

from __future__ import annotations

import heapq
from collections import Counter
from itertools import chain
from typing import TYPE_CHECKING, cast

import msgspec

from dsdbd.model.metric_storage import NAME_LABEL
from dsdbd.promql.labels import Matcher
from dsdbd.promql.reading.listing import ListRequest
from dsdbd.promql.reading.selection import NS_PER_MS
from dsdbd.system.memory import query_memory

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.coordinator.reads.queried_shards import Source
    from dsdbd.coordinator.reads.select_executor import SelectExecutor
    from dsdbd.meta.state import RetentionPolicy
    from dsdbd.promql.labels import Labels
    from dsdbd.promql.reading.selection import Selection

_RECENT_MS = 2 * 3_600_000
_FIRST_NAMES = 256
_SERIES_AT_ONCE = 50_000
_PAIR_BYTES = 64


def default_ranges(policy: RetentionPolicy, now_ms: int) -> Iterator[tuple[int, int]]:
    """Yield the time ranges that may correspond to Prometheus' head block: two hours, and then each shard group."""
    yield now_ms - _RECENT_MS, now_ms
    for group in reversed(policy.shard_groups):
        yield group.start_ns // NS_PER_MS, (group.end_ns - 1) // NS_PER_MS


class SeriesCounts:
    """Counts the series that have each label pair."""

    def __init__(self, reader: SelectExecutor, source: Source, cancelled: Cancellation) -> None:
        self._reader, self._source, self._cancelled = reader, source, cancelled
        self._pairs: Counter[tuple[str, str]] = Counter()
        self._times_ms = 0, 0

    async def read(self, selections: Sequence[Selection], ranges: Iterable[tuple[int, int]]) -> None:
        """Count the selected series in the first time range that has any. Raises the errors of a label list."""
        for min_ms, max_ms in ranges:
            within = tuple(one._replace(min_ms=min_ms, max_ms=max_ms) for one in selections)
            if names := await self._list(ListRequest("values", within, NAME_LABEL)):
                self._times_ms = min_ms, max_ms
                await self._read_metrics(within, cast("list[str]", names))
                return

    async def _read_metrics(self, selections: Sequence[Selection], names: list[str]) -> None:
        done, count = 0, _FIRST_NAMES
        while some := names[done : done + count]:
            batch, limit = (Matcher.one_of(NAME_LABEL, some),), _SERIES_AT_ONCE if len(some) > 1 else 0
            series = await self._list(ListRequest("series", tuple(one.within(batch) for one in selections), "", limit))
            if 0 < limit < len(series):
                count = len(some) // 8 + 1
                continue
            await self._cancelled.guard(self._reader.work(self._add, cast("list[Labels]", series)))
            done += count
            count *= 2 if len(series) < _SERIES_AT_ONCE // 3 else 1

    async def _list(self, request: ListRequest) -> list[Labels] | list[str]:
        return await self._reader.promql.labels(request, self._source, self._cancelled)

    def _add(self, series: list[Labels]) -> None:
        for start in range(0, len(series), _SERIES_AT_ONCE):
            query_memory.reserve(len(self._pairs) * _PAIR_BYTES)
            self._pairs.update(chain.from_iterable(series[start : start + _SERIES_AT_ONCE]))

    def encode(self, limit: int) -> bytes:
        """Return the ``data`` of the response, with the ``limit`` largest entries in each list."""

        def largest(counts: Iterable[tuple[str, int]]) -> list[dict[str, object]]:
            found = heapq.nsmallest(limit, counts, key=lambda one: (-one[1], one[0]))
            return [{"name": name, "value": count} for name, count in found]

        metrics, values, sizes = Counter[str](), Counter[str](), Counter[str]()
        for (name, value), count in self._pairs.items():
            values[name] += 1
            sizes[name] += len((name + value).encode()) * count
            if name == NAME_LABEL:
                metrics[value] = count
        head = {"numSeries": metrics.total(), "numLabelPairs": len(self._pairs), "chunkCount": 0}
        return msgspec.json.encode(
            {
                "headStats": head | {"minTime": self._times_ms[0], "maxTime": self._times_ms[1]},
                "seriesCountByMetricName": largest(metrics.items()),
                "labelValueCountByLabelName": largest(values.items()),
                "memoryInBytesByLabelName": largest(sizes.items()),
                "seriesCountByLabelValuePair": largest(("=".join(pair), count) for pair, count in self._pairs.items()),
            }
        )

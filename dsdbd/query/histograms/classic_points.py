"""Keeps a bucket from appearing twice if a classic and a native histogram have the same labels and timestamp.

The stored point of the classic histogram takes precedence. It can be in any shard of the shard group.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence

import numpy as np
from msgspec.structs import replace

from dsdbd.model.columns import Int64s
from dsdbd.model.metric_storage import BOUND_TAG, INFINITE_BOUND, NATIVE, VALUE
from dsdbd.model.predicate import AllOf, AnyOf, TagEquals
from dsdbd.model.scan import Edge, ScanChunk, ScanRequest
from dsdbd.query.histograms.bucket_series import run_keys
from dsdbd.query.histograms.predicates import of_histograms
from dsdbd.query.logical_plan import PointTimes, SelectPlan, predicate_from_wire
from dsdbd.query.shard_reader import ShardReader
from dsdbd.system.memory import query_memory

_FINITE = TagEquals(BOUND_TAG, INFINITE_BOUND, negated=True)


class ClassicPoints:
    """The stored points in local shards, and those that the coordinator has found in other shards."""

    def __init__(self, readers: Sequence[ShardReader], elsewhere: PointTimes) -> None:
        self._readers = readers
        self._elsewhere: dict[bytes, list[Int64s]] = defaultdict(list)
        for packed, keys in elsewhere:
            time_ns = np.frombuffer(packed, "<i8")
            for key in keys:
                self._elsewhere[key].append(time_ns)

    def subtract_from(self, derived: ScanChunk) -> Iterator[ScanChunk]:
        """Yield the derived points that are not also stored, if there are any."""
        is_kept, runs = np.ones(len(derived), np.bool_), dict[bytes, slice]()
        for key, stored_ns in self._candidates(derived):
            runs = runs or dict(_runs(derived))
            if (run := runs.get(key)) is not None:
                time_ns = derived.time_ns[run]
                is_kept[run] &= stored_ns.take(stored_ns.searchsorted(time_ns), mode="clip") != time_ns
        if is_kept.any():
            yield derived.where(is_kept)

    def _candidates(self, derived: ScanChunk) -> Iterator[tuple[bytes, Int64s]]:
        for key in run_keys(derived) if self._elsewhere else ():
            yield from ((key, time_ns) for time_ns in self._elsewhere.get(key, ()))
        similar = []
        for name, column in derived.series.tags.items():
            texts, codes = [*column.values, ""], np.unique(column.codes[derived.run_series]).tolist()
            similar.append(AnyOf(tuple([TagEquals(name, texts[code]) for code in codes])))
        request = ScanRequest(
            measurement=derived.series.measurement,
            predicate=AllOf((_FINITE, *similar)),
            min_ns=int(derived.time_ns.min()),
            max_ns=int(derived.time_ns.max()),
            fields=[VALUE],
        )
        for chunk in _scan(self._readers, request):
            yield from ((key, chunk.time_ns[run]) for key, run in _runs(chunk))


def native_time_range(plan: SelectPlan, readers: Sequence[ShardReader], check: Callable[[], object]) -> list[int]:
    """Return the times of the first and the last native histogram that a plan reads, or an empty list."""
    found: list[int] = []
    for request in _requests(plan, NATIVE):
        for edge in (Edge(1, newest=False), Edge(1, newest=True)):
            for chunk in _scan(readers, replace(request, predicate=of_histograms(request.predicate), edge=edge)):
                check()
                found += int(chunk.time_ns.min()), int(chunk.time_ns.max())
    return [min(found), max(found)] if found else []


def classic_point_times(plan: SelectPlan, readers: Sequence[ShardReader], check: Callable[[], object]) -> PointTimes:
    """Return the stored points with finite bounds that a plan reads. The series of a target share their timestamps."""
    found: dict[bytes, list[bytes]] = defaultdict(list)
    size_bytes = 0
    for request in _requests(plan, VALUE):
        for chunk in _scan(readers, replace(request, predicate=AllOf((_FINITE, request.predicate)))):
            check()
            for key, run in _runs(chunk):
                packed = chunk.time_ns[run].astype("<i8").tobytes()
                size_bytes += len(key) + (0 if packed in found else len(packed))
                found[packed].append(key)
            query_memory.reserve(size_bytes)
    return list(found.items())


def _requests(plan: SelectPlan, field: str) -> Iterator[ScanRequest]:
    for one in plan.sources[0].measurements:
        series = predicate_from_wire(one.predicate)
        yield ScanRequest(
            measurement=one.name, predicate=series, min_ns=plan.min_ns, max_ns=plan.max_ns, fields=[field]
        )


def _scan(readers: Iterable[ShardReader], request: ScanRequest) -> Iterator[ScanChunk]:
    for reader in readers:
        if (within := reader.between(request.min_ns, request.max_ns)) is not None:
            yield from within.scan(request)


def _runs(chunk: ScanChunk) -> Iterator[tuple[bytes, slice]]:
    starts = chunk.run_starts.tolist()
    return zip(run_keys(chunk), map(slice, starts, [*starts[1:], len(chunk)]), strict=True)

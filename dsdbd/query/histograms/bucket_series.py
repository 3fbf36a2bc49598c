"""Derives the series of the finite bounds from the stored rows of native histograms."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from msgspec.structs import replace

from dsdbd.errors import RequestError
from dsdbd.model.columns import Column, Int32s, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.model.metric_storage import BOUND_TAG, HISTOGRAM, INFINITE_BOUND, NATIVE, VALUE
from dsdbd.model.predicate import TagPredicate
from dsdbd.model.scan import KeyColumn, ScanChunk, ScanRequest, SeriesSet, TagColumn
from dsdbd.model.series import Series
from dsdbd.query.cancel import QueryCancelled
from dsdbd.query.histograms.decoding import BadRow, Buckets, decode
from dsdbd.query.histograms.predicates import allows_finite_bounds, matching, of_histograms
from dsdbd.query.shard_reader import ShardReader
from dsdbd.query.tables.sorting import run_starts
from dsdbd.storage.nonblocking import check_may_wait
from dsdbd.system.memory import query_memory

_BATCH_CHARS = 1 << 18
"""The amount of stored text to decode at once. A bound takes at least one character."""
_LISTED_SERIES_BYTES = 200


class _Keys(KeyColumn):
    """Builds the key of a bucket series from the series of its histogram."""

    def __init__(self, histograms: Sequence[Series], histogram_of: Int64s, bounds: TagColumn) -> None:
        self._histogram_of, self._bounds = histogram_of, bounds
        self._parts = [
            (
                Series(name, (*(tag for tag in tags if tag[0] < BOUND_TAG), (BOUND_TAG, ""))).key(),
                Series("", tuple(tag for tag in tags if tag[0] > BOUND_TAG)).key(),
            )
            for name, tags in histograms
        ]

    def __len__(self) -> int:
        return len(self._histogram_of)

    def key(self, number: int) -> bytes:
        bound = self._bounds.values[self._bounds.codes.item(number)]
        return bound.encode().join(self._parts[self._histogram_of.item(number)])

    def array(self, numbers: Int64s) -> Any:
        return pa.array(list(map(self.key, numbers.tolist())), pa.large_string())

    def in_order(self, numbers: Int64s) -> Int64s:
        return np.array(sorted(numbers.tolist(), key=self.key), np.int64)


class Batch(NamedTuple):
    """Some stored histograms. ``rows`` are their indices in ``chunk``, and ``series_of`` indices into ``series``."""

    chunk: ScanChunk
    rows: Int64s
    series: list[Series]
    series_of: Int32s
    decoded: list[Buckets]

    def buckets(self, predicate: TagPredicate) -> tuple[ScanChunk, Int64s]:
        """Return the points of the matching finite bounds, if any, and the row in ``chunk`` of each point."""
        texts = list(dict.fromkeys(text for one in self.decoded for text in one.bounds))
        codes, width = {text: code for code, text in enumerate(texts)}, max(len(texts), 1)
        pairs, owners = [], []
        for one in self.decoded:
            own, owner = np.unique(self.series_of[one.rows], return_inverse=True)
            pairs.append(own.astype(np.int64) * width + np.array([codes[t] for t in one.bounds], np.int64)[:, None])
            owners.append(owner)
        distinct = np.unique(np.concatenate([one.ravel() for one in pairs]))
        series = self._series(distinct // width, TagColumn((distinct % width).astype(np.int32), texts))
        is_wanted, parts = matching(predicate, series), []
        for one, pair, owner in zip(self.decoded, pairs, owners, strict=True):
            number = distinct.searchsorted(pair)
            is_used = is_wanted[number].any(axis=1)
            number, counts = number[is_used][:, owner], one.counts.T[is_used]
            is_kept = is_wanted[number] & np.isfinite(counts)
            parts.append((number[is_kept], np.broadcast_to(one.rows, number.shape)[is_kept], counts[is_kept]))
        number, row, value = map(np.concatenate, zip(*parts, strict=True))
        time_ns = self.chunk.time_ns[self.rows]
        rank = time_ns.argsort(kind="stable").argsort()
        order = (number * len(rank) + rank[row]).argsort(kind="stable")
        number, row, fields = number[order], row[order], {VALUE: Column(FieldType.FLOAT, value[order])}
        starts = run_starts(number)
        return ScanChunk(series, number[starts].astype(np.int32), starts, time_ns[row], fields), self.rows[row]

    def _series(self, histogram_of: Int64s, bounds: TagColumn) -> SeriesSet:
        stored = SeriesSet.of(self.series[0].measurement, self.series)
        tags = {key: TagColumn(column.codes[histogram_of], column.values) for key, column in stored.tags.items()}
        keys = _Keys(self.series, histogram_of, bounds)
        return SeriesSet(stored.measurement, keys, np.arange(len(keys)), tags | {BOUND_TAG: bounds})


def batches(chunk: ScanChunk, cancelled: Callable[[], bool]) -> Iterator[Batch]:
    """Decode the native histograms in a chunk. Raises RequestError, QueryCancelled or WouldBlock."""
    column = chunk.fields.get(NATIVE)
    if column is None or column.type is not FieldType.STRING:
        return
    check_may_wait()
    is_dictionary = pa.types.is_dictionary(column.values.type)
    values = column.values
    lengths = pc.binary_length(values.dictionary).take(values.indices) if is_dictionary else pc.binary_length(values)
    every = np.arange(len(chunk)) if column.valid is None else np.flatnonzero(column.valid)
    parts = (np.asarray(lengths.fill_null(0))[every] + 1).cumsum() // _BATCH_CHARS
    numbers = np.repeat(chunk.series.numbers[chunk.run_series], chunk.run_lengths())
    for rows in np.split(every, run_starts(parts)[1:]) if len(every) else ():
        if cancelled():
            raise QueryCancelled("query interrupted")
        distinct, series_of = np.unique(numbers[rows], return_inverse=True)
        series = SeriesSet("", chunk.series.all_keys, distinct, {}).parsed()
        try:
            decoded = list(decode(column.take(rows).to_arrow().to_pylist()))
        except BadRow as error:
            at, reason = error.args
            raise RequestError(
                f"the field {NATIVE} of {series[series_of[at]].key().decode()} at time {chunk.time_ns[rows[at]]} is "
                f"not a valid histogram: {reason}; write the point again, or exclude it with WHERE"
            ) from error
        yield Batch(chunk, rows, series, series_of.astype(np.int32), decoded)


def scan_buckets(
    reader: ShardReader,
    request: ScanRequest,
    cancelled: Callable[[], bool],
    complete: Callable[[Batch], Batch] = lambda batch: batch,
) -> Iterator[ScanChunk]:
    """Yield the requested points of the finite bounds. Each chunk has its own series set."""
    if not allows_finite_bounds(request.predicate):
        return
    # The newest point of a bound can be in any row, because histograms lose buckets.
    stored = replace(
        request, predicate=of_histograms(request.predicate), fields=[NATIVE, VALUE], edge=None, every_row=False
    )
    for chunk in reader.scan(stored):
        for batch in batches(chunk, cancelled):
            if len(points := complete(batch).buckets(request.predicate)[0]):
                yield points


def list_buckets(
    reader: ShardReader,
    request: ScanRequest,
    cancelled: Callable[[], bool],
    complete: Callable[[Batch], Batch] = lambda batch: batch,
) -> set[bytes]:
    """Return the keys of the series that ``scan_buckets`` returns."""
    keys: set[bytes] = set()
    size_bytes = 0
    for chunk in scan_buckets(reader, request, cancelled, complete):
        new = set(run_keys(chunk)) - keys
        size_bytes += sum(map(len, new)) + _LISTED_SERIES_BYTES * len(new)
        query_memory.reserve(size_bytes)
        keys |= new
    return keys


def run_keys(chunk: ScanChunk) -> list[bytes]:
    """Return the series key of each run."""
    return SeriesSet("", chunk.series.all_keys, chunk.series.numbers[chunk.run_series], {}).series_keys()


def with_series_counts(chunk: ScanChunk, cancelled: Callable[[], bool]) -> ScanChunk:
    """Make the ``HISTOGRAM`` marker count the derived series, so that a copy of these series is a valid histogram."""
    if (marker := chunk.fields.get(HISTOGRAM)) is None or marker.type is not FieldType.FLOAT:
        return chunk
    counts = marker.values.copy()
    for batch in batches(chunk, cancelled):
        has_series = np.array([one.tag(BOUND_TAG) == INFINITE_BOUND for one in batch.series])[batch.series_of]
        for one in batch.decoded:
            counts[batch.rows[one.rows[has_series[one.rows]]]] = len(one.bounds) + 1
    return replace(chunk, fields={**chunk.fields, HISTOGRAM: replace(marker, values=counts)})

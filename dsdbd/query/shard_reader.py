"""The interface through which queries read shards.

A scan is described by one value, ``model.scan.ScanRequest``, for all readers: of stored shards (``storage.ShardSet``),
one that counts what is read (``select_limits``), and the rows of subqueries (``execution.subquery_shard``).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Protocol, runtime_checkable

from dsdbd.model.predicate import TagPredicate
from dsdbd.model.scan import ManyRequest, MeasurementSummary, Piece, ScanRequest, SeriesSet


class ShardReader(Protocol):
    """Reads one or several shards as one."""

    def measurements(self) -> list[str]:
        """Names of the measurements that have points."""

    def summary(self, measurement: str) -> MeasurementSummary:
        """Fields, tag keys and extents; without fields for an unknown measurement."""

    def series(self, measurement: str, predicate: TagPredicate) -> SeriesSet:
        """Series of a measurement that match the predicate; empty for an unknown measurement."""

    def scan(self, request: ScanRequest) -> Iterator[Piece]:
        """Rows in pieces; each series and time appears once."""

    def between(self, min_ns: int, max_ns: int) -> ShardReader | None:
        """A reader of only the shards that may have rows within inclusive times; None without any."""


@runtime_checkable
class JoiningReader(ShardReader, Protocol):
    """A reader that is quick with many small measurements at once."""

    def summaries(self, measurements: Sequence[str]) -> Iterable[tuple[str, MeasurementSummary]]:
        """The summary of each measurement."""

    def scan_many(self, request: ManyRequest) -> tuple[list[Piece], Mapping[str, ShardReader]]:
        """Rows of small measurements, and for each measurement that has others a reader of these."""

"""The interface through which queries read shards.

A ``model.scan.ScanRequest`` describes a scan for every implementation: stored shards (``StoredReader``), the reader
that enforces ``max-select-point`` (``select_limits``), and subquery results (``execution.subquery_shard``).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Protocol

from dsdbd.model.predicate import TagPredicate
from dsdbd.model.scan import MeasurementSummary, MultiScanRequest, ScanChunk, ScanRequest, SeriesSet


class ShardReader(Protocol):
    """Read access to one or more shards, presented as a single shard."""

    def measurements(self) -> list[str]:
        """Return the names of the measurements that have points."""

    def summary(self, measurement: str) -> MeasurementSummary:
        """Return a measurement's fields, tag keys and size estimates. An unknown measurement has no fields."""

    def summaries(self, measurements: Sequence[str]) -> Iterable[tuple[str, MeasurementSummary]]:
        """Return the name and the summary of each measurement, in the given order."""

    def series(self, measurement: str, predicate: TagPredicate) -> SeriesSet:
        """Return the series of a measurement that match the predicate, or an empty set if it is unknown."""

    def scan(self, request: ScanRequest) -> Iterator[ScanChunk]:
        """Yield the requested rows in chunks. Each (series, timestamp) pair appears once."""

    def between(self, min_ns: int, max_ns: int) -> ShardReader | None:
        """Return a reader for the shards that may have rows in an inclusive time range, or None if there are none."""

    def scan_many(self, request: MultiScanRequest) -> tuple[list[ScanChunk], Mapping[str, ShardReader]]:
        """Scan the small measurements together, if the reader can, and return their rows.

        Also return a reader for each measurement that has rows left to read.
        """

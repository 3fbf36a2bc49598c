"""The interface through which all code outside the storage engine reads shards, whether they are resident or cold."""

from __future__ import annotations

from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple, Protocol

from dsdbd.model.predicate import TagPredicate
from dsdbd.model.scan import MeasurementSummary, MultiScanRequest, ScanChunk, ScanRequest, SeriesSet
from dsdbd.storage.inventory.table import Inventory, InventoryOutline


class Token(NamedTuple):
    """Identifies the contents of some shards. What was read after taking a token holds while the token stays equal.

    Attributes:
        shards: The part of the token that never changes for these shards.
        is_written: Whether the shards receive writes, so that ``version`` may change soon.
    """

    shards: Hashable
    version: Hashable
    is_written: bool


class InventoryRequest(NamedTuple):
    """Describes what a caller will look up in inventories.

    Attributes:
        measurements: The measurements, or None for all.
        tag_keys: If given, the caller lists only tag values, and needs no tag that this function rejects.
        prefers_index: Whether the caller is better served by ``series`` if the measurements are large and indexed.
        is_needless: Tells from an outline that the caller has no use for the rows of an inventory, which may then be
            omitted.
    """

    measurements: Collection[str] | None
    is_stopped: Callable[[], bool]
    tag_keys: Callable[[str], bool] | None = None
    prefers_index: bool = False
    is_needless: Callable[[InventoryOutline], bool] | None = None


class StoredReader(Protocol):
    """Reads one or more shards for one query. Time ranges are inclusive, and callers must not modify any result.

    Every method may raise OSError, ShardUnavailable and WouldBlock, and RequestError or Overloaded for lack of memory.
    """

    def between(self, min_ns: int, max_ns: int) -> StoredReader | None:
        """Return a reader of the shards that overlap a time range, or None if there are none."""

    def by_shard(self) -> Sequence[StoredReader]:
        """Return a reader for each shard."""

    def rows_token(self, min_ns: int, max_ns: int) -> Token | None:
        """Return a token that changes with any write or delete, or None unless the time range covers all rows."""

    def series_token(self, min_ns: int, max_ns: int) -> Token | None:
        """Like ``rows_token``, but the token need not change unless a series or a field appears or disappears."""

    def measurements(self) -> list[str]:
        """Return the sorted names of the measurements that have points."""

    def summary(self, measurement: str) -> MeasurementSummary:
        """Return a measurement's fields, tag keys and size estimates. An unknown measurement has no fields."""

    def summaries(self, measurements: Sequence[str]) -> Iterable[tuple[str, MeasurementSummary]]:
        """Return the name and the summary of each measurement."""

    def may_have_summaries(self, measurements: Collection[str]) -> bool:
        """Return False if none of the measurements has downsampling summaries."""

    def histograms(self, measurements: Sequence[str] | None) -> set[str]:
        """Return those of the measurements, or of all measurements for None, that may hold histograms."""

    def inventories(self, request: InventoryRequest) -> Iterable[Inventory] | None:
        """Return inventories that together have all requested series, or None if ``series`` is faster.

        They may also have other measurements. They are incomplete if the request is stopped.
        """

    def series(self, measurement: str, predicate: TagPredicate) -> SeriesSet:
        """Return the series that match the predicate and have points."""

    def series_between(self, measurement: str, predicate: TagPredicate, min_ns: int, max_ns: int) -> SeriesSet | None:
        """Return the matching series that have a row in a time range, or None if only a scan can tell."""

    def may_have_more_series(self, measurement: str, predicate: TagPredicate, most: int) -> bool:
        """Return True if a shard may have more than ``most`` matching series."""

    def scan(self, request: ScanRequest) -> Iterator[ScanChunk]:
        """Yield the requested rows in batches, with one row per series and timestamp."""

    def scan_many(self, request: MultiScanRequest) -> tuple[list[ScanChunk], Mapping[str, StoredReader]]:
        """Return the rows of the small measurements, and a reader for each measurement that has rows left to read."""

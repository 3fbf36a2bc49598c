"""Node-to-node messages for comparing and repairing replicas, encoded as MessagePack arrays.

The requests are signed like all internal requests. New fields must be added at the end and have a default.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeVar

import msgspec

from dsdbd.cluster.rpc.message_codec import decode_request
from dsdbd.errors import RequestError
from dsdbd.model.digest import DIGEST_FORMAT
from dsdbd.storage.digest.row_filter import RowFilter
from dsdbd.storage.scan.run_selection import MAX_NS, MIN_NS

if TYPE_CHECKING:
    from collections.abc import Collection

SUMMARIES_PATH = "/internal/repair/summaries"
DIGESTS_PATH = "/internal/repair/digests"
EXPORT_PATH = "/internal/repair/export"
ABSENCE_PATH = "/internal/repair/absence"
COMPLETE_PATH = "/internal/repair/complete"
PROGRESS_PATH = "/internal/repair/progress"
RECENT_WRITES_PATH = "/internal/repair/lately"

_DigestRequest = TypeVar("_DigestRequest", "SummariesRequest", "DigestsRequest", "ExportRequest")


class SummariesRequest(msgspec.Struct, frozen=True, array_like=True):
    """An anti-entropy request for one digest of each listed shard, to find the replicas that differ.

    ``shards`` pairs each shard ID with an exclusive upper bound on write versions (0 for no bound). ``data_id`` is the
    requesting node, and ``metadata_index`` is the index of the metadata in which it looked up the shards.
    """

    metadata_index: int
    data_id: int
    shards: list[tuple[int, int]]
    format: int = DIGEST_FORMAT


class Summary(msgspec.Struct, frozen=True, array_like=True):
    """A replica's digests: ``total`` covers its values and ``tombstones`` its tombstones. Each is 0 if empty.

    ``gaps`` lists the scopes of the replica's unrepaired gaps (``storage.quarantine``). Added in 0.4.0.
    """

    shard_id: int
    total: int = 0
    tombstones: int = 0
    gaps: tuple[str, ...] = ()


class SummariesResponse(msgspec.Struct, frozen=True, array_like=True):
    """The response to a SummariesRequest. ``kept_bytes`` is the size of the hints queued for the requester."""

    summaries: list[Summary]
    kept_bytes: int = 0


class Range(msgspec.Struct, frozen=True, kw_only=True):
    """The part of a shard that an anti-entropy repair compares between two replicas.

    ``measurements`` is None for all measurements, and the time range is inclusive. ``below`` is an exclusive upper
    bound on write versions (0 for no bound). If ``since`` is nonzero, it is an inclusive lower bound on write versions
    and ``below`` must be 0; a nonzero ``coordinator`` then selects only the writes that the node with that ID
    coordinated.
    """

    measurements: Collection[str] | None = None
    min_ns: int = MIN_NS
    max_ns: int = MAX_NS
    below: int = 0
    since: int = 0
    coordinator: int = 0

    @property
    def rows(self) -> RowFilter:
        """The selection of rows within each measurement."""
        return RowFilter(self.min_ns, self.max_ns, self.below or None, self.since or None, self.coordinator)

    @property
    def is_all(self) -> bool:
        """True if the range covers the whole shard, apart from any upper bound on write versions."""
        return self.measurements is None and self.min_ns == MIN_NS and self.max_ns == MAX_NS and not self.since


class DigestsRequest(msgspec.Struct, frozen=True, array_like=True):
    """An anti-entropy request for detailed digests, by time and series, of the measurements that differ.

    ``totals`` holds the requester's digest for each measurement, and ``tombstones`` is the digest of its tombstones.
    ``after`` is the last measurement name in the previous response, for pagination. The remaining fields select the
    part of the shard to compare, as in ``Range``.
    """

    metadata_index: int
    shard_id: int
    totals: dict[str, int]
    tombstones: int
    measurements: list[str] | None = None
    min_ns: int = MIN_NS
    max_ns: int = MAX_NS
    below: int = 0
    after: str = ""
    format: int = DIGEST_FORMAT
    since: int = 0
    coordinator: int = 0

    @property
    def part(self) -> Range:
        """The measurements, time range and write versions of the shard that this request compares."""
        return Range(
            measurements=self.measurements,
            min_ns=self.min_ns,
            max_ns=self.max_ns,
            below=self.below,
            since=self.since,
            coordinator=self.coordinator,
        )


class WireGrid(msgspec.Struct, frozen=True, array_like=True):
    """The wire format of a ``Grid``, which holds a measurement's digests in buckets of time and series.

    ``places`` holds the bucket indexes as little-endian u16, and ``sums`` holds their digests as little-endian u64.
    """

    measurement: str
    places: bytes
    sums: bytes


class DigestsResponse(msgspec.Struct, frozen=True, array_like=True):
    """The digests, by time and series, of each measurement in which two replicas differ, sorted by name.

    ``more`` is True if further measurements follow the last name. If the only differences are measurements that exist
    solely on the requester, empty digests for one of them signal that the replicas differ. ``tombstones`` holds all
    tombstones, encoded as in a shard's tombstone file, or is empty if both replicas have the same tombstones.
    ``gaps`` is as in ``Summary``.
    """

    grids: list[WireGrid]
    tombstones: bytes = b""
    more: bool = False
    gaps: tuple[str, ...] = ()


class ExportRequest(msgspec.Struct, frozen=True, array_like=True):
    """An anti-entropy request for a measurement's rows in the buckets of time and series whose digests differ.

    The buckets (cells) are given as little-endian u16 indexes. The response is a stream of frames. ``FRAME_ROWS`` is
    followed by a four-byte little-endian length and an encoded batch of rows. ``FRAME_ALIVE`` is a keepalive sent while
    the next batch is prepared. The stream ends with ``FRAME_END``, or with ``FRAME_ERROR`` followed by a length and an
    error body.
    """

    metadata_index: int
    shard_id: int
    measurement: str
    cells: bytes
    min_ns: int = MIN_NS
    max_ns: int = MAX_NS
    below: int = 0
    format: int = DIGEST_FORMAT
    since: int = 0
    coordinator: int = 0
    must_be_intact: bool = False
    """Whether the export fails if the replica is known to have lost rows. Releases before 0.4.0 ignore it."""


FRAME_ALIVE, FRAME_ROWS, FRAME_END, FRAME_ERROR = 0, 1, 2, 3


class AbsenceRequest(msgspec.Struct, frozen=True, array_like=True):
    """A request for the IDs of those shards whose replicas certainly have no rows of a measurement. Added in 0.4.0."""

    metadata_index: int
    measurement: str
    shards: list[int]


class CompleteRequest(msgspec.Struct, frozen=True, array_like=True):
    """A request for a node to repair its replicas of the given shards and respond when it has finished.

    If ``everyone`` is true, the node pulls from all other owners instead of only a majority.
    """

    metadata_index: int
    shards: list[int]
    measurements: list[str] | None = None
    min_ns: int = MIN_NS
    max_ns: int = MAX_NS
    everyone: bool = False


class RecentWritesRequest(msgspec.Struct, frozen=True, array_like=True):
    """A request for the shards shared with node ``data_id`` that clients wrote in the last ``ago_s`` seconds."""

    data_id: int
    ago_s: float


class RecentWritesResponse(msgspec.Struct, frozen=True, array_like=True):
    """The recently written shard IDs, newest first. ``index`` is the responder's metadata index."""

    index: int
    shards: list[int]


def decode_digest_request(body: bytes, kind: type[_DigestRequest]) -> _DigestRequest:
    """Decode a repair request. Raises RequestError if it is invalid or uses a different digest format."""
    request = decode_request(body, kind)
    if request.format != DIGEST_FORMAT:
        raise RequestError(
            f"cannot compare digests of format {request.format} with format {DIGEST_FORMAT}; run the same version "
            "on all nodes"
        )
    return request

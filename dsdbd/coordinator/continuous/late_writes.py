"""Records the time ranges in which this node stored late points, until the leader has recomputed their windows.

The store reports every batch once it is visible, whether it came from a client, a hint or a repair. The leader polls
for reports and acknowledges each report after the correction, so a leader change loses nothing. The ranges are held in
memory. A file holds only a lower bound for each query, which rarely has to change before a write is acknowledged. After
a restart, all windows since that bound are reported.
"""

from __future__ import annotations

import asyncio
import contextlib
import secrets
import threading
from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING

import msgspec
import structlog

from dsdbd.cluster.rpc.message_codec import decode_request, encode
from dsdbd.coordinator.continuous.definition import QueryKey, definitions
from dsdbd.coordinator.continuous.lateness import LatenessDetector, LatePoints, horizon_start
from dsdbd.coordinator.continuous.missed_windows import MissedWindows, save_starts
from dsdbd.coordinator.continuous.time_ranges import Range, cover
from dsdbd.decoding import decode_json
from dsdbd.errors import DSDBError
from dsdbd.meta.state import lookups
from dsdbd.meta.state.layout import cached_per_layout
from dsdbd.model.samples import Samples
from dsdbd.model.timestamps import MAX_TIME_NS

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.meta.state import MetaState
    from dsdbd.model.columns import Int64s, Points
    from dsdbd.storage import ShardKey

log = structlog.get_logger("continuous-queries")
PATH = "/internal/queries/late-writes"
LATE_WRITES_FILE = "late-writes.json"
_MAX_RANGES_PER_QUERY = 64
_CHECKPOINT_INTERVAL_S = 60.0
_PUBLISH_TIMEOUT_S = 5.0


class Report(msgspec.Struct, frozen=True):
    """The time ranges of late points for one continuous query. A report does not change until it is acknowledged."""

    id: int
    query: QueryKey
    ranges: list[Range]


class ReportsRequest(msgspec.Struct, frozen=True):
    """The leader's request for a node's reports, with the IDs of the reports that it has processed."""

    acknowledged: frozenset[int]
    publishes_missed: bool = False
    """Whether the node first records its missed windows in the metadata."""


@cached_per_layout
def _live_owners(state: MetaState) -> dict[int, tuple[int, ...]]:
    return {place.shard.id: place.shard.owners for place in lookups.all_shards(state)}


class LateWrites:
    """The late writes of one data node. The methods are thread-safe and may block."""

    def __init__(self, node: LocalNode) -> None:
        self._node = node
        self._path = node.config.meta.dir / LATE_WRITES_FILE
        settings = node.config.continuous_queries
        self._horizon_ns = int(settings.correction_horizon_s * 1e9) if settings.enabled else 0
        self._is_enabled = settings.enabled
        self.missed = MissedWindows(node)
        self._detector = LatenessDetector(self._horizon_ns)
        self._lock = threading.Lock()
        self._unreported: dict[QueryKey, list[Range]] = {}
        self._reports: dict[QueryKey, Report] = {}
        self._saved_bounds: dict[QueryKey, int] = {}
        self._recent_bounds: dict[QueryKey, int] = {}
        """The earliest late timestamp of each query since the last checkpoint."""
        self._is_saved = True

    def load(self) -> None:
        """Restore the late writes from before a restart. Call this before the store accepts writes."""
        self.missed.load()
        try:
            bounds = dict(decode_json(self._path.read_bytes(), list[tuple[QueryKey, int]]))
        except FileNotFoundError:
            return
        except (OSError, msgspec.MsgspecError, UnicodeDecodeError) as error:
            log.warning("record of late writes cannot be read", path=str(self._path), reason=str(error))
            self._is_saved = False
            return
        with self._lock:
            self._saved_bounds = bounds
            self._unreported = {
                query: [(bound_ns, MAX_TIME_NS)] for query, bound_ns in bounds.items() if self._horizon_ns
            }

    def note(self, shard: ShardKey, points: Sequence[Points]) -> None:
        """Record the late points of a stored batch. Only the WAL thread calls this, before it confirms the write."""
        if not self._is_enabled:
            return
        node = self._node
        try:
            late = self._detector.find(node.metadata.state, node.clock.now_ns(), (shard.database, shard.policy), points)
            if any(one.is_missed for one in late) and self._is_copy(shard, points):
                late = [one for one in late if not one.is_missed]
            if late:
                self._record(late)
        except Exception:  # an exception on the WAL thread would stop the daemon
            log.exception("internal error in a continuous query", database=shard.database)

    def _is_copy(self, shard: ShardKey, points: Sequence[Points]) -> bool:
        """Return True for the rows of downsampling, repairs and moves, which were stored elsewhere before."""
        owners = _live_owners(self._node.metadata.state).get(shard.shard_id, ())
        has_versions = type(points) is not Samples and all(part.versions is not None for part in points)
        return self._node.data_id not in owners or (has_versions and len(owners) > 1)

    def note_removed(self, query: QueryKey, times_ns: Int64s) -> None:
        """Record that points of a query's source were removed. The leader polls only itself and the data nodes."""
        node = self._node
        if (definition := definitions(node.metadata.state).get(query)) is None:
            return
        is_leader = node.metadata.raft is not None and node.metadata.raft.status().role == "leader"
        schedule, is_polled = definition.schedule, node.data_id is not None or is_leader
        start_ns = horizon_start(schedule, node.clock.now_ns(), self._horizon_ns if is_polled else 0)
        missed, late = times_ns[times_ns < start_ns], times_ns[times_ns >= start_ns]
        if len(missed):
            self._record([LatePoints(query, schedule.interval_ns, missed, is_missed=True)])
        if len(late) and is_polled and self._horizon_ns:
            self._record([LatePoints(query, schedule.interval_ns, late)])

    async def publish_everywhere(self, down: Collection[int]) -> None:
        """Let the reachable nodes record their missed windows now. A failure can only leave a needless notice."""
        node, body = self._node, encode(ReportsRequest(frozenset(), publishes_missed=True))
        peers = [one.tcp_addr for one in node.metadata.state.data_nodes if one.id not in (node.data_id, *down)]
        if node.metadata.state.feature_level >= 8 and node.metadata.has_leader():
            calls = (node.peers.call(peer, "POST", PATH, body, timeout_s=_PUBLISH_TIMEOUT_S) for peer in peers)
            await asyncio.gather(*calls, return_exceptions=True)
            with contextlib.suppress(DSDBError):
                await self.missed.publish()
                await node.metadata.barrier(_PUBLISH_TIMEOUT_S)

    def _record(self, late: Sequence[LatePoints]) -> None:
        with self._lock:
            lowered = {}
            for query, interval_ns, times, is_missed in late:
                if is_missed:
                    self.missed.add(query, int(times.min()), int(times.max()) + 1)
                    continue
                ranges = cover(self._unreported.get(query, ()), times, interval_ns, _MAX_RANGES_PER_QUERY)
                self._unreported[query], first_ns = ranges, ranges[0][0]
                self._recent_bounds[query] = min(first_ns, self._recent_bounds.get(query, first_ns))
                if first_ns < self._saved_bounds.get(query, MAX_TIME_NS):
                    lowered[query] = first_ns
            if lowered:
                self._save(self._saved_bounds | lowered)

    async def serve(self, body: bytes) -> bytes:
        """Respond to the leader's ``ReportsRequest``."""
        request = decode_request(body, ReportsRequest)
        if request.publishes_missed:
            await self.missed.publish()
        return encode(await asyncio.to_thread(self.reports, request))

    def reports(self, request: ReportsRequest) -> list[Report]:
        """Discard the acknowledged reports, and return at most one report for each query."""
        with self._lock:
            self._reports = {query: one for query, one in self._reports.items() if one.id not in request.acknowledged}
            for query in self._unreported.keys() - self._reports.keys():
                self._reports[query] = Report(secrets.randbits(63), query, self._unreported.pop(query))
            return list(self._reports.values())

    async def run(self) -> None:
        """Write checkpoints and publish missed windows until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self.missed.run())
            group.create_task(self._write_checkpoints())

    async def _write_checkpoints(self) -> None:
        while True:
            await asyncio.sleep(_CHECKPOINT_INTERVAL_S)
            await asyncio.to_thread(self._forget_dropped_queries)
            await asyncio.to_thread(self.checkpoint)

    def _forget_dropped_queries(self) -> None:
        with self._lock:
            known = definitions(self._node.metadata.state)
            self._unreported = {query: ranges for query, ranges in self._unreported.items() if query in known}
            self._reports = {query: report for query, report in self._reports.items() if query in known}

    def checkpoint(self, *, is_final: bool = False) -> None:
        """Raise the saved bounds past the corrected windows.

        Until shutdown, the bounds also cover recent late writes, so that similar writes need not wait for the disk.
        """
        with self._lock:
            bounds, self._recent_bounds = {} if is_final else self._recent_bounds, {}
            for query, ranges in [
                *self._unreported.items(),
                *((one.query, one.ranges) for one in self._reports.values()),
            ]:
                bounds[query] = min(ranges[0][0], bounds.get(query, MAX_TIME_NS))
            if bounds != self._saved_bounds or not self._is_saved:
                self._save(bounds)

    def _save(self, bounds: dict[QueryKey, int]) -> None:
        # A crash leaves the previous file, which covers every confirmed write. After an error, writes continue, and the
        # next checkpoint retries.
        self._saved_bounds = bounds
        self._is_saved = save_starts(self._path, bounds, was_saved=self._is_saved)

"""Anti-entropy: every owner compares its replicas with the other owners, and pulls the rows it is missing.

This repairs losses that no coordinator knows about, such as a lost hint queue, a quarantined segment file, or a crash
between acknowledging a write and storing its hints. After a crash, a node compares all of its replicas again.
"""

from __future__ import annotations

import asyncio
import time
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

import structlog

from dsdbd.cluster.clocks.hybrid_logical_clock import SettledVersions
from dsdbd.cluster.load.rate_limiter import RateLimiter
from dsdbd.cluster.rpc.message_codec import decode_response, encode
from dsdbd.errors import DSDBError
from dsdbd.meta.state import lookups
from dsdbd.replication.repair.coordinator_crash import CrashedCoordinators
from dsdbd.replication.repair.digest_keeper import DigestKeeper
from dsdbd.replication.repair.digest_server import DigestServer
from dsdbd.replication.repair.gaps import Gaps
from dsdbd.replication.repair.lost_hints import LostHints
from dsdbd.replication.repair.messages import SUMMARIES_PATH, Range, SummariesRequest, SummariesResponse, Summary
from dsdbd.replication.repair.progress import RecentRepairs, RepairProgress
from dsdbd.replication.repair.puller import Pulled, Puller
from dsdbd.replication.repair.read_repair import ReadRepair
from dsdbd.replication.repair.schedule import MAX_VERSION, ComparisonResult, RepairSchedule, newest_first
from dsdbd.replication.repair.stale_replicas import StaleReplicas, may_forget_tombstones
from dsdbd.replication.repair.verdict import Verdict
from dsdbd.system.clock import until_next_period_s

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping, Sequence

    from dsdbd.cluster.clocks.version_clock import VersionClock
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.replication.handoff.service import HintedHandoff
    from dsdbd.replication.repair.digest_server import ReplicaTotals
    from dsdbd.replication.repair.progress import Row
    from dsdbd.replication.repair.tombstone_grace import TombstoneGrace
    from dsdbd.replication.takeovers import PendingTakeovers
    from dsdbd.storage import Store
    from dsdbd.storage.quarantine import Gap
    from dsdbd.storage.shard.change_feed import Changes

log = structlog.get_logger("repair")
_SETTLE_S = 2.0
"""The minimum age of the writes that anti-entropy compares in an active shard. Newer writes may be in flight."""
_MAX_SHARDS_PER_REQUEST = 128
"""The maximum number of shards whose digests are fetched in one request."""
_ROUND_S = 1.0
"""The time after which a round of comparisons starts no more requests, so that newer shards can go first again."""
_TIMEOUT_S = 10.0
"""The idle timeout for a peer, which sends keepalives while it computes a response."""
_MIN_SLEEP_S = 0.05
_MAX_SLEEP_S = 1.0
_BARRIER_TIMEOUT_S = 5.0


class _Comparison(NamedTuple):
    """A replica comparison in progress.

    It holds the part of the shard being compared, and the initial count of events that suggested a difference between
    the replicas, so that further events during the comparison can be detected. ``gaps`` holds the local gaps that were
    open at the start.
    """

    part: Range
    suspicions: int
    gaps: tuple[Gap, ...]

    def result(self, held: frozenset[int], took_s: float, *, equal: bool) -> ComparisonResult:
        return ComparisonResult(True, equal, took_s, held, self.suspicions, bounded=bool(self.part.below))


class AntiEntropy:
    """Keeps the local replicas consistent with the other owners' replicas. Must be used on the event loop."""

    def __init__(
        self,
        node: LocalNode,
        storage: LocalStore,
        clock: VersionClock,
        detector: FailureDetector,
        handoff: HintedHandoff,
        takeovers: PendingTakeovers,
        grace: TombstoneGrace,
    ) -> None:
        self._node = node
        self._storage = storage
        self._config = node.config.anti_entropy
        self._clock = clock
        self._detector = detector
        self._enabled = self._config.enabled and node.config.data.enabled
        self._schedule = RepairSchedule(self._config.check_interval_s)
        self._gaps = Gaps(node, storage)
        self.crashed_coordinators = crashes = CrashedCoordinators(node, detector, clock, self._pull_rated, self.suspect)
        self.verdict = Verdict(node, storage, detector, handoff, takeovers, self._schedule, crashes, self._gaps)
        self.digest_server = DigestServer(node, storage, handoff, takeovers, self.verdict)
        self.puller = Puller(node, storage, self.digest_server, clock, grace)
        self._rated_puller = self.puller.at_rate(RateLimiter(self._config.max_throughput_bytes))
        self._settled = SettledVersions(_SETTLE_S)
        self.digest_server.on_difference = self._schedule.note_change
        self._keeper = DigestKeeper(node, storage, self.digest_server)
        self._feed: Changes | None = None
        self._recent = RecentRepairs()
        self._changed = asyncio.Event()
        self._rounds: dict[int, asyncio.Task[None]] = {}
        self._seen_changes: dict[int, tuple[int, float]] = {}
        self.stale_replicas = StaleReplicas(node, storage)
        self._owned: dict[int, tuple[int, ...]] = {}
        self._owned_index = 0
        self._may_forget_tombstones = False
        self._with_incoming: frozenset[int] = frozenset()
        self._seen_places: dict[int, ShardPlace] | None = None
        self.counters = dict.fromkeys(
            ("compared", "different", "rows", "bytes", "deletions", "failed", "completed", "unequal", "unverified"), 0
        )
        self.read_repair = ReadRepair(
            node, self.counters, partial(self._pull, self.puller.for_reads()), self._pull_rated
        )
        self._lost_hints = LostHints(node, detector, handoff, self.read_repair)
        if node.config.data.enabled:
            node.statistics.register("antiEntropy", self.counters)
            node.statistics.register("goneCoordinators", self.crashed_coordinators.counters)
        node.metadata.on_change(lambda _: self._changed.set())
        # The writes that a node accepted while it was unreachable are unknown until the replicas are compared.
        detector.on_up.append(self._on_node_up)
        detector.missed_writes.on_undelivered.append(self.suspect)

    # --- state of the replicas

    def settled_tombstone_version(self, shard_id: int) -> int:
        """Return the write version up to which a shard's tombstones are known to exist on all owners.

        Newer tombstones must not be purged yet. The result is 0 during a transfer of the shard, and while a previous
        owner may still have files, because those replicas may lack the tombstones. Thread-safe.
        """
        if not self._enabled:
            return MAX_VERSION
        if not self._may_forget_tombstones or shard_id in self._with_incoming:
            return 0
        shard = None if self._storage.opened is None else self._storage.opened.shard(shard_id)
        return 0 if shard is None else self._schedule.settled_tombstone_version(shard_id, shard.tombstones())

    def suspect_after_failed_write(self, *shards: int) -> None:
        """Schedule a repair of replicas that rejected a write or delete that other owners may have stored."""
        for shard_id in shards:
            self._schedule.suspect_after_failed_write(shard_id, self._now_s())
        self.verdict.trust_last_replicas()

    def on_damage(self, shard_id: int) -> None:
        """Schedule an immediate comparison of a shard in which a corrupt file was found."""
        self.verdict.suspect_corrupt([shard_id])
        self.suspect(shards={shard_id}, lightly=True)  # The file may have been quarantined before a restart.

    def progress(self) -> list[Row]:
        """Return the SHOW REPAIRS rows for this node's running and recently finished repairs."""
        return self._recent.rows()

    # --- pulling from one peer

    async def _pull_rated(self, place: ShardPlace, from_node: int, part: Range) -> Pulled:
        return await self._pull(self._rated_puller, place, from_node, part)

    async def _pull(self, puller: Puller, place: ShardPlace, from_node: int, part: Range) -> Pulled:
        progress = RepairProgress.begin(place, from_node, self._node.data_id or 0, self._node.clock.now_ns())
        self._recent.begin(progress)
        error = ""
        try:
            return await puller.pull(place, from_node, part, progress)
        except DSDBError as failure:
            error = failure.message
            raise
        except BaseException as failure:
            error = f"stopped: {type(failure).__name__}"
            raise
        finally:
            self._recent.end(progress, error if progress.received_data else "")
            self.counters["rows"] += progress.rows
            self.counters["bytes"] += progress.bytes
            self.counters["deletions"] += progress.tombstones

    # --- comparing replicas

    async def run(self) -> None:
        """Compare replicas and repair them; runs until cancelled."""
        await self._wait_for_current_metadata()
        if not self._enabled:
            await self._gaps.assign_wal_files()
            return
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._keeper.run())
                group.create_task(self._lost_hints.run())
                group.create_task(self.crashed_coordinators.run())
                await self._gaps.assign_wal_files()
                while True:
                    self._changed.clear()
                    self._start_rounds(group)
                    next_s = self._schedule.next_due_s(self._unavailable_peers())
                    if next_s is None and self._node.solitude.is_dormant:
                        await self._node.solitude.doze()
                        continue
                    pause_s = _MAX_SLEEP_S if next_s is None else next_s - self._now_s()
                    try:
                        async with asyncio.timeout(min(max(pause_s, _MIN_SLEEP_S), until_next_period_s(_MAX_SLEEP_S))):
                            await self._changed.wait()
                    except TimeoutError:
                        pass
        finally:
            self.digest_server.close()

    async def _wait_for_current_metadata(self) -> None:
        """Wait for up-to-date metadata, so that replicas created afterwards need no initial comparison."""
        while True:
            try:
                await self._node.metadata.barrier(_BARRIER_TIMEOUT_S)
            except DSDBError:
                await asyncio.sleep(_MAX_SLEEP_S)
            else:
                return

    def _start_rounds(self, group: asyncio.TaskGroup) -> None:
        own, now_s = self._node.data_id, self._now_s()
        if own is None or self._storage.opened is None:
            return
        self._settled_version()
        places = self._node.shards.all()
        if places is not self._seen_places:
            self._seen_places = places
            owned = self._other_owners()
            self._note_write_targets(places.values(), own)
            figures = self._node.config.monitor.store_database
            seldom = {shard_id for shard_id in owned if places[shard_id].database.name == figures}
            self._schedule.set_pairs(owned, now_s, seldom)
            self.digest_server.forget_except(owned)
            self._seen_changes = {one: seen for one, seen in self._seen_changes.items() if one in owned}
            self.verdict.forget_except(owned)
            self._recent.overcome(lambda shard_id, source: source not in owned.get(shard_id, ()))
        self._note_changes(self._storage.opened)
        self.verdict.trust_last_replicas()
        if (behind := self.verdict.behind()) is not None:
            self._detector.missed_writes.outages.note_complete(self._node.uuid, time.monotonic(), behind)
        self._may_forget_tombstones = self._no_stale_replicas(own)
        self.counters["unequal"] = self._schedule.unequal_count()
        self.counters["unverified"] = len(self._schedule.unverified() or ())
        for node_id, shards in self._schedule.due(now_s, self._unavailable_peers()).items():
            ends = {shard_id: places[shard_id].group.end_ns for shard_id in shards}
            self._rounds[node_id] = group.create_task(self._compare_all(node_id, ends))

    def _note_changes(self, store: Store) -> None:
        if self._feed is None:
            self._feed = store.changes.subscribe()
        for shard_id in self._feed.take():
            self._schedule.note_change(shard_id)
            self._keeper.note_change(shard_id)

    def _other_owners(self) -> dict[int, list[int]]:
        """Return the other owners of each shard that this node owns."""
        own = self._node.data_id
        return {
            shard_id: [owner for owner in place.shard.owners if owner != own]
            for shard_id, place in self._node.shards.all().items()
            if own in place.shard.owners
        }

    def _unavailable_peers(self) -> set[int]:
        """Return the peers that are down, or with which a round of comparisons is running."""
        return {*self._detector.down(), *(node_id for node_id, task in self._rounds.items() if not task.done())}

    def _note_write_targets(self, places: Iterable[ShardPlace], own: int) -> None:
        """Record the metadata index at which the owners of the local shards last changed."""
        mine = [place.shard for place in places if own in place.shard.owners]
        owned = {shard.id: lookups.write_targets(shard) for shard in mine}
        if owned == self._owned:
            return
        # Stop purging tombstones before the schedule forgets a previous owner, whose files now count as a stale
        # replica.
        self._may_forget_tombstones = False
        self._owned, self._owned_index = owned, self._node.metadata.state.index
        self._with_incoming = frozenset(shard.id for shard in mine if shard.incoming)

    def _no_stale_replicas(self, own: int) -> bool:
        others = {node.id for node in self._node.metadata.state.data_nodes} - {own}
        return may_forget_tombstones(others, self._detector.clear_indexes(), self._owned_index)

    async def _compare_all(self, node_id: int, shards: Mapping[int, int]) -> None:
        """Compare shards, given with their end times, with one peer. Those not reached remain due. Never raises."""
        until_s = self._now_s() + _ROUND_S
        suspect = {shard_id for shard_id in shards if self._schedule.needs_full_comparison((shard_id, node_id))}
        try:
            for some in newest_first(shards, suspect, _MAX_SHARDS_PER_REQUEST):
                if self._now_s() > until_s:
                    return
                try:
                    await self._compare(node_id, some)
                except DSDBError as error:
                    log.info("replica comparison failed", node=node_id, reason=error.message)
                    self.counters["failed"] += 1
                    for shard_id in some:
                        self._schedule.record_failure((shard_id, node_id), self._now_s())
        except Exception:
            log.exception("internal error in anti-entropy", node=node_id)
            for shard_id in shards:
                self._schedule.record_failure((shard_id, node_id), self._now_s())
        finally:
            self._changed.set()

    async def _compare(self, node_id: int, shards: Sequence[int]) -> None:
        peer = lookups.data_node(self._node.metadata.state, node_id)
        places = [place for shard_id in shards if (place := self._node.shards.get(shard_id)) is not None]
        if peer is None or not places or self._node.data_id is None:
            return
        self.verdict.suspect_corrupt(place.shard.id for place in places)
        comparisons = {place.shard.id: self._start_comparison((place.shard.id, node_id)) for place in places}
        request = SummariesRequest(
            self._node.metadata.state.index,
            self._node.data_id,
            [(shard_id, comparison.part.below) for shard_id, comparison in comparisons.items()],
        )
        call = self._node.peers.call(peer.tcp_addr, "POST", SUMMARIES_PATH, encode(request), timeout_s=_TIMEOUT_S)
        # Both nodes compute their digests concurrently.
        answering = asyncio.ensure_future(call)
        try:
            own_totals = await self._local_totals(node_id, places, comparisons)
            answer = decode_response(await answering, SummariesResponse, peer.tcp_addr)
        finally:
            answering.cancel()
            await asyncio.gather(answering, return_exceptions=True)
        theirs = {one.shard_id: one for one in answer.summaries}
        equal = {one for one, own in own_totals.items() if one in theirs and own.total == theirs[one].total}
        # Equal replicas go first, so that their results do not wait for a repair.
        for place in sorted(places, key=lambda place: place.shard.id not in equal):
            own, other = own_totals.get(place.shard.id), theirs.get(place.shard.id)
            if own is None or other is None:
                self._schedule.record_failure((place.shard.id, node_id), self._now_s())
                continue
            await self._repair_difference(place, node_id, own, other, answer.kept_bytes, comparisons[place.shard.id])

    async def _local_totals(
        self, node_id: int, places: Sequence[ShardPlace], comparisons: Mapping[int, _Comparison]
    ) -> dict[int, ReplicaTotals]:
        """Return the whole-shard digests of the local replicas, skipping any replica that cannot be read."""
        found = {}
        for place in places:
            try:
                found[place.shard.id] = await self.digest_server.totals(place, comparisons[place.shard.id].part.below)
            except DSDBError as error:
                log.info("replica comparison failed", shard=place.shard.id, node=node_id, reason=error.message)
                self.counters["failed"] += 1
        return found

    async def _repair_difference(
        self,
        place: ShardPlace,
        node_id: int,
        own: ReplicaTotals,
        other: Summary,
        queued_bytes: int,
        comparison: _Comparison,
    ) -> None:
        """Pull the rows that only the remote replica has, unless pending hints are about to deliver them."""
        pair = place.shard.id, node_id
        self.counters["compared"] += 1
        if (own.total, own.tombstones) == (other.total, other.tombstones):
            await self._gaps.settle(place, comparison.gaps, node_id, other.gaps)
            self._record_result(pair, comparison.result(own.tombstone_ids, own.took_s, equal=True))
            return
        # A slow owner is expected to lag, and this replica may be the only one that can serve reads meanwhile.
        if not self._detector.slowness.is_slow(node_id):
            self._schedule.record_difference(pair)
        if self._schedule.leave_to_handoff(pair, queued_bytes, self._now_s()):
            return
        self.counters["different"] += 1
        try:
            pulled = await self._pull_difference(place, node_id, comparison.part)
            if comparison.gaps:
                # The pull itself may have made the peer find a corrupt file.
                scopes = other.gaps + await self.puller.fetch_gaps(place, node_id)
                await self._gaps.settle(place, comparison.gaps, node_id, scopes)
        except DSDBError as error:
            log.info("replica repair failed", shard=place.shard.id, node=node_id, reason=error.message)
            self.counters["failed"] += 1
            self._schedule.record_failure(pair, self._now_s())
            return
        result = comparison.result(pulled.shared_tombstones, own.took_s + pulled.took_s, equal=pulled.equal)
        self._record_result(pair, result)

    def _record_result(self, pair: tuple[int, int], result: ComparisonResult) -> None:
        """Record that the local replica has the rows of another owner, which makes earlier failures irrelevant."""
        self._schedule.record_result(pair, result, self._now_s())
        self._recent.overcome(lambda *failed: failed == pair)

    async def _pull_difference(self, place: ShardPlace, node_id: int, part: Range) -> Pulled:
        """Pull a shard, and separately its writes in flight, so that no file is read for them (see ``shard_sync``)."""
        pull, store = partial(self._pull_rated, place, node_id), self._storage.opened
        shard = None if store is None else store.shard(place.shard.id)
        if part.below or shard is None or self._now_s() - shard.written_s > _SETTLE_S or not shard.state.files():
            return await pull(part)
        bound = max(self._node.clock.now_ns(), self._clock.last) - int(_SETTLE_S * 1e9)
        older, newer = await pull(Range(below=bound)), await pull(Range(since=bound))
        return Pulled(older.equal and newer.equal, older.shared_tombstones, older.took_s + newer.took_s)

    def _start_comparison(self, pair: tuple[int, int]) -> _Comparison:
        gaps = self._gaps.open_in(pair[0])
        below = 0 if gaps or self._schedule.needs_full_comparison(pair) else self._version_bound(pair[0])
        return _Comparison(Range(below=below), self._schedule.suspicions(pair), gaps)

    def _version_bound(self, shard_id: int) -> int:
        """Return the write version below which a shard's replicas are compared, to skip writes in flight.

        Returns 0 (no bound) if the shard is idle.
        """
        store, now_s = self._storage.opened, self._now_s()
        shard = None if store is None else store.shard(shard_id)
        if shard is None or now_s - shard.written_s > self._config.check_interval_s + _SETTLE_S:
            return 0
        changes, since_s = self._seen_changes.get(shard_id, (-1, now_s))
        if shard.changes != changes:
            since_s = now_s
            self._seen_changes[shard_id] = shard.changes, now_s
        if now_s - since_s >= _SETTLE_S:
            return 0
        # Round the bound so that all nodes use the same one within an interval, and each replica computes its totals
        # once.
        settled = self._settled_version()
        return settled - settled % max(1, int(self._config.check_interval_s * 1e9))

    def _settled_version(self) -> int:
        """Return a write version such that all older writes have either reached their owners or failed."""
        return self._settled.look(self._now_s(), self._node.clock.now_ns(), self._clock.last)

    def _on_node_up(self, node_id: int) -> None:
        """Schedule a comparison with a node that is reachable again, because it may have additional writes."""
        self.suspect(node=node_id, lightly=self._detector.missed_writes.are_known_to(node_id))

    def suspect(self, *, node: int | None = None, shards: Collection[int] | None = None, lightly: bool = False) -> None:
        """Schedule an immediate comparison of the replicas of ``shards`` with those on ``node``.

        None means all shards or all nodes.
        """
        self._schedule.suspect(self._now_s(), shards=shards, node=node, lightly=lightly)
        self._changed.set()

    def _now_s(self) -> float:
        return self._node.clock.monotonic_s()

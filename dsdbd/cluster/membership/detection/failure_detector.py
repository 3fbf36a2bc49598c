"""Failure detection: every node probes every other node twice a second over a dedicated connection.

``peer_state`` interprets the responses. A node that is down receives no writes, reads or shard transfers until it
responds again, so that requests do not wait for timeouts. Services can register callbacks for a node's recovery.

The responses also carry other information. The detector only passes it on, to ``clocks``, ``slowness`` and
``missed_writes``.
"""

from __future__ import annotations

import asyncio
import math
import time
from typing import TYPE_CHECKING

import msgspec
import structlog

from dsdbd.cluster.disks.identity import RememberedPeer
from dsdbd.cluster.membership.detection.heartbeat import ProbeResponse
from dsdbd.cluster.membership.detection.link_reports import LinkReport, LinkReports
from dsdbd.cluster.membership.detection.missed_writes import MissedWrites
from dsdbd.cluster.membership.detection.peer_clocks import PeerClocks
from dsdbd.cluster.membership.detection.peer_state import (
    LAG_S,
    NOT_REPORTED_S,
    PROBE_PERIOD_S,
    WEDGED_S,
    PeerState,
    Ticks,
)
from dsdbd.cluster.membership.detection.slow_peers import SlowPeers
from dsdbd.cluster.membership.detection.slowness import LatencyWindow
from dsdbd.cluster.membership.detection.watched_peers import WatchedPeer, WatchedPeers, run_callbacks
from dsdbd.cluster.membership.protections import own_protections, protection_gaps
from dsdbd.cluster.rpc.channel import Lane, PeerUnreachable
from dsdbd.decoding import decode_json
from dsdbd.errors import DSDBError, ForeignCluster, StartError, Unavailable
from dsdbd.meta.state import FEATURE_LEVEL, hosts
from dsdbd.meta.state.lineage import has_diverged
from dsdbd.system.clock import elapsed_s, until_next_period_s

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable

    from dsdbd.cluster.disks.marks import DiskMarks
    from dsdbd.cluster.local_node import LocalNode

log = structlog.get_logger("detector")
_TICK_S = 0.2
_MIN_PROBE_INTERVAL_S = 0.05
_DOWN_PROBE_S = 1.0
"""The timeout for probing a peer that is down and has sent no traffic; the next probe follows immediately."""
_ELECTION_S = 10.0
"""How long after losing the Raft leader a node still expects a new leader to be elected.

An election takes up to three seconds, and restarting the only meta node takes longer.
"""
LONG_OUTAGE_S = 600.0
"""How long a node must be down before a message suggests a step that is hard to undo. A reboot takes less time."""
_START_S = 5.0
"""The period after startup during which this node assumes that newly discovered peers consider it down."""


class FailureDetector:
    """Probes all peers and tracks their state. Use it on the event loop."""

    def __init__(self, node: LocalNode, marks: DiskMarks) -> None:
        self._node = node
        self._marks = marks
        self._peers = WatchedPeers(node.uuid)
        self._seen_state: object = None
        self._ticks = Ticks(_TICK_S)
        self._led_s = float("-inf")
        self._began_s = time.monotonic()
        self._is_excluded = False
        self._absences = 0
        self._links = LinkReports(node.uuid)
        self.has_broken_link = False
        """Whether this node and a running peer cannot reach each other, in at least one direction."""
        self.diverged_peers: list[str] = []
        """The addresses of the running peers that have applied other metadata commands than this node."""
        self.clocks = PeerClocks(node, self._peers)
        self.slowness = SlowPeers(node, self._peers)
        self.missed_writes = MissedWrites(node, marks, self._peers, self._links, self._ticks)
        self.protections = own_protections(node)
        self.counters = dict.fromkeys(("looks", "downs", "returns"), 0)
        self.on_transition: list[Callable[[WatchedPeer], None]] = []
        """Called when any peer goes down or comes back up. All callbacks run on the event loop."""
        self.on_up: list[Callable[[int], None]] = []
        """Called with the ID of each data node that comes back up."""
        self.on_serving: list[Callable[[int], None]] = []
        """Called with the ID of a data node when it is up with open storage, or when its slow link recovers."""
        self.on_process_lost: list[Callable[[int, float], None]] = []
        """Called when a peer goes down or has restarted, with its ID in write versions and its seconds of silence."""
        self.on_response: list[Callable[[WatchedPeer], None]] = []
        """Called after each probe response."""
        node.statistics.register("detector", self.counters)
        node.health.register_warnings("slow", lambda: list(self.slowness.problems().values()))
        node.health.register_warnings("network", self.link_problems)
        node.health.register_warnings("clock", lambda: [f"{one}: correct the clock" for one in self.clocks.problems()])

    # --- queries

    def peers(self) -> Collection[WatchedPeer]:
        """Return the state of every other member."""
        return self._peers.by_uuid.values()

    def peer(self, data_id: int) -> WatchedPeer | None:
        """Return the state of another data node, or None if it is not probed yet."""
        return self._peers.by_data_id.get(data_id)

    def is_down(self, data_id: int) -> bool:
        """Return True if a data node is down; the local node and nodes not yet probed count as up."""
        watched = self._peers.by_data_id.get(data_id)
        return watched is not None and watched.state.is_down

    def down(self) -> set[int]:
        """Return the IDs of the data nodes that are down."""
        return self._peers.down()

    def full(self) -> set[int]:
        """Return the IDs of the other data nodes that last reported a full disk."""
        return {number for number, watched in self._peers.by_data_id.items() if watched.report.full}

    def accepts_batch_lists(self, data_id: int) -> bool:
        """Return whether a data node has reported that it accepts several batches of points in one write request."""
        watched = self._peers.by_data_id.get(data_id)
        return watched is not None and watched.report.accepts_batch_lists

    def absence(self) -> int | None:
        """Return the number of times that peers have considered this node down. Thread-safe.

        Returns None while a peer may still consider it down. During that time, the node is not notified of new shards
        and retention policies.
        """
        return None if self._is_excluded or self._ticks.was_paused(elapsed_s()) else self._absences

    def link_reports(self, prober: str, owed: Collection[int]) -> list[LinkReport]:
        """Return the reports for a probe response. ``owed`` lists the data nodes with queued or lost hints."""
        reports = self._links.to_relay(prober, time.monotonic())
        owed = self.slowness.aside.union(owed)
        if owed or self._peers.silent:
            uuids = tuple(self._peers.by_data_id[one].uuid for one in owed if one in self._peers.by_data_id)
            reports.append(LinkReport(self._node.uuid, tuple(self._peers.silent), uuids))
        return reports

    def is_bypassed_older_node(self, uuid: str) -> bool:
        """Return True if a peer may be missing writes, and runs a release that cannot read ``link_reports``."""
        return self._links.is_older_release(uuid) and (
            uuid in self._peers.silent or bool(self._links.bypassing(uuid, {}))
        )

    def metadata_sources(self) -> list[str]:
        """Return the address of one peer whose links are intact or, if there is none, of every reachable peer."""
        reachable = [one for one in self.peers() if one.uuid not in self._peers.silent]
        reachable = [one for one in reachable if not one.report.is_set_aside] or reachable
        ends = self._links.link_ends()
        intact = [one.address for one in reachable if one.uuid not in ends and one.report.expects_leader]
        return intact[:1] or [one.address for one in reachable]

    def knows_broken_link(self) -> bool:
        """Return True if a link between any two running nodes is known to be broken."""
        return self.has_broken_link or self._links.has_other_broken_link(self._peers.silent)

    def silent_peers(self) -> Collection[str]:
        """Return the UUIDs of the peers that this node cannot reach."""
        return self._peers.silent

    def one_way_peers(self) -> list[str]:
        """Return the addresses of the data nodes that can reach this node, but that this node cannot reach."""
        return sorted(one.address for one in self._peers.by_data_id.values() if one.state.is_one_way(time.monotonic()))

    def unreachable_from_peers(self) -> list[set[int]]:
        """Return, for each responding peer with free disk space, the IDs of the data nodes that it cannot reach."""
        peers = (one for one in self.peers() if one.uuid not in self._peers.silent and not one.report.full)
        return [
            {one.id for one in self._node.metadata.state.data_nodes if one.uuid in uuids}
            for peer in peers
            if (uuids := self._links.unreachable_from(peer.uuid)) is not None
        ]

    def counts_as_down(self, uuid: str) -> bool:
        """Return True if this node considers the peer ``uuid`` down and therefore sends it no writes."""
        watched = self._peers.by_uuid.get(uuid)
        return watched is not None and watched.state.is_down

    def down_for_s(self, data_id: int) -> float | None:
        """Return the seconds since a data node went down, or None if it is up or unknown."""
        watched = self._peers.by_data_id.get(data_id)
        if watched is None or not watched.state.is_down:
            return None
        return time.monotonic() - watched.state.since_s

    def long_outages(self) -> set[str]:
        """Return the addresses of the peers that have been down for ``LONG_OUTAGE_S``, not counting a pause.

        Only for these nodes may a message suggest a replacement, a removal or FORCE.
        """
        now_s, now_ns = time.monotonic(), self._node.clock.now_ns()
        unpaused_s = {one.uuid: (now_ns - one.paused_until_ns) / 1e9 for one in self._node.metadata.state.nodes}
        return {
            one.address
            for one in self.peers()
            if one.state.is_down and min(now_s - one.state.since_s, unpaused_s.get(one.uuid, 0)) >= LONG_OUTAGE_S
        }

    def long_down(self) -> set[int]:
        """Return the IDs of the data nodes among the ``long_outages``."""
        addresses = self.long_outages()
        return {number for number, one in self._peers.by_data_id.items() if one.address in addresses}

    def clear_indexes(self) -> dict[int, int]:
        """Return, for each reachable data node, a metadata index at which it had no files of shards it does not own.

        The values are the ``StaleReplicas.clear_index`` results from the latest probe responses.
        """
        return {
            number: watched.report.clear_index
            for number, watched in self._peers.by_data_id.items()
            if not watched.state.is_down
        }

    def max_hint_age_s(self, uuids: Iterable[str]) -> float:
        """Return the longest time for which any of the given nodes retains hints, or 0 if there are no nodes.

        Returns NOT_REPORTED_S if any of the nodes has not reported its setting yet. Thread-safe.
        """
        watched = [self._peers.by_uuid.get(uuid) for uuid in uuids]
        told = [NOT_REPORTED_S if one is None else one.report.kept_for_s for one in watched]
        return NOT_REPORTED_S if NOT_REPORTED_S in told else max(told, default=0.0)

    def common_feature_level(self) -> int:
        """Return the highest metadata feature level that all nodes support, or 0 while any node is down."""
        watched = [self._peers.by_uuid.get(uuid) for uuid in self._node.members - {self._node.uuid}]
        levels = [0 if one is None or one.state.is_down else one.report.feature_level for one in watched]
        return min([FEATURE_LEVEL, *levels])

    def newest_recovery_ns(self) -> int:
        """Return the time of the latest recovery from a lost Raft quorum that any peer has reported."""
        return max((one.report.recovered_ns for one in self.peers()), default=0)

    def leaderless_s(self) -> float:
        """Return the seconds since this node last saw a leader with a quorum, or infinity if it never has.

        Returns 0 while there is a leader. Each call also checks for a leader, since one may come and go between ticks.
        """
        now_s = time.monotonic()
        if self._node.metadata.has_leader():
            self._led_s = now_s
        return now_s - self._led_s

    def reached_hosts(self) -> tuple[int, int]:
        """Return how many other hosts have a reachable process, and how many there are."""
        return len(self._peers.representatives()), len({one.host for one in self._peers.remote})

    def is_cut_off(self) -> bool:
        """Return True if the cluster has three or more hosts and this node cannot reach a majority."""
        reached, others = self.reached_hosts()
        return others > 1 and 2 * (1 + reached) <= 1 + others

    def expects_leader(self) -> bool:
        """Return whether there is a leader, or the leader was lost so recently that a new one is expected in seconds.

        A node without a vote cannot observe an election, so it also requires a reachable voter that expects a leader.
        The exception is a cluster with one meta node, which is unreachable during every restart.
        """
        metadata = self._node.metadata
        if self.leaderless_s() == 0:
            return True
        if self.leaderless_s() >= _ELECTION_S or self.is_cut_off():
            return False
        if metadata.raft is not None or len(metadata.state.meta_nodes) == 1:
            return True
        peers = [self._peers.by_uuid.get(one.uuid) for one in metadata.state.meta_nodes]
        return any(one is not None and not one.state.is_down and one.report.expects_leader for one in peers)

    def protection_gaps(self) -> list[str]:
        """Return a message for each kind of encryption that only some of the reachable nodes use."""
        peers = {one.address: one.report.protections for one in self._peers.running()}
        return list(protection_gaps({self._node.addresses.tcp: self.protections, **peers}))

    def down_reasons(self) -> dict[str, str]:
        """Return the reason why each unreachable node is considered down, keyed by address."""
        now_s, down = time.monotonic(), {one.address: one.state for one in self.peers() if one.state.is_down}
        return {
            address: f"{one.reason or 'it is unreachable'} (down for {now_s - one.since_s:.0f}s)"
            for address, one in down.items()
        }

    def cluster_files(self) -> dict[str, str]:
        """Return the cluster file digest of each live peer, keyed by address."""
        return {one.address: one.report.cluster_file for one in self._peers.running()}

    def response_ages_s(self) -> dict[str, float]:
        """Return the seconds since each peer last responded, keyed by address."""
        now_s = time.monotonic()
        return {one.address: max(0.0, now_s - one.state.seen_s) for one in self.peers()}

    async def first_probes(self, timeout_s: float) -> None:
        """Wait up to ``timeout_s`` until every peer has reported its time or failed a probe.

        The clock of a host that has just booted may be off by years until it is synchronized.
        """
        self.follow_members()
        for _ in range(int(timeout_s / _MIN_PROBE_INTERVAL_S)):
            if all(one.clock_begin_ns or one.state.reason for one in self.peers()):
                break
            await asyncio.sleep(_MIN_PROBE_INTERVAL_S)
        self.clocks.correct()

    def figures(self) -> dict[str, dict[str, float]]:
        """Return the ``dsdb_peer`` metrics of every peer, keyed by address."""
        now_s, found = time.monotonic(), {}
        for one in self.peers():
            breakers_open, openings = self._node.peers.breaker_counts(one.address)
            breakers = {"breakersOpen": float(breakers_open), "breakerOpenings": float(openings)}
            found[one.address] = one.figures(now_s) | breakers
        return found

    def link_problems(self) -> list[str]:
        """Return warnings about slow or lossy links to live peers."""
        found = {one.address: one.link_problem() for one in self._peers.running()}
        return [f"{address}: {problem}" for address, problem in sorted(found.items()) if problem]

    def request_received(self, uuid: str) -> None:
        """Record an incoming request from a peer, and probe the peer immediately if it is considered down."""
        watched = self._peers.by_uuid.get(uuid)
        if watched is None:
            return
        watched.state.requested(time.monotonic())
        self.missed_writes.outages.note_alive(uuid, watched.state.heard_s)
        if watched.state.is_down:
            watched.probe_now.set()

    def probe_received(self, uuid: str, *, is_unanswered: bool, sets_aside: bool) -> None:
        """Record whether a probing peer gets no responses, or will write without this node. Raises Unavailable."""
        if (watched := self._peers.by_uuid.get(uuid)) is not None:
            watched.state.is_unanswered = is_unanswered
        if sets_aside:
            if watched is None:
                raise Unavailable("this node does not know the probing node yet")
            watched.sets_us_aside, watched.set_us_aside_s = True, time.monotonic()
            self._sum_up_reports()

    # --- probing

    async def run(self) -> None:
        """Probe the peers; runs until cancelled."""
        self._ticks.tick(time.monotonic(), elapsed_s())
        try:
            while True:
                self.follow_members()
                now_s = time.monotonic()
                gone_s = elapsed_s()
                lag_s = self._ticks.late_s(now_s)
                if self._ticks.was_paused(gone_s):
                    log.warning("process was paused", lag_s=round(gone_s - self._ticks.elapsed_s, 1))
                    self.missed_writes.outages.note_pause(gone_s - self._ticks.elapsed_s, now_s)
                    for watched in list(self.peers()):
                        # Treat each peer as if it had been down, because its activity during the pause is unknown.
                        watched.excludes_us = True
                        watched.probe_now.set()
                        self._notify(self.on_up, watched)
                self._ticks.tick(now_s, gone_s)
                raft_ages_s = self._raft_ages_s()
                for watched in list(self.peers()):
                    if lag_s > LAG_S:
                        watched.state.paused(lag_s, now_s)
                    if watched.address in raft_ages_s:
                        watched.state.heard(now_s - raft_ages_s[watched.address])
                    self._tick(watched, now_s)
                self._peers.silent = {one.uuid: one.state.seen_s for one in self.peers() if one.is_silent(now_s)}
                self._links.expire(now_s)
                self.slowness.judge(now_s)
                self._sum_up_reports()
                self.clocks.correct()
                self.leaderless_s()
                if self._node.solitude.is_dormant and not self.peers():
                    self._ticks.tick(math.inf, math.inf)  # Without peers, a pause has no consequences.
                await self._node.solitude.pause(_TICK_S)
        finally:
            tasks = [watched.task for watched in self.peers()]
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    def _sum_up_reports(self) -> None:
        """Combine what the peers have last reported about this node."""
        others = self._peers.running()
        was_left_out, self._is_excluded = self._is_excluded, any(one.excludes_us for one in others)
        self._absences += self._is_excluded and not was_left_out
        self.missed_writes.sum_up(self.slowness.sum_up(time.monotonic()))
        self.diverged_peers = [one.address for one in others if one.has_diverged]
        self.has_broken_link = self._links.has_broken_link(self._peers.silent)

    def _raft_ages_s(self) -> dict[str, float]:
        """Return the seconds since each other meta node last sent data over its Raft connection."""
        raft = self._node.metadata.raft
        return {} if raft is None else raft.contact_ages_s()

    def _tick(self, watched: WatchedPeer, now_s: float) -> None:
        state = watched.state
        if not state.is_down:
            state.seen_s = max(state.seen_s, self._node.peers.answered_s.get(watched.address, 0.0))
            # Each response is followed by a check, which is enough while the link is healthy.
            if watched.link.is_suspect or now_s - watched.link.checked_s > PROBE_PERIOD_S + _TICK_S / 2:
                self._check_link(watched, now_s)
        if state.tick(now_s):
            reason = state.reason or "it is unreachable"
            if watched.host == self._peers.host and not watched.started_ns:
                # It has not answered a probe yet. The supervisor reports a process that fails to start.
                log.info("waiting for a process of this service", address=watched.address, reason=reason)
            else:
                log.warning("node is down", address=watched.address, data_id=watched.data_id, reason=reason)
            self._node.peers.set_down(watched.address, reason)
            watched.downs += 1
            watched.round_trips = LatencyWindow()
            self.counters["downs"] += 1
            run_callbacks(self.on_transition, watched)
            limit = watched.limit
            if limit is not None and not limit.expired() and not state.is_heard(now_s):
                # A fresh connection finds a recovered link faster.
                limit.reschedule(asyncio.get_running_loop().time())
            run_callbacks(self.on_process_lost, watched.number, now_s - state.seen_s)

    def _check_link(self, watched: WatchedPeer, now_s: float) -> None:
        """Read the TCP statistics of a link, and probe again immediately if the link may have become slow."""
        # Shard transfers are excluded, because sending at full speed loses packets even on a healthy link.
        peers, address = self._node.peers, watched.address
        others = peers.readings(address, Lane.CONTROL, Lane.WRITE, Lane.READ)
        doubted, named = watched.link.is_doubtful, bool(watched.link.problem())
        watched.link.look(now_s, peers.readings(address, Lane.PULSE), others)
        if watched.link.is_doubtful and not (doubted and named):
            watched.probe_now.set()
        if named and watched.report.serves and not watched.link.problem():
            self._notify(self.on_serving, watched)

    def _notify(self, callbacks: list[Callable[[int], None]], watched: WatchedPeer) -> None:
        if watched.data_id is not None:
            run_callbacks(callbacks, watched.data_id)

    def follow_members(self) -> None:
        """Update the set of probed peers to match the members in the current metadata."""
        state, peers = self._node.metadata.state, self._peers
        if state is self._seen_state:
            return
        self._seen_state, peers.is_known = state, True
        data, host_of = {one.uuid: one.id for one in state.data_nodes}, hosts.by_uuid(state)
        numbers = {one.uuid: one.id for one in state.nodes} | data
        wanted = {one.uuid: one.tcp_addr for one in state.nodes if one.uuid != self._node.uuid}
        for uuid, watched in list(peers.by_uuid.items()):
            if wanted.get(uuid) != watched.address:
                watched.task.cancel()
                del peers.by_uuid[uuid]
                self._node.peers.forget(watched.address)
        for uuid, address in wanted.items():
            if uuid not in peers.by_uuid:
                now_s, task = time.monotonic(), asyncio.get_running_loop().create_task(self._probe_repeatedly(uuid))
                peers.by_uuid[uuid] = WatchedPeer(uuid, address, PeerState.begin(now_s), task)
                peers.by_uuid[uuid].excludes_us = now_s - self._began_s < _START_S
            watched = peers.by_uuid[uuid]
            watched.data_id, watched.number, watched.host = data.get(uuid), numbers[uuid], host_of[uuid]
        peers.host = host_of.get(self._node.uuid, self._node.uuid)
        peers.remote = [one for one in self.peers() if one.host != peers.host]
        peers.by_data_id = {one.data_id: one for one in self.peers() if one.data_id is not None}

    async def _probe_repeatedly(self, uuid: str) -> None:
        while (watched := self._peers.by_uuid.get(uuid)) is not None:
            await self._probe(watched)
            # Probe again promptly, so that a peer that still considers this node down notices that it is up.
            # A slow probe has already taken the place of the pause.
            at_once = (watched.excludes_us or watched.state.delay_s) and not watched.state.is_down
            pause_s = _MIN_PROBE_INTERVAL_S if at_once else until_next_period_s(PROBE_PERIOD_S)
            timer = asyncio.get_running_loop().call_later(pause_s, watched.probe_now.set)
            await watched.probe_now.wait()
            timer.cancel()
            watched.probe_now.clear()

    async def _probe(self, watched: WatchedPeer) -> None:
        node, state = self._node, watched.state
        began_s = time.monotonic()
        timeout_s = _DOWN_PROBE_S if state.is_down and not state.is_heard(began_s) else WEDGED_S
        timeout_s += node.peers.patience_s(watched.address)
        aside_since_s = watched.aside_since_s
        query = "?unanswered=1" if watched.uuid in self._peers.silent else ""
        path = "/cluster/pulse" + (query if aside_since_s is None else "?aside=1")
        # On a very slow link, the handshakes of a new connection would make the peer seem unreachable.
        if watched.link.is_doubtful and state.delay_s < PROBE_PERIOD_S:
            node.peers.renew(watched.address, Lane.PULSE)
        self.counters["looks"] += 1
        sent_ns, sent_s = node.clock.host_ns(), elapsed_s()
        try:
            async with asyncio.timeout(timeout_s) as watched.limit:
                try:
                    raw = await node.peers.call(watched.address, "GET", path, timeout_s=timeout_s)
                finally:
                    watched.limit = None
            answer = decode_json(raw, ProbeResponse)
        except PeerUnreachable as error:
            state.failed(error.message, refused=error.refused)
        except ForeignCluster as error:
            self._note_other_node(watched, error.message)
        except TimeoutError:
            state.failed(f"no response within {time.monotonic() - began_s:.1f}s", refused=False)
        except (DSDBError, msgspec.MsgspecError) as error:
            state.failed(str(error), refused=False)
        else:
            if answer.uuid != watched.uuid:
                self._note_other_node(watched, "a different node responds at its address")
                return
            self._note_response(watched, answer, began_s, sent_ns, sent_s)
            self._check_link(watched, time.monotonic())
            if aside_since_s is not None and aside_since_s == watched.aside_since_s and watched.data_id is not None:
                self.slowness.aside.add(watched.data_id)
            elif state.delay_s:
                self.slowness.judge(time.monotonic())  # Otherwise the announcement would wait for another slow probe.
            return
        self.missed_writes.outages.note_failed_probe(watched.uuid, began_s)

    def _note_response(
        self, watched: WatchedPeer, answer: ProbeResponse, began_s: float, sent_ns: int, sent_s: float
    ) -> None:
        """Record a peer's response, given the start of the probe by the monotonic, wall and ``elapsed_s`` clocks."""
        node, state = self._node, watched.state
        was_open = watched.report.serves
        watched.report, watched.excludes_us = answer, answer.left_out
        self.missed_writes.note_response(watched, began_s)
        self.slowness.note_response(watched, began_s, time.monotonic())
        self.clocks.note_response(watched, began_s, sent_ns, sent_s)
        node.peers.set_delay(watched.address, state.delay_s)
        if (differs := has_diverged(node.metadata.state, answer.lineage)) is not None:
            watched.has_diverged = differs
        silent_s = time.monotonic() - state.seen_s
        is_another = watched.started_ns not in (0, answer.started_ns)
        self._remember(watched, answer)
        watched.started_ns = answer.started_ns
        is_up_again = state.record_response(time.monotonic())
        run_callbacks(self.on_response, watched)
        self._peers.silent.pop(watched.uuid, None)
        self._links.record(watched.uuid, answer.links, began_s, time.monotonic())
        # Examining all peers after each probe would make a node's idle cost quadratic in the cluster size.
        is_behind = answer.left_out or answer.owes or answer.sets_aside
        missed = self.missed_writes
        may_clear = missed.are_reported or missed.stranded or self.has_broken_link or self.diverged_peers
        if is_behind or watched.has_diverged or answer.links != [] or may_clear:
            self._sum_up_reports()
        if is_up_again:
            log.info("node is up again", address=watched.address, data_id=watched.data_id)
            self.counters["returns"] += 1
            run_callbacks(self.on_transition, watched)
            watched.link.reset()
        elif is_another:
            # The peer restarted between two probes.
            run_callbacks(self.on_process_lost, watched.number, silent_s)
        if is_up_again or is_another:
            node.peers.set_up(watched.address)
            self._notify(self.on_up, watched)
        if answer.serves and (is_up_again or is_another or not was_open):
            self._notify(self.on_serving, watched)

    def _note_other_node(self, watched: WatchedPeer, reason: str) -> None:
        """Count a response from another node like a refused connection, because its traffic prevents a timeout."""
        watched.state.failed(reason, refused=True)
        self._node.peers.renew(watched.address, Lane.PULSE)

    def _remember(self, watched: WatchedPeer, answer: ProbeResponse) -> None:
        """Record the generation number of a peer's directories, which is used to detect outdated copies.

        If the peer's response shows that this node's own directories are outdated, stop this node.
        """
        marks, peers = self._marks, self._peers
        known = marks.others.get(watched.uuid)
        marks.others[watched.uuid] = RememberedPeer(
            watched.address, max(answer.disk_number, 0 if known is None else known.number)
        )
        if answer.generation is not None:
            marks.witness(watched.uuid, answer.generation)
        if 0 < marks.number < answer.remembered:
            # The startup check missed the stale directories because no peer that knew the higher generation was
            # reachable.
            self._node.fail(
                StartError(
                    f"this node's directories are older copies: {watched.address} has recorded a newer generation "
                    "of them, so this node must not store or read data. Restart the node to see recovery "
                    "instructions"
                )
            )
            marks.is_refuted = True
        elif answer.remembered and not self._node.awaited_peers and (watched.host != peers.host or not peers.remote):
            marks.is_confirmed = True

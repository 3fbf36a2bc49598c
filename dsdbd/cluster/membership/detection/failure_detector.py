"""Failure detection: every node probes every other node twice a second over a dedicated connection.

``peer_state`` interprets the responses. A node that is down receives no writes, reads or shard transfers until it
responds again, so that requests do not wait for timeouts. Services can register callbacks for a node's recovery.

A slow peer (``slowness``) is set aside in two steps. A probe first tells the peer, which stops serving its replicas.
Only after its response do writes stop waiting for it, so that no read misses an acknowledged write.
"""

from __future__ import annotations

import asyncio
import time
from functools import partial
from typing import TYPE_CHECKING

import msgspec
import structlog

from dsdbd.cluster.clocks.agreed_time import AgreedTime, agreed_time, correction_ns
from dsdbd.cluster.disks.identity import RememberedPeer
from dsdbd.cluster.membership.detection.heartbeat import ProbeResponse
from dsdbd.cluster.membership.detection.link_reports import LinkReport, LinkReports
from dsdbd.cluster.membership.detection.outages import Outages
from dsdbd.cluster.membership.detection.peer_state import (
    LAG_S,
    NOT_REPORTED_S,
    PROBE_PERIOD_S,
    UNKNOWN,
    UNREACHABLE_S,
    WEDGED_S,
    PeerState,
    Ticks,
    clock_ahead_s,
    clock_problems,
)
from dsdbd.cluster.membership.detection.slowness import (
    SLOW_ROUND_TRIP_S,
    SLOW_SYNC_S,
    Latency,
    LatencyWindow,
    SlowNodes,
)
from dsdbd.cluster.membership.protections import own_protections, protection_gaps
from dsdbd.cluster.rpc.channel import Lane, PeerUnreachable
from dsdbd.cluster.rpc.link_quality import LinkQuality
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
_MAX_DELAY_S = 2.0
"""The longest round-trip time by which a slow link extends timeouts."""
_START_S = 5.0
"""The period after startup during which this node assumes that newly discovered peers consider it down."""


class WatchedPeer(msgspec.Struct):
    """The failure detector's state for one peer. Use it on the event loop."""

    uuid: str
    address: str
    state: PeerState
    data_id: int | None
    number: int
    """The node ID that the peer embeds in write versions."""
    serves: bool
    settled: bool
    task: asyncio.Task[None]
    clear_index: int
    probe_now: asyncio.Event
    """Set to trigger an immediate probe."""
    link: LinkQuality
    host: str = ""
    kept_for_s: float = NOT_REPORTED_S
    clock_read_s: float = float("-inf")
    clock_begin_ns: int = 0
    """The peer's wall-clock time, extrapolated back to the zero point of the local ``elapsed_s`` clock.

    In this form, the reading is not affected by jumps of the local wall clock.
    """
    limit: asyncio.Timeout | None = None
    """The timeout of the probe in progress."""
    downs: int = 0
    started_ns: int = 0
    """The start time of the peer process that last responded."""
    feature_level: int = 0
    excludes_us: bool = False
    """Whether the peer is believed to consider this node down."""
    owes_writes: bool | None = False
    """Whether the peer holds writes that this node may be missing, or None if the peer does not know."""
    recovered_ns: int = 0
    """The time of the last metadata recovery known to the peer."""
    has_diverged: bool = False
    is_full: bool = False
    restricts_series: bool | None = None
    series_epoch: int | None = None
    accepts_batch_lists: bool = False
    expects_leader: bool = True
    protections: dict[str, bool] = {}
    cluster_file: str = ""
    """The digest of the peer's cluster file, or "" if it has none."""
    round_trips: LatencyWindow = msgspec.field(default_factory=LatencyWindow)
    sync: Latency | None = None
    can_stand_aside: bool = False
    is_set_aside: bool = False
    """Whether the peer has reported that any node has set it aside."""
    aside_since_s: float | None = None
    """When this node decided to set the peer aside, or None if writes wait for the peer."""
    has_yielded: bool = False
    """Whether this node refrains from setting the peer aside, because each of the two finds the other slow."""
    sets_us_aside: bool = False
    set_us_aside_s: float = float("-inf")
    """When a probe from the peer last announced that it sets this node aside."""

    @property
    def may_restrict_series(self) -> bool:
        """Whether the peer may reject writes that create new series; assumed until its first probe response."""
        return bool(self.restricts_series) or not (self.started_ns or self.state.is_down)

    def note(self, answer: ProbeResponse) -> None:
        """Store the state that the peer has reported."""
        self.serves, self.settled = answer.serves, answer.settled
        self.clear_index, self.kept_for_s = answer.clear_index, answer.kept_for_s
        self.excludes_us, self.owes_writes = answer.left_out, answer.owes
        self.recovered_ns, self.cluster_file = answer.recovered_ns, answer.cluster_file
        self.is_full, self.restricts_series = answer.full, answer.restricts_series
        self.accepts_batch_lists, self.series_epoch = answer.accepts_batch_lists, answer.series_epoch
        self.expects_leader, self.protections = answer.expects_leader, answer.protections

    def note_speed(self, answer: ProbeResponse, began_s: float, now_s: float, own_lag_s: float) -> None:
        """Store the duration of a probe, and what the peer has reported about slow nodes."""
        lag_s = own_lag_s + (answer.lag_s or 0.0)
        self.round_trips.record(began_s, now_s, lag_s)
        delay_s = now_s - began_s - lag_s
        self.state.delay_s = min(delay_s, _MAX_DELAY_S) if delay_s >= SLOW_ROUND_TRIP_S else 0.0
        self.sync, self.is_set_aside, self.can_stand_aside = answer.sync, answer.is_set_aside, answer.lag_s is not None
        # The peer's announcement may have overtaken this response.
        self.sets_us_aside = answer.sets_aside or began_s <= self.set_us_aside_s

    def link_problem(self) -> str:
        """Describe a lossy or slow link. A very slow link gets no new connections for the kernel to time."""
        if self.link.is_doubtful and self.state.delay_s >= PROBE_PERIOD_S:
            return self.link.problem() or f"high latency: the round-trip time is {self.state.delay_s * 1e3:.0f} ms"
        return self.link.problem()

    def is_silent(self, now_s: float) -> bool:
        """Return True if writes may not reach the peer. A link can already be broken when this node starts."""
        longest_s = UNREACHABLE_S + self.state.delay_s if self.started_ns else PROBE_PERIOD_S
        return self.state.is_down or now_s - self.state.seen_s > longest_s

    def figures(self, now_s: float) -> dict[str, float]:
        """Return the ``dsdb_peer`` metrics for this peer and its link."""
        return {
            "up": float(not self.state.is_down),
            "downs": float(self.downs),
            "seenSecondsAgo": max(0.0, now_s - self.state.seen_s),
            "clockAheadSeconds": self.state.clock_ahead_s,
            "roundTripSeconds": self.link.rtt_s,
            "packetsResentLately": float(self.link.lost[0]),
        }


class FailureDetector:
    """Probes all peers and tracks their state. Use it on the event loop."""

    def __init__(self, node: LocalNode, marks: DiskMarks) -> None:
        self._node = node
        self._marks = marks
        self._watched: dict[str, WatchedPeer] = {}
        self._host = node.uuid
        self._remote: list[WatchedPeer] = []
        """The peers on other hosts. Siblings share this node's clock, disk and network, so they confirm nothing."""
        self._by_data_id: dict[int, WatchedPeer] = {}
        self._series_epochs: dict[int, int | None] = {}
        self._seen_state: object = None
        self._ticks = Ticks(_TICK_S)
        self._agreed_begin_ns: int | None = None
        self._led_s = float("-inf")
        self._began_s = time.monotonic()
        self._is_excluded = self._misses_writes = False
        self._absences = 0
        self._links = LinkReports(node.uuid)
        self._silent: dict[str, float] = {}
        """Maps each peer that this node cannot reach to the time of its last response."""
        self._bypassing: set[str] = set()
        self.has_broken_link = False
        """Whether this node and a running peer cannot reach each other, in at least one direction."""
        self.stranded: list[set[int]] = []
        """The groups of data nodes that have all missed the writes of a member that is now down. Thread-safe."""
        self.diverged_peers: list[str] = []
        """The addresses of the running peers that have applied other metadata commands than this node."""
        self.outages = Outages(node.uuid)
        self._slow = SlowNodes()
        self.sync: Latency | None = None
        """The latency of this node's disk, while ``own_slowness`` measures it."""
        self.aside: set[int] = set()
        """The slow data nodes that know that this node's writes do not wait for them."""
        self.is_set_aside = False
        """Whether the writes of any peer may not wait for this node."""
        self.set_aside_by_most = asyncio.Event()
        self._on_missed_writes: list[Callable[[], None]] = []
        self.protections = own_protections(node)
        self.counters = dict.fromkeys(("looks", "downs", "returns"), 0)
        self._on_transition: list[Callable[[WatchedPeer], None]] = []
        self._on_up: list[Callable[[int], None]] = []
        self._on_serving: list[Callable[[int], None]] = []
        self._on_process_lost: list[Callable[[int, float], None]] = []
        self._on_version: list[Callable[[int], None]] = []
        node.statistics.register("detector", self.counters)
        node.health.register_warnings("slow", lambda: list(self.slow_problems().values()))
        node.health.register_warnings("network", self.link_problems)
        node.health.register_warnings("clock", lambda: [f"{one}: correct the clock" for one in self.clock_problems()])

    # --- queries

    def peers(self) -> Collection[WatchedPeer]:
        """Return the state of every other member."""
        return self._watched.values()

    def is_down(self, data_id: int) -> bool:
        """Return True if a data node is down; the local node and nodes not yet probed count as up."""
        watched = self._by_data_id.get(data_id)
        return watched is not None and watched.state.is_down

    def down(self) -> set[int]:
        """Return the IDs of the data nodes that are down."""
        return {number for number, watched in self._by_data_id.items() if watched.state.is_down}

    def slow(self) -> set[int]:
        """Return the IDs of the running data nodes, including this one, that are slow or that a node has set aside."""
        found = set(filter(self.is_slow, self._by_data_id))
        if self._node.data_id is not None and (self.is_set_aside or self._host in self._slow.reasons):
            found.add(self._node.data_id)
        return found

    def is_slow(self, data_id: int) -> bool:
        """Return True if another data node is running, but is slow or has been set aside by any node."""
        peer = self._by_data_id.get(data_id)
        return peer is not None and (peer.is_set_aside or peer.host in self._slow.reasons) and not peer.state.is_down

    def round_trip_s(self, data_id: int) -> float:
        """Return the shortest recent round-trip time to a data node, or 0 if it is unknown."""
        peer = self._by_data_id.get(data_id)
        return 0.0 if peer is None or peer.round_trips.latency is None else peer.round_trips.latency.least_s

    def knows_slow_sync(self) -> bool:
        """Return True if a recent sync on any running node was slow."""
        syncs = [self.sync, *(one.sync for one in self._watched.values() if one.sync and not one.state.is_down)]
        return any(one and one.most_s >= SLOW_SYNC_S for one in syncs)

    def sets_aside(self, uuid: str) -> bool:
        """Return True if this node has set a peer aside, or is about to."""
        return uuid in self._watched and self._watched[uuid].aside_since_s is not None

    def note_set_aside_by(self, uuid: str) -> None:
        """Stop trusting the local replicas, because a peer's writes will not wait for them. Raises Unavailable."""
        if (watched := self._watched.get(uuid)) is None:
            raise Unavailable("this node does not know the probing node yet")
        watched.sets_us_aside, watched.set_us_aside_s = True, time.monotonic()
        self._sum_up_reports()

    def slow_problems(self) -> dict[str, str]:
        """Return a message about each running peer that this node finds slow, keyed by address."""
        found = {}
        for uuid, reason in self._slow.reasons.items():
            if (peer := self._watched.get(uuid)) is not None and not peer.state.is_down:
                action = " and has been set aside" if peer.is_set_aside else ""
                found[peer.address] = f"node {peer.address} is slow{action}: {reason}"
        return found

    def full(self) -> set[int]:
        """Return the IDs of the other data nodes that last reported a full disk."""
        return {number for number, watched in self._by_data_id.items() if watched.is_full}

    def series_epochs(self) -> dict[int, int | None]:
        """Return the series epoch of each other data node that may reject writes that create new series, by ID.

        The epoch is None for earlier releases, and for nodes that have not responded to a probe yet.
        """
        self._follow_members()
        return dict(self._series_epochs)

    def _note_series_epoch(self, peer: WatchedPeer) -> None:
        if peer.data_id is None:
            return
        if peer.may_restrict_series:
            self._series_epochs[peer.data_id] = peer.series_epoch
        else:
            self._series_epochs.pop(peer.data_id, None)

    def accepts_batch_lists(self, data_id: int) -> bool:
        """Return whether a data node has reported that it accepts several batches of points in one write request."""
        watched = self._by_data_id.get(data_id)
        return watched is not None and watched.accepts_batch_lists

    def series_check_address(self, data_id: int) -> str | None:
        """Return the address at which to ask a data node whether it accepts new series.

        Returns None if the node is down or runs a release that does not support this request.
        """
        watched = self._by_data_id.get(data_id)
        if watched is None or watched.state.is_down:
            return None
        return watched.address if watched.may_restrict_series or watched.restricts_series is not None else None

    def was_paused(self) -> bool:
        """Return True if this process just resumed from a stall that is not yet accounted for. Thread-safe."""
        return self._ticks.was_paused(elapsed_s())

    def absence(self) -> int | None:
        """Return the number of times that peers have considered this node down. Thread-safe.

        Returns None while a peer may still consider it down. During that time, the node is not notified of new shards
        and retention policies.
        """
        return None if self._is_excluded or self.was_paused() else self._absences

    def may_have_missed_writes(self) -> bool:
        """Return True if peers may hold writes that have not reached this node yet. Thread-safe."""
        return self._is_excluded or self._misses_writes or self.was_paused()

    def awaits_first_response(self) -> bool:
        """Return True if probing has just begun: no peer has responded yet, but not all of them have failed."""
        peers = self._remote or self._watched.values()
        if self._seen_state is None or any(one.started_ns for one in peers):
            return False
        return not peers or not all(one.state.reason for one in peers)

    def has_current_testimonies(self) -> bool:
        """Return True if no running peer holds writes for this node, and ``outliving`` is more than a forecast."""
        down = {uuid for uuid, one in self._watched.items() if one.state.is_down}
        return not self.may_have_missed_writes() and self.outages.is_current(down, self._watched.keys() - down)

    def outliving(self, shards: Iterable[int], owners: Collection[int]) -> set[int]:
        """Return the shards whose local replicas have outlived the given data nodes and all nodes that are down."""
        down = {uuid for uuid, one in self._watched.items() if one.state.is_down or one.data_id in owners}
        if not down or self._marks.may_have_lost_data:
            return set()
        return self.outages.outliving(shards, down, self._watched.keys() - down)

    def link_reports(self, prober: str, owed: Collection[int]) -> list[LinkReport]:
        """Return the reports for a probe response. ``owed`` lists the data nodes with queued or lost hints."""
        reports = self._links.to_relay(prober, time.monotonic())
        owed = self.aside.union(owed)
        if owed or self._silent:
            uuids = tuple(self._by_data_id[one].uuid for one in owed if one in self._by_data_id)
            reports.append(LinkReport(self._node.uuid, tuple(self._silent), uuids))
        return reports

    def is_bypassed_older_node(self, uuid: str) -> bool:
        """Return True if a peer may be missing writes, and runs a release that cannot read ``link_reports``."""
        return self._links.is_older_release(uuid) and (uuid in self._silent or bool(self._links.bypassing(uuid, {})))

    def metadata_sources(self) -> list[str]:
        """Return the address of one peer whose links are intact or, if there is none, of every reachable peer."""
        reachable = [one for one in self._watched.values() if one.uuid not in self._silent]
        reachable = [one for one in reachable if not one.is_set_aside] or reachable
        ends = self._links.link_ends()
        intact = [one.address for one in reachable if one.uuid not in ends and one.expects_leader]
        return intact[:1] or [one.address for one in reachable]

    def knows_broken_link(self) -> bool:
        """Return True if a link between any two running nodes is known to be broken."""
        return self.has_broken_link or self._links.has_other_broken_link(self._silent)

    def silent_peers(self) -> Collection[str]:
        """Return the UUIDs of the peers that this node cannot reach."""
        return self._silent

    def one_way_peers(self) -> list[str]:
        """Return the addresses of the data nodes that can reach this node, but that this node cannot reach."""
        return sorted(one.address for one in self._by_data_id.values() if one.state.is_one_way(time.monotonic()))

    def unreachable_from_peers(self) -> list[set[int]]:
        """Return, for each responding peer with free disk space, the IDs of the data nodes that it cannot reach."""
        peers = (one for one in self._watched.values() if one.uuid not in self._silent and not one.is_full)
        return [
            {one.id for one in self._node.metadata.state.data_nodes if one.uuid in uuids}
            for peer in peers
            if (uuids := self._links.unreachable_from(peer.uuid)) is not None
        ]

    def counts_as_down(self, uuid: str) -> bool:
        """Return True if this node considers the peer ``uuid`` down and therefore sends it no writes."""
        watched = self._watched.get(uuid)
        return watched is not None and watched.state.is_down

    def reports_missed_writes(self, data_id: int) -> bool:
        """Return True if a data node is able to report whether it holds writes that this node is missing."""
        watched = self._by_data_id.get(data_id)
        return watched is not None and watched.owes_writes is not None

    def down_for_s(self, data_id: int) -> float | None:
        """Return the seconds since a data node went down, or None if it is up or unknown."""
        watched = self._by_data_id.get(data_id)
        if watched is None or not watched.state.is_down:
            return None
        return time.monotonic() - watched.state.since_s

    def reported(self, data_id: int) -> tuple[bool, bool]:
        """Return whether a data node is up with open storage, and whether it last reported settled replicas."""
        peer = self._by_data_id.get(data_id)
        return (True, True) if peer is None else (peer.serves and not peer.state.is_down, peer.settled)

    def clear_indexes(self) -> dict[int, int]:
        """Return, for each reachable data node, a metadata index at which it had no files of shards it does not own.

        The values are the ``StaleReplicas.clear_index`` results from the latest probe responses.
        """
        return {
            number: watched.clear_index for number, watched in self._by_data_id.items() if not watched.state.is_down
        }

    def max_hint_age_s(self, uuids: Iterable[str]) -> float:
        """Return the longest time for which any of the given nodes retains hints, or 0 if there are no nodes.

        Returns NOT_REPORTED_S if any of the nodes has not reported its setting yet. Thread-safe.
        """
        watched = [self._watched.get(uuid) for uuid in uuids]
        told = [NOT_REPORTED_S if one is None else one.kept_for_s for one in watched]
        return NOT_REPORTED_S if NOT_REPORTED_S in told else max(told, default=0.0)

    def common_feature_level(self) -> int:
        """Return the highest metadata feature level that all nodes support, or 0 while any node is down."""
        watched = [self._watched.get(uuid) for uuid in self._node.members - {self._node.uuid}]
        levels = [0 if one is None or one.state.is_down else one.feature_level for one in watched]
        return min([FEATURE_LEVEL, *levels])

    def newest_recovery_ns(self) -> int:
        """Return the time of the latest recovery from a lost Raft quorum that any peer has reported."""
        return max((one.recovered_ns for one in self._watched.values()), default=0)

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
        return len(self._representatives()), len({one.host for one in self._remote})

    def _representatives(self) -> Collection[WatchedPeer]:
        """Return the first running process of each other host."""
        found: dict[str, WatchedPeer] = {}
        for one in self._remote:
            if not one.state.is_down:
                found.setdefault(one.host, one)
        return found.values()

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
        peers = [self._watched.get(one.uuid) for one in metadata.state.meta_nodes]
        return any(one is not None and not one.state.is_down and one.expects_leader for one in peers)

    def protection_gaps(self) -> list[str]:
        """Return a message for each kind of encryption that only some of the reachable nodes use."""
        peers = {one.address: one.protections for one in self._watched.values() if not one.state.is_down}
        return list(protection_gaps({self._node.addresses.tcp: self.protections, **peers}))

    def down_reasons(self) -> dict[str, str]:
        """Return the reason why each unreachable node is considered down, keyed by address."""
        return {
            one.address: f"{one.state.reason or 'it is unreachable'} (down for {self._age_s(one):.0f}s)"
            for one in self._watched.values()
            if one.state.is_down
        }

    def cluster_files(self) -> dict[str, str]:
        """Return the cluster file digest of each live peer, keyed by address."""
        return {one.address: one.cluster_file for one in self._watched.values() if not one.state.is_down}

    def response_ages_s(self) -> dict[str, float]:
        """Return the seconds since each peer last responded, keyed by address."""
        now_s = time.monotonic()
        return {one.address: max(0.0, now_s - one.state.seen_s) for one in self._watched.values()}

    def agreed_time(self) -> AgreedTime | None:
        """Return the time agreed by the hosts' clocks, or None if no majority is reachable. Thread-safe."""
        own, begin_ns = self._node.uuid, int(elapsed_s() * 1e9)
        host_of = {own: own} | hosts.by_uuid(self._node.metadata.state)
        clocks_ns = {
            host_of[one.uuid]: one.clock_begin_ns + begin_ns
            for one in tuple(self._watched.values())
            if one.uuid in host_of and one.clock_begin_ns and not one.state.is_down
        }
        clocks_ns[host_of[own]] = self._node.clock.host_ns()
        return agreed_time(clocks_ns.values(), len({*host_of.values()}))

    def agreed_now_ns(self) -> int | None:
        """Return the latest time that a majority of the members' clocks have reached, or None if unknown.

        Use this for irreversible actions such as expiring points, because the node's clock falls back to the host's
        time when no majority agrees.
        """
        agreed = self.agreed_time()
        return None if agreed is None else agreed.now_ns

    async def first_probes(self, timeout_s: float) -> None:
        """Wait up to ``timeout_s`` until every peer has reported its time or failed a probe.

        The clock of a host that has just booted may be off by years until it is synchronized.
        """
        self._follow_members()
        for _ in range(int(timeout_s / _MIN_PROBE_INTERVAL_S)):
            if all(one.clock_begin_ns or one.state.reason for one in self._watched.values()):
                break
            await asyncio.sleep(_MIN_PROBE_INTERVAL_S)
        self._correct_clock()

    def clock_readings(self) -> list[tuple[float, float]]:
        """Return, for each live peer, when its clock was last read and how many seconds it is ahead.

        The offset is measured against this node's corrected clock.
        """
        corrected_s = self._node.clock.correction_ns / 1e9
        return [
            (one.clock_read_s, one.state.clock_ahead_s - corrected_s)
            for one in self._remote
            if not one.state.is_down and one.clock_read_s > float("-inf")
        ]

    def clocks_ahead_s(self) -> dict[str, float]:
        """Return the seconds by which each live peer's clock is ahead of this host's clock, keyed by address."""
        return {one.address: one.state.clock_ahead_s for one in self._watched.values() if not one.state.is_down}

    def clock_problems(self) -> list[str]:
        """Return warnings about clock skew between this node and its peers."""
        return clock_problems({one.address: one.state.clock_ahead_s for one in self._representatives()})

    def figures(self) -> dict[str, dict[str, float]]:
        """Return the ``dsdb_peer`` metrics of every peer, keyed by address."""
        now_s, found = time.monotonic(), {}
        for one in self._watched.values():
            breakers_open, openings = self._node.peers.breaker_counts(one.address)
            breakers = {"breakersOpen": float(breakers_open), "breakerOpenings": float(openings)}
            found[one.address] = one.figures(now_s) | breakers
        return found

    def link_problems(self) -> list[str]:
        """Return warnings about slow or lossy links to live peers."""
        found = {one.address: one.link_problem() for one in self._watched.values() if not one.state.is_down}
        return [f"{address}: {problem}" for address, problem in sorted(found.items()) if problem]

    def request_received(self, uuid: str) -> None:
        """Record an incoming request from a peer, and probe the peer immediately if it is considered down."""
        watched = self._watched.get(uuid)
        if watched is None:
            return
        watched.state.requested(time.monotonic())
        self.outages.note_alive(uuid, watched.state.heard_s)
        if watched.state.is_down:
            watched.probe_now.set()

    def probe_received(self, uuid: str, *, is_unanswered: bool) -> None:
        """Record whether a probing peer has stopped receiving this node's responses."""
        if (watched := self._watched.get(uuid)) is not None:
            watched.state.is_unanswered = is_unanswered

    def on_transition(self, callback: Callable[[WatchedPeer], None]) -> None:
        """Register a callback that is called on the event loop when any peer goes down or comes back up."""
        self._on_transition.append(callback)

    def on_up(self, callback: Callable[[int], None]) -> None:
        """Register a callback that is called on the event loop with the ID of each data node that comes back up."""
        self._on_up.append(callback)

    def on_serving(self, callback: Callable[[int], None]) -> None:
        """Register a callback that is called on the event loop when a data node can serve requests again.

        The callback receives the node ID when the node is up with open storage, or when a slow or lossy link recovers.
        """
        self._on_serving.append(callback)

    def on_process_lost(self, callback: Callable[[int, float], None]) -> None:
        """Register a callback that is called on the event loop when a peer goes down or has restarted.

        The callback receives the node ID used in the peer's write versions and the seconds since its last response.
        """
        self._on_process_lost.append(callback)

    def on_missed_writes(self, callback: Callable[[], None]) -> None:
        """Register a callback that is called on the event loop when hints will not deliver what this node missed.

        That happens when a peer that wrote without this node disappears, or reconnects but keeps no hints.
        """
        self._on_missed_writes.append(callback)

    def on_version(self, callback: Callable[[int], None]) -> None:
        """Register a callback that receives the newest write version that a peer reports in a probe response.

        The callback runs on the event loop.
        """
        self._on_version.append(callback)

    # --- probing

    async def run(self) -> None:
        """Probe the peers; runs until cancelled."""
        self._ticks.tick(time.monotonic(), elapsed_s())
        try:
            while True:
                self._follow_members()
                now_s = time.monotonic()
                gone_s = elapsed_s()
                lag_s = self._ticks.late_s(now_s)
                if self._ticks.was_paused(gone_s):
                    log.warning("process was paused", lag_s=round(gone_s - self._ticks.elapsed_s, 1))
                    self.outages.note_pause(gone_s - self._ticks.elapsed_s, now_s)
                    for watched in list(self._watched.values()):
                        # Treat each peer as if it had been down, because its activity during the pause is unknown.
                        watched.excludes_us = True
                        watched.probe_now.set()
                        self._notify(self._on_up, watched)
                self._ticks.tick(now_s, gone_s)
                raft_ages_s = self._raft_ages_s()
                for watched in list(self._watched.values()):
                    if lag_s > LAG_S:
                        watched.state.paused(lag_s, now_s)
                    if watched.address in raft_ages_s:
                        watched.state.heard(now_s - raft_ages_s[watched.address])
                    self._tick(watched, now_s)
                self._silent = {one.uuid: one.state.seen_s for one in self._watched.values() if one.is_silent(now_s)}
                self._links.expire(now_s)
                self._judge_speeds(now_s)
                self._sum_up_reports()
                self._correct_clock()
                self.leaderless_s()
                await asyncio.sleep(until_next_period_s(_TICK_S))
        finally:
            tasks = [watched.task for watched in self._watched.values()]
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    def _judge_speeds(self, now_s: float) -> None:
        """Decide which peers are slow, and which of them to set aside."""
        running = self._representatives()
        syncs = {one.host: one.sync for one in running if one.sync}
        if self.sync:
            syncs[self._host] = self.sync
        had_slow = bool(self._slow.reasons)
        self._slow.judge(
            syncs, {one.host: one.round_trips.latency for one in running if one.round_trips.latency}, now_s
        )
        if not (had_slow or self._slow.reasons):
            return
        needed = self._last_owners()
        for peer in self._watched.values():
            reason = self._slow.reasons.get(peer.host)
            peer.has_yielded = bool(reason) and (peer.has_yielded or (peer.sets_us_aside and peer.data_id in needed))
            is_possible = peer.can_stand_aside and not peer.has_yielded and self._node.config.hinted_handoff.enabled
            if reason and is_possible and peer.data_id not in needed:
                if peer.aside_since_s is None:
                    log.warning("slow node is set aside", address=peer.address, reason=reason)
                    peer.aside_since_s = now_s
                    peer.probe_now.set()
            elif peer.aside_since_s is not None:
                log.info("node is no longer set aside", address=peer.address)
                peer.aside_since_s = None
        self.aside &= {number for number, peer in self._by_data_id.items() if peer.aside_since_s is not None}

    def _last_owners(self) -> set[int]:
        """Return the owners of the replicated shards that have no healthy owner, because reads need these nodes."""
        impaired = self.down() | self.slow()
        if len(impaired) < 2:
            return set()
        groups = {place.shard.owners for place in self._node.shards.all().values()}
        return {owner for owners in groups if len(owners) > 1 and impaired.issuperset(owners) for owner in owners}

    def _has_reports(self) -> bool:
        """Return True if ``_sum_up_reports`` last found anything that a healthy response could clear."""
        return any((self._is_excluded, self._misses_writes, self.has_broken_link, self.stranded, self.diverged_peers))

    def _sum_up_reports(self) -> None:
        """Update whether any live peer considers this node down, or holds writes that this node has missed."""
        others = [one for one in self._watched.values() if not one.state.is_down]
        was_left_out, self._is_excluded = self._is_excluded, any(one.excludes_us for one in others)
        self._absences += self._is_excluded and not was_left_out
        now_s = time.monotonic()
        # A peer that seems to be down may still be able to announce it.
        setting_aside = {
            one.uuid
            for one in self._watched.values()
            if one.sets_us_aside and (not one.state.is_down or now_s - one.set_us_aside_s < WEDGED_S)
        }
        # A peer can set this node aside, write without it and stop, all before its next link report.
        bypassing = self._links.bypassing(self._node.uuid, self._silent) | setting_aside
        if ended := self._bypassing - bypassing:
            with_hints = {one.uuid for one in others if one.owes_writes is not None} - self._silent.keys()
            if ended - with_hints:
                _run_callbacks(self._on_missed_writes)
        self._bypassing = bypassing
        self.stranded = [
            {one.id for one in self._node.metadata.state.data_nodes if one.uuid in peers}
            for origin, peers in self._links.stranded.items()
            if origin in self._watched
        ]
        self.diverged_peers = [one.address for one in others if one.has_diverged]
        self.is_set_aside = bool(setting_aside)
        if 2 * len({one.host for one in self._remote if one.uuid in setting_aside}) > len(self._representatives()):
            self.set_aside_by_most.set()
        else:
            self.set_aside_by_most.clear()
        self._misses_writes = bool(bypassing) or any(one.owes_writes for one in others)
        self.has_broken_link = self._links.has_broken_link(self._silent)

    def _correct_clock(self) -> None:
        """Correct this node's clock if a majority of the members agree on a different time.

        While no majority is reachable, the last agreed time is extrapolated.
        """
        clock, begin_ns = self._node.clock, int(elapsed_s() * 1e9)
        agreed = self.agreed_time()
        if agreed is not None and agreed.is_certain:
            self._agreed_begin_ns = agreed.now_ns - begin_ns
        if self._agreed_begin_ns is None:
            return
        was_ns = clock.correction_ns
        clock.correction_ns = correction_ns(self._agreed_begin_ns + begin_ns - clock.host_ns(), was_ns)
        if bool(clock.correction_ns) != bool(was_ns):
            ahead_s = round(-(clock.correction_ns or was_ns) / 1e9, 1)
            if was_ns:
                log.info("clock agrees with the other nodes again", was_ahead_s=ahead_s)
            else:
                log.warning("clock is wrong, using the time of the other nodes", ahead_s=ahead_s)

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
            if watched.host == self._host and not watched.started_ns:
                # It has not answered a probe yet. The supervisor reports a process that fails to start.
                log.info("waiting for a process of this service", address=watched.address, reason=reason)
            else:
                log.warning("node is down", address=watched.address, data_id=watched.data_id, reason=reason)
            self._node.peers.set_down(watched.address, reason)
            self._note_series_epoch(watched)
            watched.downs += 1
            watched.round_trips = LatencyWindow()
            self.counters["downs"] += 1
            _run_callbacks([partial(callback, watched) for callback in self._on_transition])
            limit = watched.limit
            if limit is not None and not limit.expired() and not state.is_heard(now_s):
                # A fresh connection finds a recovered link faster.
                limit.reschedule(asyncio.get_running_loop().time())
            self._notify_process_lost(watched, now_s - state.seen_s)

    def _check_link(self, watched: WatchedPeer, now_s: float) -> None:
        """Read the TCP statistics of a link, and probe again immediately if the link may have become slow."""
        # Shard transfers are excluded, because sending at full speed loses packets even on a healthy link.
        peers, address = self._node.peers, watched.address
        others = peers.readings(address, Lane.CONTROL, Lane.WRITE, Lane.READ)
        doubted, named = watched.link.is_doubtful, bool(watched.link.problem())
        watched.link.look(now_s, peers.readings(address, Lane.PULSE), others)
        if watched.link.is_doubtful and not (doubted and named):
            watched.probe_now.set()
        if named and watched.serves and not watched.link.problem():
            self._notify(self._on_serving, watched)

    def _notify(self, callbacks: list[Callable[[int], None]], watched: WatchedPeer) -> None:
        if watched.data_id is not None:
            _run_callbacks([partial(callback, watched.data_id) for callback in callbacks])

    def _notify_process_lost(self, watched: WatchedPeer, silent_s: float) -> None:
        _run_callbacks([partial(callback, watched.number, silent_s) for callback in self._on_process_lost])

    def _follow_members(self) -> None:
        """Update the set of probed peers to match the members in the current metadata."""
        state = self._node.metadata.state
        if state is self._seen_state:
            return
        self._seen_state = state
        data, host_of = {one.uuid: one.id for one in state.data_nodes}, hosts.by_uuid(state)
        numbers = {one.uuid: one.id for one in state.nodes} | data
        wanted = {one.uuid: one.tcp_addr for one in state.nodes if one.uuid != self._node.uuid}
        for uuid, watched in list(self._watched.items()):
            if wanted.get(uuid) != watched.address:
                watched.task.cancel()
                del self._watched[uuid]
                self._node.peers.forget(watched.address)
        for uuid, address in wanted.items():
            if uuid not in self._watched:
                peer = PeerState.begin(time.monotonic())
                task = asyncio.get_running_loop().create_task(self._probe_repeatedly(uuid))
                self._watched[uuid] = WatchedPeer(
                    uuid, address, peer, None, 0, True, True, task, UNKNOWN, asyncio.Event(), LinkQuality()
                )
                self._watched[uuid].excludes_us = time.monotonic() - self._began_s < _START_S
            self._watched[uuid].data_id, self._watched[uuid].number = data.get(uuid), numbers[uuid]
            self._watched[uuid].host = host_of[uuid]
        self._host = host_of.get(self._node.uuid, self._node.uuid)
        self._remote = [one for one in self._watched.values() if one.host != self._host]
        self._by_data_id = {one.data_id: one for one in self._watched.values() if one.data_id is not None}
        self._series_epochs.clear()
        for watched in self._by_data_id.values():
            self._note_series_epoch(watched)

    async def _probe_repeatedly(self, uuid: str) -> None:
        while (watched := self._watched.get(uuid)) is not None:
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
        query = "?unanswered=1" if watched.uuid in self._silent else ""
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
                self.aside.add(watched.data_id)
            elif state.delay_s:
                self._judge_speeds(time.monotonic())  # Otherwise the announcement would wait for another slow probe.
            return
        self.outages.note_failed_probe(watched.uuid, began_s)

    def _note_response(
        self, watched: WatchedPeer, answer: ProbeResponse, began_s: float, sent_ns: int, sent_s: float
    ) -> None:
        """Record a peer's response, given the start of the probe by the monotonic, wall and ``elapsed_s`` clocks."""
        node, state = self._node, watched.state
        was_open = watched.serves
        watched.note(answer)
        self._note_outages(watched, answer, began_s)
        watched.note_speed(answer, began_s, time.monotonic(), node.loop_lag.recent_s())
        node.peers.set_delay(watched.address, state.delay_s)
        if (differs := has_diverged(node.metadata.state, answer.lineage)) is not None:
            watched.has_diverged = differs
        # This keeps the versions of a newly joined node above those that other nodes have already acknowledged.
        _run_callbacks([partial(callback, answer.version) for callback in self._on_version])
        # Do not read the wall clock again, because it may have been stepped during the probe.
        received_ns = sent_ns + int((elapsed_s() - sent_s) * 1e9)
        ahead_s = clock_ahead_s(sent_ns, received_ns, answer.now_ns)
        watched.clock_begin_ns = sent_ns + int((ahead_s - sent_s) * 1e9)
        watched.clock_read_s = began_s
        silent_s = time.monotonic() - state.seen_s
        is_another = watched.started_ns not in (0, answer.started_ns)
        self._remember(watched, answer)
        watched.started_ns, watched.feature_level = answer.started_ns, answer.feature_level
        is_up_again = state.record_response(time.monotonic(), ahead_s)
        self._note_series_epoch(watched)
        self._silent.pop(watched.uuid, None)
        self._links.record(watched.uuid, answer.links, began_s, time.monotonic())
        # Examining all peers after each probe would make a node's idle cost quadratic in the cluster size.
        is_behind = answer.left_out or answer.owes or answer.sets_aside
        if is_behind or watched.has_diverged or answer.links != [] or self._has_reports():
            self._sum_up_reports()
        if is_up_again:
            log.info("node is up again", address=watched.address, data_id=watched.data_id)
            self.counters["returns"] += 1
            _run_callbacks([partial(callback, watched) for callback in self._on_transition])
            watched.link.reset()
        elif is_another:
            # The peer restarted between two probes.
            self._notify_process_lost(watched, silent_s)
        if is_up_again or is_another:
            node.peers.set_up(watched.address)
            self._notify(self._on_up, watched)
        if answer.serves and (is_up_again or is_another or not was_open):
            self._notify(self._on_serving, watched)

    def _note_outages(self, watched: WatchedPeer, answer: ProbeResponse, began_s: float) -> None:
        uuid, outages = watched.uuid, self.outages
        bypassed = [peer for one in answer.links or () if one.origin == uuid for peer in one.unreachable + one.owed]
        outages.note_alive(uuid, time.monotonic())
        outages.note_response(uuid, began_s, answer.testimony, bypassed)
        if answer.lost_data:
            outages.note_lost_data(uuid)
        # A peer that was unreachable until now may not know yet that it has missed writes.
        elif answer.serves and answer.behind is not None and uuid not in self._silent:
            outages.note_complete(uuid, began_s, answer.behind)

    def _note_other_node(self, watched: WatchedPeer, reason: str) -> None:
        """Count a response from another node like a refused connection, because its traffic prevents a timeout."""
        watched.state.failed(reason, refused=True)
        self._node.peers.renew(watched.address, Lane.PULSE)

    def _remember(self, watched: WatchedPeer, answer: ProbeResponse) -> None:
        """Record the generation number of a peer's directories, which is used to detect outdated copies.

        If the peer's response shows that this node's own directories are outdated, stop this node.
        """
        marks = self._marks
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
        elif answer.remembered and not self._node.awaited_peers and (watched.host != self._host or not self._remote):
            marks.is_confirmed = True

    @staticmethod
    def _age_s(watched: WatchedPeer) -> float:
        return time.monotonic() - watched.state.since_s


def _run_callbacks(calls: Iterable[Callable[[], None]]) -> None:
    for call in calls:
        try:
            call()
        except Exception:
            log.exception("internal error in a callback of the failure detector")

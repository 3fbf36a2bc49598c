"""Simulation of a cluster that starts with one node, grows and shrinks, with crashes aimed at each membership change.

``SimCluster`` starts with all of its voters and injects faults at random times, so it rarely hits the milliseconds in
which a change is in progress, and a joining node always knows the current voters. Here every change is a target.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable
from math import inf

from dsdbd.meta.raft.library import FAIL_REASON
from dsdbd.meta.raft.log.membership import Change
from dsdbd.meta.raft.node import CAUGHT_UP_ENTRIES
from tests.sim.cluster import Outcome, SimCluster
from tests.sim.node import SimNode

ROUNDS = 8
CRASH_WITHIN_S = 0.03
"""Longest time between a change and the crashes that are aimed at it."""
PATIENCE_S = 25.0
"""Longer than the longest partition, the detection of a dead link and a few elections together."""


class Stuck(Exception):
    """The cluster makes no progress although enough nodes are running."""


class MembershipCluster(SimCluster):
    """Adds and removes voters as ``dsdbd.cluster.membership`` does.

    ``outside`` holds the nodes that should not vote, ``members`` those that have joined since their last removal.
    """

    def run(self) -> Outcome:
        self.end_s = self.faults_end_s = inf
        founder = self.sim.random.choice(self.addresses)
        self.outside = set(self.addresses) - {founder}
        self.members: set[str] = set()
        self._on_change: Callable[[SimNode], None] | None = None
        self._configurations: list[set[str]] = []
        SimNode(self, founder, [founder])
        for task in (self._client, self._reader, self._reconcile, self._look_for_leader):
            self.sim.after(0.0, task)
        try:
            for _ in range(ROUNDS):
                self._round()
            self._restart_all()
            self._require(self._is_settled, "MEMBERSHIP DOES NOT SETTLE")
            self._require(self._removed_nodes_are_informed, "REMOVED NODE IS NOT INFORMED")
            self.faults_end_s = -inf
            self.sim.run_until(self.sim.now_s + 2)
            self._check_invariants()
        except Stuck as stuck:
            self.report(str(stuck))
        return self._finish()

    def _require(self, condition: Callable[[], object], violation: str) -> None:
        end_s = self.sim.now_s + PATIENCE_S
        while not condition():
            if self.sim.now_s > end_s:
                views = {address: node.core.voters for address, node in sorted(self.nodes.items())}
                raise Stuck(f"{violation}: voters by running node {views}")
            self._wait(0.05)

    def _wait(self, duration_s: float) -> None:
        end_s = self.sim.now_s + duration_s
        self.sim.at(end_s, lambda: None)
        self.sim.run_until(end_s)

    # --- one change and its faults

    def _round(self) -> None:
        rnd = self.sim.random
        self._require(self._commits, "NO LEADER")
        leader = self.leader()
        if leader is None:
            return
        self._configurations = [set(leader.core.committed_voters()), set(leader.core.voters)]
        self._on_change = self._strike
        removable = sorted(set(leader.core.voters) - {leader.address})
        if removable and rnd.random() < 0.4:
            self.outside.add(rnd.choice(removable))
        else:
            self._join()
        self._wait(0.5)
        self._on_change = None
        self._wait(CRASH_WITHIN_S)
        for node in self.nodes.values():
            node.journal.appends_to_live = None
        if all(2 * len(voters & self.nodes.keys()) > len(voters) for voters in self._configurations):
            self._require(self._commits, "NO LEADER although a majority is running")
        # Nodes that the majority does not need may stay down, and miss the next changes.
        needed = set().union(*self._configurations)
        for address in self.addresses:
            if address in needed or rnd.random() < 0.4:
                self._restart_node(address)
        if rnd.random() < 0.3 and (leader := self.leader()) is not None:
            leader.core.transferLeadership(None, None)
        self._wait(rnd.choice([0.05, 1.0]))

    def _strike(self, leader: SimNode) -> None:
        """Inject faults around the membership change that ``leader`` is about to append."""
        rnd = self.sim.random
        for address in self.addresses:
            if address != leader.address and rnd.random() < 0.25:
                self.network.cut_for(leader.address, address, rnd.choice([0.3, 6.0]))
        if rnd.random() < 0.3:
            leader.journal.appends_to_live = rnd.randint(0, 2)
        if rnd.random() < 0.5:
            self.sim.after(0.0005, self._join)
        delay_s = rnd.uniform(0.0, rnd.choice([0.005, CRASH_WITHIN_S]))
        for address in self.addresses:
            if rnd.random() < (0.6 if address == leader.address else 0.25):
                self.sim.after(delay_s, lambda address=address: self._crash(address, power_cut=rnd.random() < 0.5))

    def _crash(self, address: str, *, power_cut: bool) -> None:
        """Crash a node; the current round decides when it restarts."""
        if address in self.nodes:
            self.nodes[address].crash(power_cut=power_cut)

    def _restart_node(self, address: str) -> None:
        if address not in self.nodes and self.directory_of(address).exists():
            SimNode(self, address, [address])

    def _restart_all(self) -> None:
        for address in self.addresses:
            self._restart_node(address)

    # --- what the daemon does around Raft

    def _join(self) -> None:
        """Start a node with an empty directory and the voters that the leader reports now."""
        leader = self.leader()
        if leader is None:
            return
        taken = set().union(leader.core.committed_voters(), leader.core.voters, *self._configurations)
        free = sorted(self.outside - taken)
        if free:
            address = self.sim.random.choice(free)
            self._crash(address, power_cut=False)
            shutil.rmtree(self.directory_of(address), ignore_errors=True)
            self.outside.discard(address)
            SimNode(self, address, list(leader.transport.prepare_learner(address)))
            self.outcome.joins += 1

    def _reconcile(self) -> None:
        """Let the leader remove the voters that should not vote, and add the running nodes that should."""
        self.sim.after(0.02, self._reconcile)
        leader = self.leader()
        if leader is None or leader.core.has_open_change():
            return
        voters = set(leader.core.voters)
        if leader.address in self.outside:
            self.outside.discard(leader.address)
        for address in sorted(voters & self.outside):
            if 2 * len((voters - {address}) & self.nodes.keys()) > len(voters) - 1:
                self._change(leader, Change("rem", address), voters - {address})
                return
        for address in sorted(self.nodes.keys() - voters - self.outside):
            lag = leader.transport.learner_lag(address)
            if lag is None:
                leader.transport.reach(address)
            elif lag <= CAUGHT_UP_ENTRIES:
                self._change(leader, Change("add", address), voters | {address})
                return

    def _change(self, leader: SimNode, change: Change, voters: set[str]) -> None:
        if voters not in self._configurations:
            self._configurations.append(voters)
        on_change, self._on_change = self._on_change, None
        if on_change is not None:
            on_change(leader)
        leader.core.change_members(change, lambda _answer, _reason: None)
        leader.kick()

    def _look_for_leader(self) -> None:
        """Direct members without a known leader to the current leader, as their peers would in the daemon."""
        self.sim.after(2.0, self._look_for_leader)
        leader = self.leader()
        if leader is not None:
            self.members = (self.members | set(leader.core.committed_voters())) - self._joining(leader)
            for address in sorted(self.members & self.nodes.keys()):
                if self.nodes[address].core.leader is None:
                    self.nodes[address].transport.reach(leader.address)

    def _joining(self, leader: SimNode) -> set[str]:
        return set(self.addresses) - self.outside - set(leader.core.voters)

    # --- conditions

    def _commits(self) -> bool:
        """Return whether a leader commits an entry promptly."""
        leader = self.leader()
        if leader is None:
            return False
        reasons: list[int] = []
        leader.core.submit(b"", lambda _answer, reason: reasons.append(reason))
        leader.kick()
        self._wait(0.05)
        return reasons == [FAIL_REASON.SUCCESS]

    def _is_settled(self) -> bool:
        """Return whether exactly the intended nodes vote, and all of them agree on that and on the leader."""
        leader = self.leader()
        wanted = tuple(sorted(set(self.addresses) - self.outside))
        return leader is not None and all(
            core.voters == wanted and core.leader == leader.address and not core.has_open_change() and not core.removed
            for core in (self.nodes[address].core for address in wanted)
        )

    def _removed_nodes_are_informed(self) -> bool:
        """Return whether each removed voter knows of its removal, or at least follows the leader."""
        former = [self.nodes[address].core for address in self.outside & self.members & self.nodes.keys()]
        return all(core.removed or core.has_quorum for core in former)

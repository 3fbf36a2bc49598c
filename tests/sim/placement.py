"""Simulation of shard placement: data nodes over weeks of joins, failures, replacements, drains and rebalances.

The simulation uses the daemon's real metadata state machine (``apply``), placement, planners and leader job decisions.
Time, failures and transfer durations are simulated. ``python -m tests.sim.placement --seeds N`` runs many seeds and
prints statistics for each; ``--nodes`` and ``--zones`` change the cluster.
"""

from __future__ import annotations

import argparse
import random
import time
from collections import defaultdict
from dataclasses import dataclass, field

from dsdbd.meta import commands as c
from dsdbd.meta import results
from dsdbd.meta.apply.command import apply
from dsdbd.meta.commands import Command
from dsdbd.meta.envelope import Envelope, encode_envelope
from dsdbd.meta.placement import move_plans
from dsdbd.meta.placement.zones import zones_of
from dsdbd.meta.results import Result, decode_result
from dsdbd.meta.state import FEATURE_LEVEL, MetaState, Shard, encode_state, lookups
from dsdbd.services import shard_groups
from dsdbd.services.placement import replica_counts

NODES = 50
MINUTE_NS = 60 * 10**9
HOUR_NS = 60 * MINUTE_NS
DAY_NS = 24 * HOUR_NS
TICK_NS = 20 * MINUTE_NS
GRACE_NS = 40 * MINUTE_NS
CONCURRENT_COPIES = 2
QUIET_DAYS = 12
RATE_BYTES_PER_S = 100e6
MAX_REPLICATION = 3
POLICIES = (("metrics", 3, DAY_NS, 14 * DAY_NS), ("events", 2, 2 * DAY_NS, 20 * DAY_NS))
GIB = 1 << 30
MAX_IMBALANCE = 0.10
"""The maximum allowed deviation from the mean node load after a rebalance, as a fraction of the mean."""


class InvariantError(AssertionError):
    """An invariant was violated. The message includes the seed and the simulated time."""


@dataclass
class Figures:
    """Counts and extremes of one run."""

    ticks: int = 0
    joins: int = 0
    losses: int = 0
    outages: int = 0
    drains: int = 0
    rebalances: int = 0
    dry_runs: int = 0
    refused: int = 0
    copied: int = 0
    copied_bytes: int = 0
    unbalanced: float = 0.0
    """The largest deviation from the mean node load after a rebalance, as a fraction of the mean."""
    restore_ns: int = 0
    """The longest time from losing a node until all its shards were re-replicated, including the grace period."""
    shards: int = 0
    metadata_bytes_per_shard: float = 0.0
    plan_s: float = 0.0


@dataclass
class SimDataNode:
    """A simulated data node."""

    up: bool = True
    down_since_ns: int = 0
    back_ns: int | None = None
    """The time at which the node recovers from an outage, or None if it is permanently lost."""
    held: set[int] = field(default_factory=set)
    """The IDs of the shards that are complete on the node's disk."""
    free_ns: list[int] = field(default_factory=lambda: [0] * CONCURRENT_COPIES)
    """The time at which each of the node's transfer slots becomes free."""


class PlacementSimulation:
    """One run: the metadata of the cluster, and the simulated state of its data nodes."""

    def __init__(self, seed: int, nodes: int, zones: str = "") -> None:
        self.seed = seed
        self.zones = zones
        self.rng = random.Random(seed)
        self.state = MetaState()
        self.now_ns = 1_700_000_000 * 10**9
        self.sim_nodes: dict[int, SimDataNode] = {}
        self.sizes: dict[int, int] = {}
        self.figures = Figures()
        self._names = 0
        self._checked: object = None
        self._lost_ns: dict[int, int] = {}
        self.apply_accepted(c.RaiseFeatureLevel(FEATURE_LEVEL))
        for name, replica_n, group_ns, duration_ns in POLICIES:
            self.apply_accepted(c.CreateDatabase(name, c.PolicySpec("p", duration_ns, replica_n, group_ns)))
        self.apply_accepted(c.CreateDatabase("automatic"))
        for _ in range(nodes):
            self.join()

    # --- the metadata

    def apply(self, command: Command) -> Result:
        """Apply one command as every node of a cluster does."""
        index = self.state.index + 1
        envelope = encode_envelope(Envelope(f"r{index}", self.now_ns, command))
        self.state, answer = apply(self.state, index, envelope)
        result = decode_result(answer)
        if isinstance(command, c.CreateShardGroups) and isinstance(result.value, results.CoveringShardGroups):
            for shard in (shard for group in result.value.groups for shard in group.shards):
                if shard.id not in self.sizes:
                    self.sizes[shard.id] = self.rng.randint(GIB // 2, GIB)
                    for owner in shard.owners:
                        self.sim_nodes[owner].held.add(shard.id)
        return result

    def apply_accepted(self, command: Command) -> Result:
        """Apply a command that must not be rejected."""
        result = self.apply(command)
        self.check(result.ok, f"{command} was refused: {result.error}")
        return result

    def check(self, holds: bool, what: str) -> None:
        """Raise InvariantError with the seed and the time, unless ``holds`` is True."""
        if not holds:
            day = (self.now_ns / 10**9 - 1_700_000_000) / 86_400
            raise InvariantError(f"seed {self.seed}, day {day:.2f}: {what}")

    @property
    def down(self) -> set[int]:
        """Ids of the data nodes that do not respond."""
        return {node_id for node_id, node in self.sim_nodes.items() if not node.up}

    @property
    def dead(self) -> frozenset[int]:
        """Ids of the data nodes that have not responded for longer than the grace time."""
        return frozenset(
            node_id
            for node_id, node in self.sim_nodes.items()
            if not node.up and self.now_ns - node.down_since_ns >= GRACE_NS
        )

    @property
    def serving(self) -> list[int]:
        """Ids of the data nodes that are up and not draining."""
        return [node.id for node in self.state.data_nodes if self.sim_nodes[node.id].up and not node.draining]

    # --- time

    def tick(self, step_ns: int = TICK_NS) -> None:
        """Simulate one interval: nodes return, copies progress, the leader acts; then check the invariants."""
        self.now_ns += step_ns
        self.figures.ticks += 1
        for node in self.sim_nodes.values():
            if not node.up and node.back_ns is not None and node.back_ns <= self.now_ns:
                node.up = True
        self._update_shard_groups()
        self._progress_copies()
        self._run_leader_jobs()
        self._progress_copies()
        self._drop_drained()
        self._check()

    def _update_shard_groups(self) -> None:
        avoid = tuple(sorted(self.down))
        for database in list(self.state.databases.values()):
            for policy in database.policies.values():
                if lookups.group_for_time(policy, self.now_ns) is None:
                    self.apply_accepted(c.CreateShardGroups(database.name, policy.name, (self.now_ns,), avoid))
        for command in list(shard_groups.next_groups(self.state, self.now_ns, 2 * HOUR_NS, avoid)):
            self.apply_accepted(command)
        for group, command in list(shard_groups.expired_groups(self.state, self.now_ns)):
            self.apply_accepted(command)
            for shard in group.shards:
                self.sizes.pop(shard.id)
        prune = shard_groups.prune_command(self.state, self.now_ns)
        if prune is not None:
            self.apply_accepted(prune)

    def _progress_copies(self) -> None:
        """Advance the shard transfers assigned to each node, with limited concurrency."""
        incoming: dict[int, list[int]] = defaultdict(list)
        places = {}
        for place in lookups.all_shards(self.state):
            for arrival in place.shard.incoming:
                incoming[arrival.node].append(place.shard.id)
                places[place.shard.id] = place.shard
        for node_id, node in self.sim_nodes.items():
            if node.up:
                self._copy_shards(node_id, node, [places[shard_id] for shard_id in incoming[node_id]])

    def _copy_shards(self, node_id: int, node: SimDataNode, wanted: list[Shard]) -> None:
        """Complete the transfers that a node has finished by now. Each slot runs its transfers sequentially."""
        node.free_ns = [max(free_ns, self.now_ns - TICK_NS) for free_ns in node.free_ns]
        for shard in wanted:
            slot = node.free_ns.index(min(node.free_ns))
            sources = [o for o in shard.owners if self.sim_nodes[o].up and shard.id in self.sim_nodes[o].held]
            if node.free_ns[slot] >= self.now_ns or not sources:
                continue
            took_s = self.sizes[shard.id] / (RATE_BYTES_PER_S / CONCURRENT_COPIES) * self.rng.uniform(1, 3)
            node.free_ns[slot] += int(took_s * 1e9)
            node.held.add(shard.id)
            self.apply_accepted(c.CompleteMove(shard.id, node_id))
            self.figures.copied += 1
            self.figures.copied_bytes += self.sizes[shard.id]

    def _run_leader_jobs(self) -> None:
        """Run the periodic work of ``services.placement.replication_factor``."""
        raised = replica_counts.replication_to_raise(self.state, MAX_REPLICATION)
        if raised is not None:
            self.apply_accepted(raised)
            self.check(
                replica_counts.replication_to_raise(self.state, MAX_REPLICATION) is None,
                "the replication factor of a policy is still too low",
            )
        dead = self.dead
        for node_id in replica_counts.dead_receivers(self.state, dead):
            self.apply_accepted(c.CancelMoves(node_id=node_id))
        if replica_counts.has_missing_replicas(self.state, dead):
            plan = self.plan(move_plans.plan_restore, dead)
            ordered = plan.first(replica_counts.free_transfer_slots(self.state, self.down))
            self.check(not plan.refusals, "; ".join(plan.refusals))
            self.run_plan(ordered)
        elif replica_counts.has_zone_imbalance(self.state, self.down):
            self.run_plan(self.plan(move_plans.plan_spread).first(len(self.serving)))

    def _drop_drained(self) -> None:
        for node in self.state.data_nodes:
            if node.draining and not lookups.shards_owned(self.state, node.id):
                self.apply_accepted(c.DropDataNode(node.id))
                del self.sim_nodes[node.id]

    # --- events

    def join(self) -> int:
        """Register a new node. It receives shards through new shard groups and move plans."""
        name = f"n{self._names}"
        self._names += 1
        value = self.apply_accepted(c.CreateDataNode(name, f"{name}:1", f"{name}:2")).value
        assert isinstance(value, results.NodeRegistered)
        if self.zones:
            self.apply_accepted(c.SetZone(name, self.zones[self._names % len(self.zones)]))
        self.sim_nodes[value.id] = SimDataNode()
        self.figures.joins += 1
        return value.id

    def add(self) -> None:
        """Simulate ``dsdb node add``."""
        node_id = self.join()
        plan = self.plan(move_plans.plan_add, node_id)
        self.check({move.node_id for move in plan.moves} <= {node_id}, "adding a node moved shards between others")
        self.run_plan(plan)

    def fail(self, *, permanent: bool) -> None:
        """Fail a node permanently, or for a random time that may exceed the grace period."""
        node_id = self.rng.choice(self.serving)
        node = self.sim_nodes[node_id]
        node.up, node.down_since_ns = False, self.now_ns
        node.back_ns = None if permanent else self.now_ns + self.rng.randint(5, 400) * MINUTE_NS
        if permanent:
            node.held.clear()
            self.figures.losses += 1
            self._lost_ns[node_id] = self.now_ns
        else:
            self.figures.outages += 1

    def replace_lost(self) -> bool:
        """Simulate ``dsdb node replace`` for a lost node. Return False if no node is lost."""
        lost = [node_id for node_id, node in self.sim_nodes.items() if not node.up and node.back_ns is None]
        if not lost:
            return False
        new = self.join()
        plan = self.plan(move_plans.plan_replace, lost[0], new)
        self.check(not plan.refusals, "; ".join(plan.refusals))
        self.apply_accepted(c.SetDraining(lost[0], draining=True))
        self.run_plan(plan)
        return True

    def drain(self) -> None:
        """Simulate ``dsdb node drain``. The node is removed once it is empty."""
        node_id = self.rng.choice(self.serving)
        plan = self.plan(move_plans.plan_drain, node_id)
        self.check(not plan.refusals, "; ".join(plan.refusals))
        self.apply_accepted(c.SetDraining(node_id, draining=True))
        self.run_plan(plan)
        self.figures.drains += 1

    def rebalance(self) -> None:
        """Simulate ``dsdb node rebalance`` until no moves remain, then check that the load is even."""
        for _ in range(5):
            plan = self.plan(move_plans.plan_rebalance)
            if not plan.moves:
                break
            self.run_plan(plan)
            self.settle()
        self.figures.rebalances += 1
        if self.zones:
            places = zones_of(self.state.data_nodes)
            for place in lookups.all_shards(self.state):
                owners = place.shard.owners
                self.check(len({places[owner] for owner in owners}) == len(owners), f"{place.shard} shares a zone")
        sizes, numbers = self.loads()
        for load, one in ((sizes, GIB), (numbers, 1)):
            mean = sum(load.values()) / len(load)
            apart = max(abs(value - mean) for value in load.values())
            self.figures.unbalanced = max(self.figures.unbalanced, apart / mean)
            self.check(
                apart <= max(MAX_IMBALANCE * mean, one), f"after a rebalance a node is {apart / mean:.1%} from the mean"
            )

    def dry_runs(self) -> None:
        """Check that a drain is rejected exactly if a shard has no live source, with random nodes assumed down."""
        assumed = {
            *self.down,
            *self.rng.sample(self.serving, self.rng.randint(0, max(0, min(6, len(self.serving) - 4)))),
        }
        node_id = self.rng.choice(self.serving)
        held = [place.shard for place in lookups.shards_owned(self.state, node_id)]
        staying = [shard for shard in held if all(arrival.replaces != node_id for arrival in shard.incoming)]
        lost = [shard.id for shard in staying if assumed >= {*shard.owners}]
        before = self.state
        plan = move_plans.plan_drain(self.state, self.sizes, assumed, node_id)
        self.check(bool(lost) == bool(plan.refusals), f"shards {lost}, refused: {plan.refusals}")
        self.check(not (plan.moves and plan.refusals), "a refused plan has moves")
        self.check(all(str(shard_id) in plan.refusals[0] for shard_id in lost[:10]), f"{lost} not in {plan.refusals}")
        self.check(self.state is before, "a dry run changed the metadata")
        self.figures.dry_runs += 1
        self.figures.refused += bool(plan.refusals)

    # --- helpers

    def plan(self, planner, *arguments) -> move_plans.MovePlan:
        """Create a plan for the current cluster, and measure the planning time."""
        start_s = time.perf_counter()
        plan = planner(self.state, self.sizes, self.down, *arguments, now_ns=self.now_ns)
        self.figures.plan_s = max(self.figures.plan_s, time.perf_counter() - start_s)
        return plan

    def run_plan(self, plan: move_plans.MovePlan) -> None:
        """Apply the commands of a plan."""
        for command in plan.commands():
            self.apply_accepted(command)
        for shard_id, owner in plan.removals:
            self.apply_accepted(c.RemoveShardOwner(shard_id, owner))

    def moves(self) -> int:
        """Return the number of running shard transfers."""
        return sum(len(place.shard.incoming) for place in lookups.all_shards(self.state))

    def settle(self) -> None:
        """Simulate until no transfer is running, no replica is missing, and all down nodes are considered dead."""
        for _ in range(2_000):
            self.tick()
            waiting = self.down - self.dead
            if waiting or self.moves():
                continue
            if not any(
                (
                    replica_counts.has_missing_replicas(self.state, self.dead),
                    replica_counts.has_zone_imbalance(self.state, self.down),
                )
            ):
                return
        self.check(False, "the cluster does not come to rest")

    def loads(self) -> tuple[dict[int, int], dict[int, int]]:
        """Return the bytes and the number of replicas on each live node."""
        sizes, numbers = dict.fromkeys(self.serving, 0), dict.fromkeys(self.serving, 0)
        for place in lookups.all_shards(self.state):
            for owner in place.shard.owners:
                if owner in sizes:
                    sizes[owner] += self.sizes[place.shard.id]
                    numbers[owner] += 1
        return sizes, numbers

    def _check(self) -> None:
        seen = (self.state.databases, self.state.data_nodes, tuple(sorted(self.down)))
        if seen == self._checked:
            return
        self._checked = seen
        owning = {owner for place in lookups.all_shards(self.state) for owner in place.shard.owners}
        for node_id in self._lost_ns.keys() - owning:
            self.figures.restore_ns = max(self.figures.restore_ns, self.now_ns - self._lost_ns.pop(node_id))
        up = {node_id: node.held for node_id, node in self.sim_nodes.items() if node.up}
        for live, place in enumerate(lookups.all_shards(self.state), 1):
            shard = place.shard
            serving = [owner for owner in shard.owners if owner in up]
            if not serving or not all(shard.id in up[owner] for owner in serving):
                self.check(False, f"{shard} has no copy that is up, or an owner without its points")
            if len({*lookups.write_targets(shard)}) < len(lookups.write_targets(shard)):
                self.check(False, f"{shard} has a node twice")
            self.figures.shards = max(self.figures.shards, live)
        if self.figures.ticks % 20 == 0:
            per_shard = len(encode_state(self.state)) / max(1, self.figures.shards)
            self.figures.metadata_bytes_per_shard = max(self.figures.metadata_bytes_per_shard, per_shard)


def run(seed: int, steps: int, nodes: int = NODES, zones: str = "") -> Figures:
    """Run a simulation: weeks of growth without faults, then ``steps`` events, which may overlap."""
    simulation = PlacementSimulation(seed, nodes, zones)
    for _ in range(QUIET_DAYS * 12):
        simulation.tick(2 * HOUR_NS)
    rng = simulation.rng
    for _ in range(steps):
        kind = rng.choice(["add", "outage", "outage", "loss", "loss", "drain", "rebalance", "dry"])
        # Two replicas tolerate one failure, so the next failure waits until re-replication is complete.
        if kind in ("outage", "loss") and (
            simulation.down or replica_counts.has_missing_replicas(simulation.state, simulation.down)
        ):
            kind = "dry"
        if kind == "add" and len(simulation.serving) < nodes + 5:
            simulation.add()
        elif kind in ("outage", "loss"):
            simulation.fail(permanent=kind == "loss")
        elif kind == "drain" and len(simulation.serving) > nodes - 5 and not simulation.moves():
            simulation.drain()
        elif kind == "rebalance":
            simulation.settle()
            while simulation.replace_lost():
                simulation.settle()
            simulation.rebalance()
        for _ in range(3):
            simulation.dry_runs()
        for _ in range(rng.randint(1, 8)):
            simulation.tick()
    simulation.settle()
    simulation.rebalance()
    return simulation.figures


def main() -> None:
    """Run seeds and print a line for each."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=3, help="how many seeds, from --first")
    parser.add_argument("--first", type=int, default=1)
    parser.add_argument("--steps", type=int, default=60, help="things that happen in a run")
    parser.add_argument("--nodes", type=int, default=NODES)
    parser.add_argument("--zones", default="", help="a letter for the zone of each node in turn, such as aabc")
    options = parser.parse_args()
    for seed in range(options.first, options.first + options.seeds):
        start_s = time.perf_counter()
        figures = run(seed, options.steps, options.nodes, options.zones)
        print(f"seed {seed}: {figures}, {time.perf_counter() - start_s:.1f} s")


if __name__ == "__main__":
    main()

"""Automatic balancing on random clusters: it ends, moves nothing back, and respects zones and free space."""

import random
from collections import Counter

import pytest

from dsdbd.meta import commands as c
from dsdbd.meta.placement.balancing import DiskRoom, plan_balancing, uneven_groups
from dsdbd.meta.state import FEATURE_LEVEL, lookups
from dsdbd.services.placement.move_queue import MoveQueue
from tests.helpers.examples import by_profile
from tests.meta.dialogue import Machine

WEEK_NS, GB = 604_800 * 10**9, 10**9


class Model:
    def __init__(self, seed, zones=""):
        self.rng, self.machine, self.zones = random.Random(seed), Machine(), zones
        self.sizes, self.capacities, self.left, self.now_ns = Counter(), {}, set(), 0
        self.submit(c.RaiseFeatureLevel(FEATURE_LEVEL))

    def submit(self, command):
        result = self.machine.submit(command)
        assert result.ok, result
        return result

    def join(self, capacity=10_000 * GB):
        name = f"n{len(self.capacities)}"
        self.capacities[self.submit(c.CreateDataNode(name, f"{name}:1", f"{name}:2")).value.id] = capacity
        if self.zones:
            self.submit(c.SetZone(name, self.rng.choice(self.zones)))

    def fill(self, name, copies, weeks, size):
        self.submit(c.CreateDatabase(name, c.PolicySpec(replica_n=copies)))
        self.submit(c.CreateShardGroups(name, "autogen", tuple(-week * WEEK_NS for week in range(weeks))))
        for place in lookups.shards_of(self.machine.state.databases[name]):
            self.sizes[place.shard.id] = int(size * self.rng.uniform(0.7, 1.3))

    def used(self):
        shards = [place.shard for place in lookups.all_shards(self.machine.state)]
        return {one: sum(self.sizes[shard.id] for shard in shards if one in shard.owners) for one in self.capacities}

    def disks(self):
        used = self.used()
        return {one: DiskRoom(total - used[one], total, total // 20) for one, total in self.capacities.items()}

    def span(self, shard_id):
        state = self.machine.state
        return len({lookups.data_node(state, one).zone for one in lookups.find_shard(state, shard_id).shard.owners})

    def balance(self):
        for _ in range(8):
            before, disks = self.machine.state, self.disks()
            crowded = {one for one, disk in disks.items() if disk.spare <= 0}
            self.now_ns += 10**9
            for one, avoid in uneven_groups(before, self.now_ns, crowded, ()):
                held = self.submit(c.HoldWrites(((one.database, one.policy),), self.now_ns))
                successor = c.CreateShardGroups(one.database, one.policy, (self.now_ns,), avoid)
                self.submit(c.EndShardGroup(held.index, one.group.shards, successor))
            self.run(plan_balancing(self.machine.state, self.sizes, disks, (), self.now_ns).moves.moves)
            if self.machine.state is before:
                return
        pytest.fail("balancing does not end")

    def run(self, planned):
        queue = MoveQueue()
        queue.waiting, queue.sizes = list(planned), self.sizes
        while moves := queue.take(self.machine.state):
            self.submit(c.BeginMoves(moves, is_automatic=True))
            large = [one for one in moves if self.sizes[one.shard_id] > GB / 10]
            assert len({node for one in large for node in (one.node_id, one.replaces)}) == 2 * len(large)
            for move in moves:
                span, is_urgent = self.span(move.shard_id), self.disks()[move.replaces].above(3) < 0
                self.submit(c.CompleteMove(move.shard_id, move.node_id))
                assert self.span(move.shard_id) >= span
                assert not self.disks()[move.node_id].is_filling
                assert is_urgent or (move.shard_id, move.node_id) not in self.left
                self.left.add((move.shard_id, move.replaces))
        assert not queue.waiting


@pytest.mark.parametrize("seed", range(by_profile(quick=6, full=24)))
def test_bytes_and_current_writes_end_within_a_fifth_of_even(seed):
    model = Model(seed)
    for _ in range(3):
        model.join()
    model.fill("large", 1 + seed % 3, 20, GB)
    model.fill("tiny", 3, model.rng.randint(1, 40), 1000)
    for count in model.rng.choice([[4], [1, 3], [1, 1, 1, 1]]):
        for _ in range(count):
            model.join()
        model.balance()
    current = lookups.group_for_time(lookups.policy(model.machine.state, "large"), model.now_ns)
    for loads in (model.used(), Counter(owner for shard in current.shards for owner in shard.owners)):
        assert list(loads.values()) == pytest.approx([sum(loads.values()) / 7] * 7, rel=0.2)


@pytest.mark.parametrize("seed", range(by_profile(quick=8, full=40)))
def test_unequal_zones_and_disks_come_to_rest(seed):
    model = Model(seed, ["", "ab", "aabc"][seed % 3])
    for step in range(8):
        model.join(model.rng.choice([5, 12, 30, 1000]) * GB)
        if step in (1, 3):
            model.fill(f"d{step}", model.rng.randint(1, step), 12, GB)
        if step >= 3:
            model.balance()
    assert model.left

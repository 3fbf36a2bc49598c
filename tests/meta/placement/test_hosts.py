"""No host stores a shard twice, whatever its number of processes."""

import random
from collections import Counter
from itertools import chain, count

import pytest

from dsdbd.meta import commands as c
from dsdbd.meta.placement import move_plans
from dsdbd.meta.placement.balancing import DiskRoom, plan_balancing, uneven_groups
from dsdbd.meta.state import hosts, lookups
from dsdbd.meta.state.shard_group_times import DAY_NS
from dsdbd.services.placement import replica_counts
from tests.helpers.examples import by_profile
from tests.meta.dialogue import Machine

ROOMY, FILLING = DiskRoom(10**9, 10**9, 0), DiskRoom(0, 10**9, 0)


class Hosts(Machine):
    def __init__(self, counts, replica_n, zones=""):
        super().__init__()
        self._names = (f"n{number}" for number in count())
        self.must(c.RaiseFeatureLevel(hosts.LEVEL))
        for position, processes in enumerate(counts):
            self.add(processes, zones[position : position + 1])
        self.must(c.CreateDatabase("d", c.PolicySpec("p", 0, replica_n, DAY_NS)), c.CreateShardGroups("d", "p", (0,)))

    def must(self, *commands):
        for command in commands:
            result = self.submit(command)
            assert result.ok, (command, result)

    def add(self, processes, zone=""):
        host = next(self._names)
        self.must(c.CreateDataNode(host, host, host), c.SetZone(host, zone))
        self.resize(host, processes)

    def resize(self, host, processes):
        self.must(c.SetProcesses(host, processes))
        present = {node.process for node in self.state.data_nodes if node.host == host}
        for number in set(range(1, processes + 1)) - present:
            name = next(self._names)
            self.must(c.CreateProcess(name, host, name, host, number))

    @property
    def shards(self):
        return [place.shard for place in lookups.stored_shards(self.state)]

    @property
    def sizes(self):
        return {shard.id: 1000 + shard.id % 7 * 100 for shard in self.shards}

    def begin(self, plan):
        self.must(*plan.commands(), *(c.RemoveShardOwner(*removal) for removal in plan.removals))

    def complete(self):
        self.must(*(c.CompleteMove(shard.id, copy.node) for shard in self.shards for copy in shard.incoming))

    def check(self):
        host_of = hosts.by_id(self.state)
        for shard in self.shards:
            arriving = [one.node for one in shard.incoming if host_of.get(one.replaces) != host_of[one.node]]
            held = [host_of[one] for one in (*shard.owners, *arriving)]
            assert len(held) == len(set(held)), shard


def random_command(rng, cluster):
    ids = list(hosts.by_id(cluster.state))
    node = rng.choice(ids)
    commands = [
        c.CreateShardGroups("d", "p", (rng.randrange(8) * DAY_NS,), tuple(rng.sample(ids, rng.randint(0, len(ids))))),
        c.UpdateRetentionPolicy("d", "p", replica_n=rng.randint(1, 4), shard_count=rng.choice([0, 0, 5])),
        c.SetDraining(node, rng.random() < 0.4),
        c.CancelMoves(node_id=node),
        *(c.Undrop(one.id) for one in cluster.state.dropped[:1]),
    ]
    if hosts.count(cluster.state.data_nodes) > 1:
        commands.append(c.DropDataNode(node, force=True))
    for shard in rng.sample(cluster.shards, min(1, len(cluster.shards))):
        commands += [
            c.BeginMoves((c.ShardMove(shard.id, node, rng.choice([0, *shard.owners])),)),
            c.AddShardOwner(shard.id, node),
            c.RemoveShardOwner(shard.id, node),
            c.DropShard(shard.id, DAY_NS),
            *(c.CompleteMove(shard.id, one.node) for one in shard.incoming),
        ]
    return rng.choice(commands)


def random_plan(rng, cluster):
    state, sizes = cluster.state, cluster.sizes
    one, other = rng.choices(state.data_nodes, k=2)
    down = [other.id] * (rng.random() < 0.2)
    disks = {node.id: FILLING if down and node.host == one.host else ROOMY for node in state.data_nodes}
    planners = [
        lambda: move_plans.plan_add(state, sizes, down, one.id, now_ns=0),
        lambda: move_plans.plan_drain(state, sizes, down, one.id),
        lambda: move_plans.plan_replace(state, sizes, down, other.id, one.id),
        lambda: move_plans.plan_rebalance(state, sizes, down, now_ns=4 * DAY_NS),
        lambda: move_plans.plan_restore(state, sizes, down, down),
        lambda: move_plans.plan_spread(state, sizes, down),
        lambda: move_plans.plan_surplus(state, sizes, disks),
        lambda: plan_balancing(state, sizes, disks, (), 4 * DAY_NS).moves,
    ]
    return rng.choice(planners)()


@pytest.mark.parametrize("seed", range(by_profile(quick=3, full=20)))
def test_no_history_gives_a_host_two_replicas(seed):
    rng = random.Random(seed)
    zones = rng.choice(["", "aabb", "abc"])
    cluster = Hosts([rng.randint(1, 4) for _ in range(rng.randint(1, 4))], rng.randint(1, 3), zones)
    for _ in range(120):
        match rng.randrange(20):
            case 0:
                cluster.add(rng.randint(1, 4), zones and rng.choice(zones))
            case 1:
                cluster.resize(rng.choice(cluster.state.data_nodes).host, rng.randint(1, 4))
            case 2:
                cluster.complete()
            case 3 | 4 | 5 | 6 | 7:
                cluster.begin(random_plan(rng, cluster))
            case _:
                assert "failed inside" not in str(cluster.submit(random_command(rng, cluster)))
        cluster.check()
    cluster.must(*(c.SetDraining(node.id, False) for node in cluster.state.data_nodes))
    cluster.must(c.FreeDropped(tuple(one.id for one in cluster.state.dropped)))
    for planner in (move_plans.plan_restore, move_plans.plan_spread) * 2:
        cluster.begin(planner(cluster.state, cluster.sizes, ()))
        cluster.complete()
    state = cluster.state
    assert not replica_counts.has_missing_replicas(state, ())
    assert not replica_counts.has_zone_imbalance(state, ())
    assert not any(lookups.shards_owned(state, node.id) for node in state.data_nodes if node.is_surplus)
    for place in lookups.all_shards(state):
        assert len(place.shard.owners) >= min(place.policy.replica_n, hosts.count(state.data_nodes))


@pytest.mark.parametrize(
    ("counts", "replica_n", "zones", "shards", "loads"),
    [
        ([4], 3, "", 4, {1}),
        ([4, 4], 3, "", 4, {1}),
        ([4, 4, 4], 2, "", 6, {1}),
        ([4, 2, 2], 2, "", 4, {1}),
        ([8, 1], 1, "", 9, {1}),
        ([8, 1], 2, "", 8, {1, 8}),
        ([2, 2, 2], 2, "aab", 4, {1, 2}),
    ],
)
def test_new_groups_use_all_processes_and_need_no_balancing(counts, replica_n, zones, shards, loads):
    cluster = Hosts(counts, replica_n, zones)
    held = Counter(chain.from_iterable(shard.owners for shard in cluster.shards))
    assert (len(cluster.shards), len(held), set(held.values())) == (shards, sum(counts), loads)
    assert not replica_counts.has_zone_imbalance(cluster.state, ())
    assert not list(uneven_groups(cluster.state, 0, (), ()))
    cluster.must(c.CreateShardGroups("d", "p", tuple(day * DAY_NS for day in range(10))))
    sizes = dict.fromkeys(cluster.sizes, 1000)
    assert not plan_balancing(cluster.state, sizes, dict.fromkeys(held, ROOMY), (), 0).moves.moves


def test_processes_share_the_free_space_of_their_host():
    cluster = Hosts([2], 1)
    cluster.must(c.CreateShardGroups("d", "p", tuple(day * DAY_NS for day in range(10))))
    cluster.add(4)
    disks = {node.id: ROOMY if node.id < 3 else DiskRoom(2500, 0, 0) for node in cluster.state.data_nodes}
    plan = plan_balancing(cluster.state, dict.fromkeys(cluster.sizes, 1000), disks, (), 20 * DAY_NS)
    assert sum(move.node_id >= 3 for move in plan.moves.moves) == 2

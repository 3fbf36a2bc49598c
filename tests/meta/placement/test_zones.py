"""A shard's replicas remain in different zones through all node operations."""

from __future__ import annotations

import random
from collections import Counter
from typing import TYPE_CHECKING

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdbd.meta import commands as c
from dsdbd.meta.placement import move_plans
from dsdbd.meta.placement.shard_owners import plan_group
from dsdbd.meta.placement.zones import shares, zones_of
from dsdbd.meta.state import encode_state, lookups
from tests.helpers.examples import examples
from tests.meta.dialogue import Machine
from tests.meta.placement.test_move_plans import HOUR_NS, MIB, carry_out, check_copies, join, loads, owners

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from dsdbd.meta.state import MetaState


def cluster(zones: Sequence[str], groups: int, copies: int) -> Machine:
    """Build a cluster with one data node per entry of ``zones`` and one retention policy with ``groups`` groups."""
    machine = Machine()
    machine.submit(c.RaiseFeatureLevel(2))
    for number, zone in enumerate(zones):
        join_zone(machine, f"n{number}", zone)
    machine.submit(c.CreateDatabase("d", c.PolicySpec(replica_n=copies, shard_group_duration_ns=HOUR_NS)))
    assert machine.submit(c.CreateShardGroups("d", "autogen", tuple(hour * HOUR_NS for hour in range(groups)))).ok
    return machine


def join_zone(machine: Machine, name: str, zone: str) -> int:
    number = join(machine, name)
    assert machine.submit(c.SetZone(name, zone)).ok
    return number


def crowded(state: MetaState, away: Collection[int] = ()) -> list[int]:
    """Return the shards with a replica that could move to a less used zone, excluding the nodes in ``away``."""
    zones, found = zones_of(state.data_nodes), []
    for shard_id, nodes in owners(state).items():
        held = Counter(zones[node] for node in nodes)
        free = {zones[node] for node in zones if node not in nodes and node not in away}
        if any(held[zone] + 1 < max(held.values()) for zone in free):
            found.append(shard_id)
    return found


zone_lists = st.lists(st.sampled_from("aaabbcd"), min_size=1, max_size=12)


@settings(max_examples=examples(100), deadline=None)
@given(zone_lists, st.integers(1, 5), st.integers(0, 10**6))
def test_owners_of_new_groups_are_in_different_zones(zones, replica_n, seed):
    places = dict(enumerate(zones, 1))
    copies = min(replica_n, len(zones))
    shards = plan_group(list(places), replica_n, seed, places)
    for nodes in shards:
        assert len(set(nodes)) == len(nodes) == copies
        held = Counter(places[node] for node in nodes)
        free = {places[node] for node in places if node not in nodes}
        assert all(held[zone] + 1 >= max(held.values()) for zone in free)
    wanted = shares(Counter(zones), copies)
    assert sum(wanted.values()) == pytest.approx(copies)
    for zone, count in Counter(places[node] for nodes in shards for node in nodes).items():
        assert abs(count - wanted[zone] * len(shards)) <= 1, "each zone has its share of the copies"


@settings(max_examples=examples(40), deadline=None)
@given(st.integers(1, 5), st.integers(2, 4), st.integers(1, 4), st.integers(0, 99))
def test_equal_zones_keep_load_even(per_zone, zones, copies, seed):
    places = {node: f"z{node % zones}" for node in range(per_zone * zones)}
    held = Counter(node for nodes in plan_group(list(places), copies, seed, places) for node in nodes)
    assert len({held[node] for node in places}) == 1


def test_owners_are_deterministic():
    """Each node computes the owners independently, so the result must not depend on the process."""
    places = {1: "a", 2: "a", 3: "b", 4: "b", 5: "c"}
    assert plan_group([1, 2, 3, 4, 5], 2, 2_600, places) == ((2, 3), (5, 1), (4, 5), (3, 2), (1, 4))


def test_zones_are_ignored_below_required_feature_level():
    """Older versions do not support zones, so placement uses zones only after all nodes support them."""
    old, new = Machine(), Machine()
    for machine, level in ((old, 1), (new, 2)):
        machine.submit(c.RaiseFeatureLevel(level))
        for number in range(6):
            join_zone(machine, f"n{number}", "ab"[number // 3])
        machine.submit(c.CreateDatabase("d", c.PolicySpec(replica_n=2, shard_group_duration_ns=HOUR_NS)))
        machine.submit(c.CreateShardGroups("d", "autogen", tuple(hour * HOUR_NS for hour in range(9))))
    assert crowded(old.state)
    assert not crowded(new.state)


@settings(max_examples=examples(20), deadline=None)
@given(zone_lists, st.integers(1, 8), st.integers(1, 4), st.integers(0, 10**6))
def test_all_plans_keep_replicas_in_different_zones(zones, groups, copies, seed):
    rng = random.Random(seed)
    machine = cluster(zones, groups, copies)
    sizes = {shard: rng.randint(1, 9) * MIB for shard in owners(machine.state)}
    assert not crowded(machine.state)
    away: set[int] = set()
    for turn in range(6):
        before, state = owners(machine.state), machine.state
        numbers = [node.id for node in state.data_nodes if node.id not in away]
        one = rng.choice(numbers)
        match rng.choice(["add", "drain", "replace", "restore", "rebalance"]):
            case "add":
                new = join_zone(machine, f"x{turn}", rng.choice("abcd"))
                plan = move_plans.plan_add(machine.state, sizes, away, new)
            case "replace" if len(numbers) > 1:
                plan = move_plans.plan_replace(state, sizes, away, one, rng.choice([n for n in numbers if n != one]))
            case "restore" if len(numbers) > copies:
                plan = move_plans.plan_restore(state, sizes, {one}, {one})
            case "drain":
                plan = move_plans.plan_drain(state, sizes, away, one)
            case _:
                plan = move_plans.plan_rebalance(state, sizes, away)
        carry_out(machine, plan)
        check_copies(before, owners(machine.state))
        carry_out(machine, move_plans.plan_spread(machine.state, sizes, away))
        check_copies(before, owners(machine.state))
        assert not crowded(machine.state)
        assert not move_plans.plan_spread(machine.state, sizes, away).moves


@settings(max_examples=examples(20), deadline=None)
@given(st.lists(st.integers(1, 5), min_size=2, max_size=4), st.integers(1, 3))
def test_assigning_zones_spreads_existing_replicas(nodes, copies):
    zones = [zone for zone, count in zip("abcd", nodes, strict=False) for _ in range(count)]
    machine = cluster([""] * len(zones), 6, copies)
    sizes = dict.fromkeys(owners(machine.state), MIB)
    for number, zone in enumerate(zones):
        machine.submit(c.SetZone(f"n{number}", zone))
    before = owners(machine.state)
    plan = move_plans.plan_spread(machine.state, sizes, ())
    assert {move.shard_id for move in plan.moves} == {*crowded(machine.state)}
    carry_out(machine, plan)
    check_copies(before, owners(machine.state))
    assert not crowded(machine.state)
    carry_out(machine, move_plans.plan_rebalance(machine.state, sizes, ()))
    assert not crowded(machine.state), "an even load comes second"


def test_unequal_zones_are_as_even_as_they_can_be():
    """With two replicas, the only node in zone b owns every shard, and the nodes in zone a share the rest."""
    machine = cluster("aaaab", 12, 2)
    sizes = dict.fromkeys(owners(machine.state), MIB)
    join_zone(machine, "new", "a")
    carry_out(machine, move_plans.plan_rebalance(machine.state, sizes, ()))
    load = loads(machine.state, sizes)
    assert load[5] == sum(sizes.values())
    others = [load[node] for node in load if node != 5]
    assert max(others) - min(others) <= 2 * MIB


def test_surplus_replicas_in_same_zone_are_removed_first():
    machine = cluster("aab", 6, 3)
    machine.submit(c.UpdateRetentionPolicy("d", "autogen", replica_n=2))
    carry_out(machine, move_plans.plan_surplus(machine.state, {}, {1, 2, 3}))
    assert all(3 in nodes for nodes in owners(machine.state).values())


def test_closed_nodes_keep_replicas_but_receive_none():
    machine = cluster("aabb", 6, 2)
    before = owners(machine.state)
    plan = move_plans.plan_drain(machine.state, {}, (), 1, closed=(2,))
    assert {move.node_id for move in plan.moves} <= {3, 4}
    carry_out(machine, plan)
    assert all(2 in nodes for shard, nodes in owners(machine.state).items() if 2 in before[shard])
    assert crowded(machine.state)
    assert not move_plans.plan_spread(machine.state, {}, (), closed=(1, 2)).moves
    assert lookups.shards_owned(machine.state, 1) == ()


def test_rebalance_moves_replicas_off_full_nodes():
    machine = cluster(["", ""], 8, 1)
    sizes = dict.fromkeys(owners(machine.state), MIB)
    new = join(machine, "new")
    plan = move_plans.plan_rebalance(machine.state, sizes, (), closed=(1,))
    assert {move.replaces for move in plan.moves} == {1, 2}
    assert {move.node_id for move in plan.moves} == {new}
    for plan in (
        move_plans.plan_add(machine.state, sizes, (), new, closed=(new,)),
        move_plans.plan_replace(machine.state, sizes, (), 1, new, closed=(new,)),
    ):
        assert "is not accepting shards: it is paused" in plan.refusals[0]
    (refusal,) = move_plans.plan_drain(machine.state, sizes, (2,), 1, closed=(new,)).refusals
    assert f"data node {new}, which is paused or full" in refusal


@pytest.mark.slow
def test_two_hundred_nodes_in_four_zones_share_the_load():
    machine = cluster("abcd" * 50, 10, 3)
    rng = random.Random(1)
    sizes = {shard: rng.randint(50, 100) * MIB for shard in owners(machine.state)}
    for number in range(8):
        join_zone(machine, f"new{number}", "abcd"[number % 4])
    plan = move_plans.plan_rebalance(machine.state, sizes, ())
    carry_out(machine, plan)
    assert not crowded(machine.state)
    for load in (loads(machine.state, sizes), loads(machine.state, dict.fromkeys(sizes, 1))):
        mean = sum(load.values()) / len(load)
        assert 0.9 * mean <= min(load.values()) <= max(load.values()) <= 1.1 * mean
    assert len(encode_state(machine.state)) < 30 * len(sizes) + 100 * len(machine.state.data_nodes)

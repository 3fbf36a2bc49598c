"""Placement in a simulated 50-node cluster: live replicas, even load, small metadata and rejected plans."""

import msgspec
import pytest

from dsdbd.meta import commands as c
from dsdbd.meta.placement import move_plans, shard_owners
from tests.sim import placement

METADATA_BYTES_PER_SHARD = 60
STEPS = 20


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "zones"), [(1, ""), (2, "abcd")])
def test_invariants_hold_on_fifty_nodes_for_weeks(seed, zones):
    figures = placement.run(seed, STEPS, zones=zones)
    assert figures.copied > 100
    assert figures.rebalances
    assert figures.dry_runs == 3 * STEPS
    assert figures.unbalanced <= placement.MAX_IMBALANCE
    assert 0 < figures.metadata_bytes_per_shard < METADATA_BYTES_PER_SHARD


def small(monkeypatch):
    monkeypatch.setattr(placement, "QUIET_DAYS", 2)
    simulation = placement.PlacementSimulation(3, nodes=8)
    for _ in range(24):
        simulation.tick(2 * placement.HOUR_NS)
    return simulation


def lose(simulation):
    simulation.fail(permanent=True)
    for _ in range(20):
        simulation.tick()
    simulation.fail(permanent=True)
    for _ in range(20):
        simulation.tick()


def test_the_simulation_detects_missing_restores(monkeypatch):
    simulation = small(monkeypatch)
    monkeypatch.setattr(move_plans, "plan_restore", lambda *_arguments, **_options: move_plans.MovePlan())
    with pytest.raises(placement.InvariantError, match="has no copy that is up"):
        for _ in range(3):
            lose(simulation)


def test_the_simulation_detects_two_replicas_on_one_node(monkeypatch):
    simulation = small(monkeypatch)
    monkeypatch.setattr(shard_owners, "plan_group", lambda nodes, *_others: ((nodes[0], nodes[0]),))
    with pytest.raises(placement.InvariantError, match="has a node twice"):
        for _ in range(48):
            simulation.tick(2 * placement.HOUR_NS)


def test_the_simulation_detects_uneven_load(monkeypatch):
    simulation = small(monkeypatch)
    for _ in range(4):
        simulation.join()
    monkeypatch.setattr(move_plans, "plan_rebalance", lambda *_arguments, **_options: move_plans.MovePlan())
    with pytest.raises(placement.InvariantError, match="from the mean"):
        simulation.rebalance()


def test_the_simulation_detects_an_owner_without_points(monkeypatch):
    simulation = small(monkeypatch)
    shard_id, node = next((min(node.held), node) for node in simulation.sim_nodes.values() if node.held)
    node.held.discard(shard_id)
    with pytest.raises(placement.InvariantError, match="an owner without its points"):
        simulation.apply_accepted(c.CreateDatabase("another"))
        simulation.tick()


def test_simulation_is_deterministic(monkeypatch):
    monkeypatch.setattr(placement, "QUIET_DAYS", 1)
    first, second = (placement.run(9, 6, nodes=9) for _ in range(2))
    without_time = ({**vars(figures), "plan_s": 0} for figures in (first, second))
    assert len({msgspec.json.encode(figures) for figures in without_time}) == 1

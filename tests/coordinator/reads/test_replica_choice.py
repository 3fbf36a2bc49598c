"""Which replicas node 1 trusts and prefers, given what it knows about itself and its peers."""

import asyncio
import time
from contextlib import closing

import pytest
from msgspec.structs import replace

from dsdbd.errors import ReplicaBehind, ShardUnavailable
from dsdbd.meta.state import DataNode, Shard
from dsdbd.replication.takeovers import PendingTakeover
from dsdbd.storage import ShardKey
from dsdbd.storage.shard.directory import TOMBSTONES_FILE
from tests.helpers.lone_node import lone_node, services_of, state_of
from tests.inprocess.cluster import run_simulated
from tests.storage.storage_model import open_store

KEY = ShardKey("d", "p", 7)
NEAR, FAR, PAUSED, RESUMED, DOWN, HINTED, NO_ZONE, UNKNOWN = range(2, 10)
PEERS = {
    NEAR: {"zone": "a"},
    FAR: {"zone": "b"},
    PAUSED: {"zone": "a", "paused_until_ns": 1 << 62},
    RESUMED: {"zone": "a", "paused_until_ns": 1},
    DOWN: {"zone": "a"},
    HINTED: {"zone": "a"},
    NO_ZONE: {},
}


@pytest.fixture
def run(tmp_path):
    """Call ``check`` with the node's view, shard 7, and a shard that only this node owns. ``facts`` concern shard 7."""

    async def main(check, owners, facts="", stranded=(), zone="a"):
        peers = tuple(DataNode(one, str(one) * 32, "", f"peer:{one}", **rest) for one, rest in PEERS.items())
        node = lone_node(tmp_path, state_of(Shard(7, owners), Shard(8, (1,)), data_nodes=peers))
        node.config = replace(
            node.config,
            cluster=replace(node.config.cluster, zone=zone, shard_mapper_timeout_s=6),
            anti_entropy=replace(node.config.anti_entropy, enabled="uncompared" in facts),
        )
        if "corrupt" in facts:
            (tmp_path / "data/d/p/7").mkdir(parents=True)
            (tmp_path / "data/d/p/7" / TOMBSTONES_FILE).write_bytes(b"corrupt")
        with closing(open_store(tmp_path)) as store:
            store.open_shards([] if "empty" in facts else [KEY])
            services = services_of(node, None if "closed" in facts else store)
            health = services.reader.health
            node.peers.set_down(f"peer:{DOWN}", "no response")
            services.handoff.note_lost_hints(HINTED, [KEY])
            services.detector.missed_writes.stranded = list(stranded)
            if "takeover" in facts:
                health.verdict._takeovers.by_shard[7] = PendingTakeover(Shard(7, (2,)), 2, {})
            if "crash" in facts:
                services.repair.crashed_coordinators._on_lost(2, 0)
            await check(health, node.shards.get(7), node.shards.get(8))
            await services.handoff.close()

    return lambda *args, **options: run_simulated(main(*args, **options))


@pytest.mark.parametrize(
    ("facts", "ranking"),
    [
        ("", [{1}, {NEAR, RESUMED}, {FAR, NO_ZONE}, {PAUSED}, {HINTED}, {DOWN}, {UNKNOWN}]),
        ("uncompared", [{PAUSED}, {1}, {HINTED}]),
        ("uncompared empty", [{PAUSED}, {1}, {HINTED}]),
        ("uncompared corrupt", [{HINTED}, {1}, {DOWN}]),
        ("corrupt", [{1}, {NEAR}]),
        ("takeover", [{PAUSED}, {1}, {HINTED}]),
        ("closed", [{HINTED}, {1}, {DOWN}]),
    ],
)
def test_order_in_which_owners_are_tried(run, facts, ranking):
    async def check(health, place, _):
        for at, best in enumerate(ranking):
            assert set(health.preferred_owners(place, sorted(set().union(*ranking[at:])))) == best

    run(check, tuple(set().union(*ranking)), facts)


def test_nodes_without_a_zone_are_not_near_each_other(run):
    async def check(health, place, _):
        assert list(health.preferred_owners(place, place.shard.owners)) == [FAR, NO_ZONE]

    run(check, (FAR, NO_ZONE), zone="")


@pytest.mark.parametrize(
    ("owners", "facts", "is_local"),
    [
        ((1, 2), "", True),
        ((2,), "", False),
        ((1, 2), "uncompared", False),
        ((1, 2), "crash", False),
        ((1,), "uncompared crash", True),
        ((1,), "takeover", False),
        ((1,), "closed", False),
    ],
)
def test_only_a_complete_replica_is_read_at_once(run, owners, facts, is_local):
    async def check(health, place, other):
        assert health.is_read_locally(place) == is_local
        assert health.are_read_locally([other, place], are_only_here=owners == (1,)) == is_local

    run(check, owners, facts)


@pytest.mark.parametrize(
    ("owners", "stranded", "is_stale", "is_clean"),
    [
        ((1, 2, 3), [{1, 2}], True, False),
        ((1, 2, 3), [{2, 3}], True, True),
        ((1, 2, 3), [{1, 4}, {2}], False, True),
        ((1, 2), [{1, 2}], True, False),
        ((1, 2), [{1}], False, True),
        ((1,), [{1, 2}], False, True),
    ],
)
def test_owners_that_missed_the_same_writes_are_distrusted_as_a_majority(run, owners, stranded, is_stale, is_clean):
    async def check(health, place, other):
        assert health.verdict.may_majority_be_stale([other, place]) == is_stale
        assert health.is_clean_locally(place) == is_clean
        assert await waited(health, [other, place], True) == (None if is_clean else ReplicaBehind, 0)

    run(check, owners, stranded=stranded)


async def waited(health, places, refuses):
    started_s = time.monotonic()
    (error,) = await asyncio.gather(health.wait_until_caught_up(places, refuse_behind=refuses), return_exceptions=True)
    return error and type(error), round(time.monotonic() - started_s, 1)


@pytest.mark.parametrize(
    ("facts", "refuses", "outcome"),
    [
        ("uncompared crash", True, (ReplicaBehind, 0)),
        ("uncompared crash", False, (None, 3)),
        ("crash", True, (ReplicaBehind, 3)),
        ("takeover", False, (ShardUnavailable, 3)),
    ],
)
def test_a_read_waits_for_missing_writes_for_half_of_its_timeout(run, facts, refuses, outcome):
    async def check(health, place, other):
        assert await waited(health, [other], refuses) == (None, 0)
        assert await waited(health, [other, place], refuses) == outcome

    run(check, (1, 2), facts)

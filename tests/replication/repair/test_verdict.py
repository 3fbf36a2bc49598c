"""Each kind of evidence yields its doubt, and each purpose tolerates the doubts that the manual lists."""

import asyncio
from contextlib import closing
from pathlib import Path

import pytest
from msgspec.structs import replace

from dsdbd.cluster.rpc.message_codec import encode
from dsdbd.coordinator.balancing.later_rows import copy_obstacle
from dsdbd.coordinator.downsampling.owner import serve_step
from dsdbd.coordinator.downsampling.requests import StepRequest
from dsdbd.errors import ShardUnavailable
from dsdbd.meta.state import DataNode, Shard
from dsdbd.replication.repair.doubts import TOLERATED, Doubt, Purpose, describe, intolerable
from dsdbd.replication.takeovers import PendingTakeover
from tests.helpers.lone_node import lone_node, services_of, state_of
from tests.inprocess.cluster import run_simulated
from tests.storage.storage_model import open_store

MANUAL = Path(__file__).parents[3] / "docs/concepts/replication.md"
PEERS = (DataNode(2, "2" * 32, "", "peer:2"),)


def documented():
    """Return the purposes that tolerate each doubt. The manual lists both in the order of their declaration."""
    section = MANUAL.read_text().split("## Incomplete replicas")[1].split("\n## ")[0]
    rows = [line.strip("| ").split(" | ")[1:] for line in section.splitlines() if line.startswith("|")][2:]
    return {
        doubt: {purpose for purpose, cell in zip(Purpose, row, strict=True) if cell == "yes"}
        for doubt, row in zip(Doubt, rows, strict=True)
    }


def test_the_table_has_every_pair_of_doubt_and_purpose():
    assert [purpose.value for purpose in Purpose] == list(range(len(Purpose)))
    assert {doubt: len(row) for doubt, row in TOLERATED.items()} == dict.fromkeys(Doubt, len(Purpose))
    assert not any("does not know" in describe(doubt, 7, 1) for doubt in Doubt)


def test_an_unknown_doubt_is_intolerable_for_every_purpose():
    assert [intolerable(purpose, ["cosmic_rays"]) for purpose in Purpose] == [["cosmic_rays"]] * len(Purpose)
    assert intolerable(Purpose.DEFAULT_READ, ["lost"]) == [], "a known doubt is recognized as a plain string"


def cause(doubt, services):
    """Create the evidence for a doubt about shard 7."""
    verdict, store = services.repair.verdict, services.storage.opened
    match doubt:
        case Doubt.CLOSED:
            services.storage.opened = None
        case Doubt.TAKEOVER | Doubt.STALLED_TAKEOVER:
            verdict._takeovers.by_shard[7] = PendingTakeover(Shard(7, (2,)), 2, {}, overdue=doubt != Doubt.TAKEOVER)
        case Doubt.MISSED_WRITES | Doubt.PENDING_HINTS:
            services.detector.missed_writes.are_reported = True
        case Doubt.UNCOMPARED:
            services.repair.suspect(shards={7})
        case Doubt.STALE_MAJORITY:
            services.detector.missed_writes.stranded = [{1, 2}]
        case Doubt.CRASHED_COORDINATOR:
            services.repair.crashed_coordinators._on_lost(2, 0)
        case Doubt.CORRUPT:
            store.quarantine.add(services.node.config.data.dir / "d/p/7/m/1.parquet", 7)
        case Doubt.LOST:
            services.node.config.meta.dir.mkdir(parents=True, exist_ok=True)
            services.storage.losses.add(incomplete=[7])


async def succeeds(awaitable):
    try:
        await awaitable
    except ShardUnavailable:
        return False
    return True


async def served_purposes(services, place):
    """Return the purposes whose own code accepts the replica. Backups decide on the coordinating node."""
    health, verdict = services.reader.health, services.repair.verdict
    is_open = services.storage.opened is not None
    is_readable = is_open and Doubt.CORRUPT not in verdict.doubts(place)  # The executor checks both.
    inspects = serve_step(services, encode(StepRequest("inspect", 7, 0, 0))) if is_open else None
    waits = [health.wait_until_caught_up([place], refuse_behind=refuses) for refuses in (True, False)]
    default, quorum = await asyncio.gather(*map(succeeds, waits))
    assert health.is_read_locally(place) == (default and is_open)
    assert health.are_read_locally([place], are_only_here=len(place.shard.owners) == 1) == (default and is_open)
    accepted = {
        Purpose.DEFAULT_READ: default and is_readable,
        Purpose.QUORUM_READ: quorum and is_readable,
        Purpose.BACKUP: not verdict.obstacles(Purpose.BACKUP, place),
        Purpose.REWRITE: is_open and not copy_obstacle(services, 7),
        Purpose.DOWNSAMPLING: is_open and await succeeds(inspects),
        Purpose.REMOVAL: is_readable and verdict.is_fit(Purpose.REMOVAL, 1),
    }
    return {purpose for purpose in Purpose if accepted[purpose]}


ONLY_REPLICATED = {Doubt.MISSED_WRITES, Doubt.UNCOMPARED, Doubt.STALE_MAJORITY, Doubt.CRASHED_COORDINATOR}
CASES = [(doubt, (1, 2)) for doubt in Doubt if doubt != Doubt.PENDING_HINTS]
CASES += [(doubt, (1,)) for doubt in Doubt if doubt not in ONLY_REPLICATED]


@pytest.mark.parametrize(("doubt", "owners"), CASES)
def test_every_doubt_against_every_purpose(tmp_path, doubt, owners):
    async def check():
        node = lone_node(tmp_path, state_of(Shard(7, owners), data_nodes=PEERS))
        node.config = replace(node.config, anti_entropy=replace(node.config.anti_entropy, enabled=True))
        with closing(open_store(tmp_path)) as store:
            services, place = services_of(node, store), node.shards.get(7)
            verdict, schedule = services.repair.verdict, services.repair._schedule
            schedule.set_pairs({7: owners[1:]}, 0)
            schedule.record_complete(7)
            assert verdict.doubts(place) == [] and await served_purposes(services, place) == set(Purpose)
            cause(doubt, services)
            assert verdict.doubts(place) == [doubt]
            assert verdict.doubts(place, ["other"]) == ([] if doubt == Doubt.CORRUPT else [doubt])
            assert {purpose for purpose in Purpose if not verdict.refusal(purpose, place)} == documented()[doubt]
            assert await served_purposes(services, place) == documented()[doubt]

    run_simulated(check())

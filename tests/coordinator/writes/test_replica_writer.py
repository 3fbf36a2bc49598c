"""A real coordinator, node 1, replicates a batch to peers whose responses are scripted, on a simulated clock."""

from __future__ import annotations

import asyncio
import time
from collections import defaultdict
from urllib.parse import parse_qs, urlsplit

import pytest
from msgspec.structs import replace
from structlog.testing import capture_logs

from dsdbd.cluster.rpc.channel import PeerUnreachable
from dsdbd.coordinator.writes.consistency import parse_consistency
from dsdbd.coordinator.writes.replica_writer import ShardWrite, WriteStats
from dsdbd.errors import DiskFull, DSDBError, FieldTypeConflict, NotOwner, OutcomeUnknown, VersionBehind
from dsdbd.meta.state.meta_state import DataNode, IncomingCopy, Shard
from dsdbd.model.encoding.batch_codec import decode_batch, encode_batch
from dsdbd.storage import ShardKey
from tests.helpers.lone_node import lone_node, services_of, state_of
from tests.inprocess.cluster import run_simulated
from tests.storage.storage_model import make_batch, open_store

BATCH = make_batch(1, [("h", 1, {"f": 1.0})])
NODES = range(1, 8)
AHEAD = 1 << 62
ERRORS = {
    "down": lambda: PeerUnreachable("down", sent=False),
    "lost": lambda: PeerUnreachable("lost", sent=True),
    "unknown": lambda: OutcomeUnknown("unknown"),
    "full": lambda: DiskFull("full"),
    "conflict": lambda: FieldTypeConflict("conflict"),
    "moved": lambda: NotOwner("moved"),
    "behind": lambda: VersionBehind("behind", AHEAD),
    "equal": lambda: VersionBehind("equal", BATCH.version),
    "bug": KeyError,
}


class Coordinator:
    """Node 1 and its network. A script such as ``"behind ok@2"`` lists a peer's responses and their delays in seconds.

    ``requests`` records for each peer whether it got the ``old`` or a ``raised`` version, or a ``hint``. A question
    mark means that the peer was asked to check the version.
    """

    def __init__(self, directory, scripts, *, moved_to=None, draining=()):
        self.scripts = {peer: script.split() for peer, script in scripts.items()}
        self.requests, self.versions = defaultdict(list), set()
        self.moved_to = moved_to
        peers = tuple(DataNode(peer, str(peer) * 32, "", f"peer:{peer}") for peer in NODES[1:])
        state = state_of(data_nodes=peers)
        nodes = tuple(replace(one, draining=one.id in draining) for one in state.data_nodes)
        self.node = lone_node(directory, replace(state, data_nodes=nodes))
        self.node.config = replace(self.node.config, cluster=replace(self.node.config.cluster, write_timeout_s=10))
        self.node.config.meta.dir.mkdir(parents=True)
        self.node.peers.call, self.node.metadata.barrier = self._respond, self._fetch_metadata
        self.services = services_of(self.node, open_store(directory) if scripts.get(1) == "ok" else None)
        self.writer = self.services.writer.replicas

    async def _respond(self, address, _method, path, body, **_):
        peer, query = int(address.removeprefix("peer:")), parse_qs(urlsplit(path).query)
        self.versions.add(version := decode_batch(body).version)
        kind = "hint" if "hint" in query else "old" if version == BATCH.version else "raised"
        self.requests[peer].append(kind + "?" * ("new" in query))
        response, _, delay_s = (self.scripts.get(peer) or ["ok"]).pop(0).partition("@")
        await asyncio.sleep(float(delay_s or 0))
        if response != "ok":
            raise ERRORS[response]()
        return b""

    async def _fetch_metadata(self, _timeout_s):
        if self.moved_to:
            databases = state_of(Shard(7, self.moved_to)).databases
            self.node.metadata.state = replace(self.node.metadata.state, index=2, databases=databases)

    async def write(self, level, *shards, database="d", is_new=True):
        """Return the outcome and its delay in the notation of the scripts."""
        parts = [ShardWrite(ShardKey(database, "p", one.id), one, BATCH, encode_batch(BATCH)) for one in shards]
        started_s, outcome = time.monotonic(), "ok"
        try:
            await self.writer.store(parts, parse_consistency(level), is_new=is_new)
        except DSDBError as error:
            outcome = "timeout" if error.message.startswith("timeout") else error.http_status
        return f"{outcome}@{round(time.monotonic() - started_s, 1):g}".removesuffix("@0")

    async def hinted(self):
        await self.writer.finish()
        assert not self.writer._background and not self.writer._in_flight
        return [peer for peer in NODES if self.services.handoff.queued_bytes(peer)]

    def sent(self):
        return {peer: " ".join(requests) for peer, requests in self.requests.items()}


@pytest.fixture
def run(tmp_path):
    async def main(check, scripts, options):
        errors = []
        asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context))
        coordinator = Coordinator(tmp_path, scripts, **options)
        await coordinator.services.handoff.open()
        try:
            await check(coordinator)
        finally:
            await coordinator.services.handoff.close()
            if store := coordinator.services.storage.opened:
                store.close()
        assert not errors

    return lambda check, scripts, **options: run_simulated(main(check, scripts, options))


@pytest.mark.slow_except(level=["all", "", "one"], hinted=[[], [2, 3], [1]])
@pytest.mark.parametrize(
    ("level", "owners", "outcome", "hinted"),
    [
        ("one", {2: "ok@1", 3: "ok@3", 4: "lost@5"}, "ok@1", [4]),
        ("quorum", {2: "ok@1", 3: "ok@3", 4: "ok@5"}, "ok@3", []),
        ("all", {2: "ok@1", 3: "ok@3", 4: "ok@5"}, "ok@5", []),
        ("all", {2: "ok", 3: "ok@15"}, "timeout@10", []),
        ("", {2: "ok", 3: "ok@1", 4: "down"}, "ok@1", [4]),
        ("", {2: "ok", 3: "ok@5"}, "ok@2", []),
        ("", {2: "ok@3", 3: "ok@5"}, "ok@3", []),
        ("one", {2: "down", 3: "full"}, "503", []),
        ("one", {2: "conflict", 3: "conflict"}, "400", []),
        *(("one", {2: "full", 3: error}, "504", [2, 3]) for error in ("lost", "unknown", "moved", "bug")),
        ("any", {2: "down"}, "ok", [2]),
        ("any", {2: "conflict"}, "400", []),
        ("any", {1: "closed"}, "503", []),
        ("one", {1: "closed", 2: "ok"}, "ok", [1]),
        ("quorum", {2: "ok", 3: "down"}, "ok", [3]),
        ("quorum", {2: "ok", 3: "conflict"}, "504", []),
        ("quorum", {2: "lost", 3: "down"}, "504", [2, 3]),
        ("quorum", {2: "ok", 3: "down", 4: "down"}, "504", [3, 4]),
        ("quorum", {2: "ok", 3: "ok", 4: "down", 5: "down"}, "ok", [4, 5]),
        ("quorum", {2: "ok", 3: "down", 4: "down", 5: "down"}, "504", [3, 4, 5]),
        ("one", {}, "503", []),
    ],
    ids=str,
)
def test_outcome_and_hints(run, level, owners, outcome, hinted):
    async def check(node):
        assert await node.write(level, Shard(7, tuple(owners))) == outcome
        assert await node.hinted() == hinted
        needs_repair = [3] if owners == {2: "ok", 3: "conflict"} else []
        assert list(node.services.handoff.lost_hints()) == needs_repair

    run(check, owners)


@pytest.mark.parametrize(("second", "outcome"), [((3,), "ok@1"), ((4,), "504"), ((), "504")])
def test_every_shard_must_be_stored(run, second, outcome):
    async def check(node):
        assert await node.write("one", Shard(7, (2,)), Shard(8, second)) == outcome

    run(check, {3: "ok@1", 4: "full"})


@pytest.mark.parametrize(("level", "other", "outcome"), [("any", "down", "503"), ("quorum", "ok", "504")])
def test_a_hint_on_a_draining_coordinator_does_not_count(run, level, other, outcome):
    async def check(node):
        assert await node.write(level, Shard(7, (2, 3))) == outcome

    run(check, {2: "down", 3: other}, draining=[1])


@pytest.mark.parametrize(("full", "outcome", "asked"), [([4], "ok", [4, 5]), ([4, 5, 6], "504", [4, 5, 6])])
def test_an_owner_offers_the_hint_to_three_other_nodes(run, full, outcome, asked):
    async def check(node):
        assert await node.write("quorum", Shard(7, (1, 2))) == outcome
        assert node.sent() == {2: "old?", **dict.fromkeys(asked, "hint")}

    run(check, {1: "ok", 2: "down", **dict.fromkeys(full, "full")}, draining=[3])


def test_internal_metrics_are_not_counted_and_get_no_hints(run):
    async def check(node):
        assert await node.write("quorum", Shard(8, (2, 3)), database="_internal") == "504"
        assert await node.hinted() == [] and set(node.writer.stats.figures().values()) == {0}
        assert await node.write("all", Shard(7, (1, 2, 3))) == "ok"
        assert node.writer.stats == WriteStats(point_req_local=1, point_req_remote=2)

    run(check, {1: "ok", 2: "down"})


@pytest.mark.parametrize(
    ("level", "scripts", "outcome", "sent", "hinted"),
    [
        ("all", ["ok ok@3", "behind@1"], "ok@4", ["old? raised"] * 2, []),
        ("", ["ok ok@1", "behind@0.5"], "ok@1.5", ["old? raised"] * 2, []),
        ("all", ["ok@1", "behind"], "ok@1", ["old? raised"] * 2, []),
        ("all", ["ok", "equal@1"], "ok@1", ["old? raised"] * 2, []),
        ("all", ["behind", "behind"], "ok", ["old? raised"] * 2, []),
        ("all", ["ok down@1", "behind@1 down"], "504@2", ["old? raised"] * 2, [2, 3]),
        ("all", ["ok@1 down", "behind down"], "504@1", ["old? raised"] * 2, [2, 3]),
        ("all", ["behind behind"], "503", ["old? raised"], []),
        ("one", ["ok", "behind@1"], "ok", ["old?", "old? old"], []),
        ("all", ["ok", "behind@11"], "timeout@10", ["old?", "old? old"], []),
    ],
    ids=str,
)
def test_a_rejected_version_is_raised_for_all_owners_while_the_client_waits(run, level, scripts, outcome, sent, hinted):
    async def check(node):
        assert await node.write(level, Shard(7, tuple(node.scripts))) == outcome
        assert await node.hinted() == hinted and node.sent() == dict(enumerate(sent, 2))
        assert node.writer.stats.point_req_remote == len(scripts)
        assert len(node.versions) <= 2
        assert (max(node.versions) > AHEAD) == ("raised" in sent[0] and "behind" in scripts[-1])

    run(check, dict(enumerate(scripts, 2)))


def test_a_copied_batch_keeps_its_version(run):
    async def check(node):
        assert await node.write("one", Shard(7, (2,)), is_new=False) == "503"
        assert node.sent() == {2: "old"}

    run(check, {2: "behind"})


@pytest.mark.parametrize(
    ("owners", "moved_to", "rejecting", "outcome", "asked"),
    [
        ((2, 3), (3, 4), [2], "ok", [2, 3, 4]),
        ((2, 3), (4, 5), [2, 3], "ok", [2, 3, 4, 5]),
        ((2, 3), (3,), [2], "504", [2, 3]),
        ((2,), (3, 4, 5), [2, 3, 4], "504", [2, 3, 4]),
    ],
)
def test_a_batch_follows_a_moved_shard_and_no_owner_counts_twice(run, owners, moved_to, rejecting, outcome, asked):
    async def check(node):
        assert await node.write("all", Shard(7, owners)) == outcome
        assert node.sent() == dict.fromkeys(asked, "old?")

    run(check, dict.fromkeys(rejecting, "moved"), moved_to=moved_to)


@pytest.mark.parametrize(
    ("level", "owner", "target", "outcome", "sent", "hinted"),
    [
        ("all", "ok@1", "ok@3", "ok@1", "old", []),
        ("all", "ok", "down@1", "ok", "old", [4]),
        ("all", "ok", "moved", "ok", "old", []),
        ("one", "lost", "ok", "504", "old", [2]),
        ("one", "down", "ok", "503", None, []),
        ("any", "down", "ok", "ok", None, [2]),
    ],
)
def test_a_transfer_target_gets_what_an_owner_may_have_but_does_not_count(
    run, level, owner, target, outcome, sent, hinted
):
    async def check(node):
        assert await node.write(level, Shard(7, (2,), (IncomingCopy(4, 2),))) == outcome
        assert await node.hinted() == hinted and node.sent().get(4) == sent

    run(check, {2: owner, 4: target})


def test_a_slow_owner_is_not_awaited_until_it_has_caught_up(run):
    async def check(node):
        shard = Shard(7, (2, 3))
        assert await asyncio.gather(node.write("", shard), node.write("", shard)) == ["ok@2"] * 2
        for outcome in ("ok", "ok", "ok@0.5"):
            assert await node.write("", shard) == outcome
            await asyncio.sleep(2)

    run(check, {3: "ok@3 ok@5 ok@0.5 ok@0.5 ok@0.5"})


@pytest.mark.parametrize(
    ("level", "suspects"),
    [("", [[4], [3, 4], [3, 4], []]), ("one", [[4], [4], [3, 4], []]), ("all", [[4], [4], [4], []])],
)
def test_owners_that_may_miss_a_write_are_known_until_it_is_stored_or_hinted(run, level, suspects):
    async def check(node):
        write = asyncio.create_task(node.write(level, Shard(7, (2, 3, 4))))
        await asyncio.sleep(0.5)
        for expected in suspects:
            assert [peer for peer in NODES if node.writer.may_miss_writes(peer)] == expected
            await asyncio.sleep(1)
        await write

    run(check, {3: "ok@3", 4: "down"})


@pytest.mark.parametrize(("delay_s", "waited_s"), [(0.5, 0.5), (60, 10)])
def test_shutdown_waits_for_the_remaining_owners_until_the_write_timeout(run, delay_s, waited_s):
    async def check(node):
        started_s = time.monotonic()
        await node.write("one", Shard(7, (2, 3)))
        await node.writer.finish()
        assert time.monotonic() - started_s == pytest.approx(waited_s, abs=0.1)

    run(check, {3: f"ok@{delay_s}"})


def test_a_slow_owner_is_awaited_for_half_of_a_short_timeout(run):
    async def check(node):
        config = node.node.config
        node.node.config = replace(config, cluster=replace(config.cluster, write_timeout_s=3))
        assert await node.write("", Shard(7, (2, 3))) == "ok@1.5"

    run(check, {3: "ok@5"})


def test_the_log_states_how_far_a_version_was_raised(run):
    async def check(node):
        batch = replace(BATCH, version=AHEAD - 60 * 10**9)
        part = ShardWrite(ShardKey("d", "p", 7), Shard(7, (2,)), batch, encode_batch(batch))
        with capture_logs() as events:
            await node.writer.store([part], None, is_new=True)
        assert [round(one["ahead_s"]) for one in events if "re-versioned" in one["event"]] == [60]

    run(check, {2: "behind"})

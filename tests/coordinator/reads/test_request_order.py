"""The reads and repairs that a coordinator requests from scripted owners, and the warnings that result."""

import asyncio
from contextlib import nullcontext

import pytest
from msgspec.structs import asdict

from dsdbd.cluster.rpc.message_codec import decode_request
from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.coordinator.reads.read_options import ReadLevel, ReadOptions, StaleRead
from dsdbd.coordinator.reads.scatter_gather import ReadRequest, ScatterGather, ShardsRequest
from dsdbd.errors import NotOwner, ReplicaBehind, ReplicaCorrupt, ShardUnavailable
from dsdbd.meta.state import DataNode, Shard
from dsdbd.replication.repair.messages import COMPLETE_PATH, CompleteRequest
from tests.helpers.lone_node import lone_node, services_of, state_of
from tests.inprocess.cluster import run_simulated

ERRORS = {"behind": ReplicaBehind, "corrupt": ReplicaCorrupt, "down": ShardUnavailable, "moved": NotOwner}
PEERS = tuple(DataNode(one, str(one) * 32, "", f"peer:{one}") for one in (2, 3, 4))
BOTH_BEHIND = ("2 others 6: behind", "3 others 6: behind")


@pytest.fixture
def read(tmp_path):
    """Read shards 6, 7 and so on, expect the given exchanges, and return the read options.

    An exchange has the form ``"owner request shards: response"``. With the response ``begun``, the response to the
    client starts during the request. With ``gone``, the owner is down and shard 6 has moved to node 4.
    """

    async def run(owners, *exchanges, error=None, reads=1, has_broken_link=False, **settings):
        shards = [Shard(number, one) for number, one in enumerate(owners, 6)]
        node = lone_node(tmp_path, state_of(*shards, data_nodes=PEERS))
        services, options, left = services_of(node), ReadOptions(**settings), list(exchanges)
        options.replica_choice = 0
        services.detector.has_broken_link = has_broken_link

        async def exchange(*request):
            expected, _, response = left.pop(0).partition(": ")
            assert " ".join(map(str, request)) == expected
            if response == "gone" or expected == "metadata":
                node.metadata.state = state_of(Shard(6, (4,)), index=2, data_nodes=PEERS)
            options.answer_begun |= response == "begun"
            await asyncio.sleep(3 * (response == "slow"))
            if kind := ERRORS.get(response.replace("gone", "down")):
                raise kind(response)
            return b"rows"

        def call(address, _method, path, body, **_):
            if path == COMPLETE_PATH:
                request = decode_request(body, CompleteRequest)
                return exchange(address[-1], "repair-all" if request.everyone else "repair", *request.shards)
            return exchange(address[-1], path.partition("?")[2][:-2], *decode_request(body, ReadRequest).shards)

        def read_locally(_part, places, _cancelled, when_behind):
            return exchange(1, when_behind[:-2], *(place.shard.id for place in places))

        node.peers.call, node.metadata.barrier = call, lambda _: exchange("metadata")
        scatter = ScatterGather(node, services.reader.health, services.repair.read_repair, read_locally)
        part = ShardsRequest(ReadRequest("show", "d", "p", []), tuple(node.shards.all().values()))
        with pytest.raises(error) if error else nullcontext():
            for _ in range(reads):
                await scatter.gather(part, Cancellation(options))
        assert not left
        return options

    return lambda *args, **options: run_simulated(run(*args, **options))


def test_remote_requests_are_sent_before_the_local_read_starts(read):
    read([(1,), (2,)], "2 repaired 7", "1 repaired 6")


def test_a_quorum_read_repairs_replicated_shards_once_from_a_majority(read):
    exchanges = ("2 repair 6", "2 repaired 6 7", "2 repaired 6 7")
    read([(2, 3), (2,)], *exchanges, reads=2, level=ReadLevel.QUORUM, has_broken_link=True)


@pytest.mark.parametrize("repair", ["repair", "repair-all"])
def test_a_replica_is_repaired_only_if_all_owners_are_behind(read, repair):
    options = read([(2, 3)], *BOTH_BEHIND, f"2 {repair} 6", "2 repaired 6", has_broken_link=repair == "repair-all")
    assert not options.message()


def test_a_failed_repair_causes_a_warning(read):
    assert "(down)" in read([(2, 3)], *BOTH_BEHIND, "2 repair 6: down", "2 repaired 6").unverified


def test_a_stale_replica_is_not_read_if_its_result_would_be_rejected(read):
    read([(2, 3)], *BOTH_BEHIND, "2 repair 6: down", "3 repair 6: down", error=StaleRead, allows_stale=False)


def test_a_read_is_repeated_if_it_ends_too_late_for_its_warning(read):
    exchanges = ("2 repair 6: slow", "2 repaired 6: begun", "2 repair 6: slow", "2 repaired 6")
    assert not read([(2, 3)], *BOTH_BEHIND, *exchanges, skips_slow_repair=True).message()


@pytest.mark.parametrize(
    "exchanges",
    [("2 others 6: gone",), ("2 others 6: moved", "metadata"), (*BOTH_BEHIND, "2 repair 6: moved", "metadata")],
)
def test_a_read_follows_a_moved_shard(read, exchanges):
    assert not read([(2, 3)], *exchanges, "4 repaired 6").message()


def test_only_the_corrupt_shard_of_a_request_is_salvaged(read):
    exchanges = ("2 repaired 6 7: corrupt", "2 repaired 6", "2 repaired 7: corrupt", "2 salvage 7")
    assert read([(2,), (2,)], *exchanges).unverified == "corrupt"


def test_a_stale_replica_is_preferred_to_a_corrupt_one(read):
    assert not read([(2, 3)], "2 others 6: corrupt", "3 others 6: behind", "3 repair 6", "3 repaired 6").message()


def test_all_shards_of_a_failed_owner_fail_over_together(read):
    read([(2, 3), (2, 3)], "2 others 6 7: down", "3 others 6 7")


@pytest.mark.parametrize(("first", "second"), [("corrupt", "down"), ("down", "corrupt")])
def test_the_first_omitted_shard_decides_whether_a_partial_result_is_stale(read, first, second):
    options = read([(2,)], f"2 repaired 6: {first}", allows_partial=True, allows_stale=False)
    assert first in options.missing[6] and options.omits_stale == (first == "corrupt")
    later = read([(2,)], f"2 repaired 6: {second}", **asdict(options))
    assert later.omits_stale == options.omits_stale


def test_a_failed_read_leaves_no_request_running(read):
    exchanges = ("2 repaired 6: down", "3 repair 7: slow", "3 repaired 7")
    read([(2,), (4, 3)], *exchanges, error=ShardUnavailable, level=ReadLevel.QUORUM)

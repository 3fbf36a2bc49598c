"""How often a coordinator asks an owner whose responses are scripted, and which error it finally reports."""

import asyncio

import pytest
from msgspec.structs import replace

from dsdbd import query
from dsdbd.cluster.rpc.message_codec import decode_request
from dsdbd.cluster.rpc.outcomes import UnknownReadKind
from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.coordinator.reads.read_options import StaleRead
from dsdbd.coordinator.reads.scatter_gather import ReadRequest, ScatterGather, ShardsRequest
from dsdbd.errors import NotOwner, Overloaded, ReplicaCorrupt, RequestError, ShardUnavailable
from dsdbd.meta.state import DataNode, Shard
from dsdbd.query.logical_plan import CallPlan, Ref, SelectPlan, Transform
from tests.helpers.lone_node import lone_node, services_of, state_of


@pytest.fixture
def read(tmp_path):
    """Read one shard, and return the result or error, the requests, and whether the query was cancelled."""

    async def run(errors, owners=(2, 3), kind="show", plan=None, level=4):
        peers = tuple(DataNode(one, str(one) * 32, "", f"peer:{one}") for one in (2, 3))
        node = lone_node(tmp_path, replace(state_of(Shard(7, owners), data_nodes=peers), feature_level=level))
        requests, cancelled, services = [], Cancellation(), services_of(node)

        async def respond(_address, _method, _path, body, **_):
            requests.append(decode_request(body, ReadRequest))
            if len(requests) <= len(errors):
                raise errors[len(requests) - 1](f"failure {len(requests)}")
            return b"rows"

        node.peers.call, node.metadata.barrier = respond, lambda _: asyncio.sleep(0)
        scatter = ScatterGather(node, services.reader.health, services.repair.read_repair, None)
        part = ShardsRequest(ReadRequest(kind, "d", "p", []), (node.shards.get(7),), plan)
        (result,) = await asyncio.gather(scatter.gather(part, cancelled), return_exceptions=True)
        return result, requests, cancelled()

    return lambda *args, **options: asyncio.run(run(*args, **options))


@pytest.mark.parametrize("errors", [[], [ShardUnavailable], [Overloaded], [NotOwner] * 11, [ReplicaCorrupt] * 2])
def test_read_succeeds_after_failures(read, errors):
    result, requests, is_cancelled = read(errors)
    assert (result, len(requests), is_cancelled) == ([b"rows"], len(errors) + 1, False)


@pytest.mark.parametrize(
    ("errors", "reported", "number"),
    [
        ([ShardUnavailable] * 2, ShardUnavailable, 2),
        ([Overloaded, ShardUnavailable], Overloaded, 2),
        ([StaleRead, Overloaded], StaleRead, 1),
        ([NotOwner] * 12, ShardUnavailable, 12),
        ([ReplicaCorrupt] * 4, ShardUnavailable, 4),
        ([RequestError], RequestError, 1),
        ([KeyError], KeyError, 1),
    ],
)
def test_read_fails_with_the_most_useful_error(read, errors, reported, number):
    error, requests, is_cancelled = read(errors)
    assert type(error) is reported and f"failure {number}" in str(error)
    assert (len(requests), is_cancelled) == (len(errors), reported in (RequestError, KeyError))


@pytest.mark.parametrize(("owners", "reason"), [((), "has no owner"), ((9,), "not registered")])
def test_shard_without_a_known_owner(read, owners, reason):
    assert reason in read([], owners)[0].message


@pytest.mark.parametrize(("kind", "language"), [("samples", "PromQL"), ("labels", "PromQL"), ("rows", "SQL")])
def test_an_old_owner_must_be_upgraded(read, kind, language):
    assert f"cannot serve {language}" in read([UnknownReadKind], (2,), kind)[0].message


@pytest.mark.parametrize("level", [2, 3])
def test_only_old_owners_receive_placeholders_for_transformations(read, level):
    call = CallPlan("mean", Ref("v", "float"), transforms=[Transform("moving_average", 3)], lead=3)
    plan = SelectPlan(0, 99, [], [], [], [call], [], interval_ns=10)
    assert plan != plan.for_owners()
    _, (request,), _ = read([], kind="select", plan=plan, level=level)
    assert request.argument == query.encode_plan(plan if level == 3 else plan.for_owners())

"""What a node reports to the leader of balancing, and what it copies on request."""

import time

import pytest

from dsdbd.coordinator.balancing.survey import SurveyRequest, survey
from dsdbd.errors import Unavailable
from dsdbd.meta.commands import CreateShardGroups, EndShardGroup, PrepareSuccessor
from dsdbd.replication.transfer.file_server import tree_bytes
from dsdbd.storage.blocks.tombstone import decode_tombstones
from tests.rules.balancing.growing import WEEK_S, Growing, data_id


@pytest.fixture
def world(cluster):
    return Growing(cluster, 1)


def ask(node, **request):
    def send(services):
        state = services.node.metadata.state
        return survey(services.node, state.data_nodes, SurveyRequest(state.index, **request))

    return node.call(send)[data_id(node)]


def test_a_node_reports_only_when_it_has_the_metadata_of_the_leader(world):
    def send(services):
        state = services.node.metadata.state
        return survey(services.node, state.data_nodes, SurveyRequest(state.index + 100))

    with pytest.raises(Unavailable, match="cannot report its shards"):
        world.first.call(send)


def test_sizes_include_unflushed_rows_and_only_past_shards_are_flushed(world):
    world.write(-WEEK_S, 0)
    node, ids = world.first, [shard.id for shard in world.shards()]

    def on_disk():
        return node.call(lambda services: [tree_bytes(services.storage.require().shard(one).directory) for one in ids])

    plain, before = ask(node), on_disk()
    assert (plain.sizes, plain.has_hints, plain.disk.free, plain.disk.total) == ({}, False, 1 << 39, 1 << 40)
    heads = node.call(lambda services: [services.storage.require().shard(one).head_bytes for one in ids])
    sizes = ask(node, measures=True).sizes
    assert on_disk() == before
    assert all(size < sizes[one] < size + head for one, size, head in zip(ids, before, heads, strict=True))
    sizes = ask(node, measures=True, flushes=True).sizes
    assert sizes[ids[0]] == on_disk()[0] > before[0] and on_disk()[1] == before[1]


def test_the_successor_gets_exactly_the_rows_and_tombstones_from_its_start(world):
    node, end_ns = world.first, time.time_ns() + 600 * 10**9
    lines = [f"m{name:02} v={at} {end_ns + at}" for name in range(70) for at in (-1, 0, 1)]
    assert node.write("\n".join(lines), db="d").status == 204
    node.rows(f"DELETE FROM m00 WHERE time < {end_ns}; DELETE FROM m01 WHERE time <= {end_ns}", db="d")
    (shard,), successor = world.shards(), CreateShardGroups("d", "autogen", (end_ns,))
    request = {"copied": {data_id(node): [shard.id]}, "checked": (shard.id,)}
    assert "was cancelled" in ask(node, **request).obstacles[shard.id]

    index = node.call(lambda services: services.node.metadata.propose(PrepareSuccessor(successor))).index
    found = ask(node, **request)
    assert not found.obstacles
    tombstones = decode_tombstones(found.tombstones[shard.id])
    assert [(one.measurement, one.min_ns, one.max_ns) for one in tombstones] == [("m01", end_ns, end_ns)]
    node.call(lambda services: services.node.metadata.propose(EndShardGroup(index, (shard,), successor)))
    series = node.query(f"SELECT count(v) FROM /m/ WHERE time >= {end_ns}", db="d")["results"][0]["series"]
    assert [one["values"][0][1] for one in series] == [2, 1] + [2] * 68

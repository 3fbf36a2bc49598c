"""A query is relayed only to a responsive process that has the newest points of all its series."""

import asyncio
import socket

import pytest
from msgspec.structs import replace

from dsdbd.http.api.influxql.relay.asking import AskingLink
from dsdbd.http.api.influxql.relay.messages import Request
from dsdbd.http.api.influxql.relay.router import Router
from dsdbd.http.api.influxql.relay.single_shard import newest_shard
from dsdbd.meta.state import Database, DataNode, Partition, RetentionPolicy, Shard, ShardGroup
from dsdbd.meta.state.partitions import placement_hash
from tests.helpers.lone_node import lone_node, services_of, state_of
from tests.query.query_engine import parse_one

BY_HOST, OLD, NEW = Partition("host"), 10**18, 11 * 10**17
HOSTS = {placement_hash(BY_HOST)(f"m,host={name}".encode()) % 2: name for name in "abcdefgh"}
"""A host for the first and for the second shard of a group."""


def two_groups(owners=(2,), index=1):
    groups = tuple(
        ShardGroup(at, start, end, (Shard(at, (1, 2)), Shard(at + 1, owners)), partition=BY_HOST)
        for at, start, end in ((10, OLD, NEW), (20, NEW, 2**62))
    )
    policies = {"p": RetentionPolicy("p", 0, 1, 1, groups), "empty": RetentionPolicy("empty", 0, 1, 1)}
    state = state_of(index=index, data_nodes=(DataNode(2, "2" * 32, "127.0.0.1:3", "127.0.0.1:4"),))
    return replace(state, databases={"d": Database("d", "p", policies)})


@pytest.mark.parametrize(
    ("text", "database", "policy", "shard_id"),
    [
        ("SELECT v FROM m WHERE host = '{0}'", "d", "", 20),
        ("SELECT v FROM m WHERE host = '{1}'", "d", "p", 21),
        (f"SELECT v FROM m WHERE host = '{{1}}' AND time < {NEW}", "d", "", 11),
        ("SELECT v FROM d.p.m WHERE host = '{1}'", "other", "empty", 21),
        ("SHOW TAG VALUES WITH KEY = dc WHERE host = '{1}'", "d", "", 21),
        ("SHOW TAG VALUES ON d WITH KEY = dc WHERE host = '{0}'", "other", "", 20),
        ("SELECT v FROM m WHERE host = '{0}' OR host = '{1}'", "d", "", None),
        ("SELECT v FROM m WHERE host = '{0}'", "d", "empty", None),
        ("SELECT v FROM m WHERE host = '{0}'", "other", "", None),
        ("SELECT v INTO n FROM m WHERE host = '{0}'", "d", "", None),
        ("SHOW DATABASES", "d", "", None),
    ],
)
def test_the_newest_shard_of_a_statement(text, database, policy, shard_id):
    place = newest_shard(parse_one(text.format(HOSTS[0], HOSTS[1])), two_groups(), NEW, database, policy)
    assert (place and place.shard.id) == shard_id


def test_the_route_follows_the_metadata_and_the_state_of_the_link(tmp_path):
    async def check():
        node = lone_node(tmp_path, two_groups())
        router = Router(services_of(node), None)

        def route(position, database="d"):
            text = f"SELECT v FROM m WHERE host = '{HOSTS[position]}'"
            return router.link_for(parse_one(text), {"q": text, "db": database})

        assert route(1) is None
        link = router.links["127.0.0.1:4"] = AskingLink()
        assert [route(1), route(0), route(1, "other"), route(1)] == [link, None, None, link]
        for index, (owners, expected) in enumerate([((1,), None), ((), None), ((2,), link)], 2):
            node.metadata.state = two_groups(owners, index)
            assert route(1) is expected
        link.is_usable = False
        assert route(1) is None

    asyncio.run(check())


def test_a_stopping_process_finishes_the_queries_of_others_and_closes_its_links(tmp_path):
    async def check():
        node, finished = lone_node(tmp_path, two_groups()), []

        async def answer(_, request):
            started.set()
            await asyncio.sleep(0.01)
            finished.append(request.id)

        started, router = asyncio.Event(), Router(services_of(node), answer)
        await node.siblings.on_sockets("itself", *socket.socketpair())
        link = router.links["itself"]
        link.send(Request(7, 1, {}, None, ("GET", "", "", "", "", False)))
        await asyncio.wait_for(started.wait(), 20)
        await router.stop(20)
        assert (finished, link.transport.is_closing()) == ([7], True)

    asyncio.run(check())

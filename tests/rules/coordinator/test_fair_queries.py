"""A user whose queries occupy a node does not block the queries of other users."""

from __future__ import annotations

import asyncio
import threading

import pytest

from dsdbd.coordinator.services import Services
from dsdbd.limits import MAX_PEER_CONNECTIONS
from dsdbd.query_tracking import running_queries
from dsdbd.system.process.query_job import Tenant
from tests.inprocess.cluster import InProcessCluster, Node
from tests.live.daemons import wait_until

PASSWORD = "secret"
QUERIES = {
    "influxql": ("/query", {"q": "SELECT median(value), mode(value) FROM m"}),
    "promql": ("/prometheus/d/api/v1/query", {"query": "sum(sum_over_time(m[1d]))", "time": "70000"}),
    "sql": ("/sql", {"q": "SELECT sum(value) FROM m"}),
}


def start(cluster: InProcessCluster, *settings: str) -> Node:
    node = cluster.add(settings={"http": ["auth-enabled = true"], "cluster": settings}).start()
    node.rows(f"CREATE USER analyst WITH PASSWORD '{PASSWORD}' WITH ALL PRIVILEGES")
    login = {"u": "analyst", "p": PASSWORD}
    node.rows(f"CREATE USER viewer WITH PASSWORD '{PASSWORD}' WITH ALL PRIVILEGES", **login)
    node.rows("CREATE DATABASE d WITH REPLICATION 1", **login)
    too_many_for_the_event_loop = "\n".join(f"m value={at} {at}" for at in range(70_000))
    assert node.write(too_many_for_the_event_loop, db="d", precision="s", **login).status == 204
    return node


def succeeds(node: Node, user: str, language: str = "influxql") -> bool:
    path, params = QUERIES[language]
    response = node.get(path, db="d", u=user, p=PASSWORD, timeout_s=120, **params)
    return response.status == 200 and b"error" not in response.body


def occupy_threads(services: Services) -> threading.Event:
    """Give all query threads to the analyst until the returned event is set."""
    is_done, job = threading.Event(), services.node.scheduler.begin(Tenant("analyst", "d"))
    work = asyncio.gather(*(services.reader.work(is_done.wait) for _ in range(20)))
    work.add_done_callback(lambda _: services.node.scheduler.end(job))
    return is_done


def wait_for_queries(node: Node, count: int) -> None:
    wait_until(lambda: node.call(lambda services: services.queries.stats()["queriesActive"]) == count, "queries wait")


@pytest.mark.slow
@pytest.mark.parametrize("is_remote", [False, True])
def test_a_panel_overtakes_the_reports_of_another_user(cluster: InProcessCluster, is_remote: bool) -> None:
    owner = start(cluster)
    node = cluster.add(join=[owner.meta_address], settings=owner.settings).start() if is_remote else owner
    assert succeeds(node, "analyst")
    is_done = owner.call(occupy_threads)
    languages = ["influxql", "promql"] * (MAX_PEER_CONNECTIONS // 2 + 1)
    reports = [cluster.background(succeeds, node, "analyst", language) for language in languages]
    wait_for_queries(node, len(reports))
    assert all(succeeds(node, "viewer", language) for language in QUERIES)
    cluster.advance(2 * node.call(lambda services: services.node.config.cluster.shard_mapper_timeout_s))
    assert not any(report.done() for report in reports)
    owner.call(lambda _: is_done.set())
    assert all(report.result() for report in reports)


@pytest.mark.slow
@pytest.mark.parametrize("encryption", ["never", "always"])
def test_large_concurrent_responses_arrive_intact(cluster: InProcessCluster, encryption: str) -> None:
    owner = start(cluster, f'encryption = "{encryption}"')
    node = cluster.add(join=[owner.meta_address], settings=owner.settings).start()

    def results(one: Node) -> list[bytes]:
        queries = QUERIES["influxql"], QUERIES["promql"]
        return [one.get(path, db="d", u="viewer", p=PASSWORD, **params).body for path, params in queries]

    expected = results(owner)
    assert b"34999.5" in expected[0]
    assert list(cluster.map(results, [node] * 4)) == [expected] * 4


@pytest.mark.parametrize("is_configured", [False, True])
def test_another_user_can_exceed_only_the_built_in_limit(
    cluster: InProcessCluster, monkeypatch: pytest.MonkeyPatch, is_configured: bool
) -> None:
    monkeypatch.setattr(running_queries, "MAX_RUNNING_QUERIES", 4)
    node = start(cluster, f"max-concurrent-queries = {4 if is_configured else 0}")
    is_done = node.call(occupy_threads)
    reports = [cluster.background(succeeds, node, "analyst") for _ in range(4)]
    wait_for_queries(node, 4)
    assert [succeeds(node, user) for user in ("analyst", "viewer")] == [False, not is_configured]
    node.call(lambda _: is_done.set())
    assert all(report.result() for report in reports)

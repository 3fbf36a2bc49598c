"""A PromQL query can be interrupted while it computes."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.live.daemons import wait_until
from tests.reference.promql.servers import database_api
from tests.rules.promql.test_api import send_every_way

pytestmark = pytest.mark.slow
ENDLESS = "max_over_time(quantile_over_time(0.5, vector(time())[5d:1s])[5d:1s])"
"""A query that computes for hours with little memory."""


def start(cluster, setting):
    node = cluster.add(settings={"cluster": [setting]}).start()
    node.rows("CREATE DATABASE promql_d")
    return node, database_api(node.url(""), "promql_d")


def test_query_is_listed_logged_and_killed(cluster):
    node, api = start(cluster, 'log-queries-after = "100ms"')
    with ThreadPoolExecutor() as threads:
        running = threads.submit(api.post, "query", query=ENDLESS)
        (row,) = wait_until(lambda: [one for one in node.rows("SHOW QUERIES") if one[1] == ENDLESS], "it is listed")
        assert row[2] == api.database
        wait_until(lambda: any("slow query" in one and row[2] in one for one in node.log.split("\n")), "it is logged")
        node.rows(f"KILL QUERY {row[0]}")
        assert (running.result().status, running.result().json["errorType"]) == (499, "canceled")


def test_timeouts(cluster):
    _, api = start(cluster, 'query-timeout = "1s"')
    response = send_every_way(api, "query", {"query": ENDLESS, "timeout": "10ms"})
    assert (response.status, response.json["status"], response.json["errorType"]) == (503, "error", "timeout")
    assert "timeout parameter" in response.json["error"]
    assert "query-timeout" in api.instant(ENDLESS, 1000).text

"""Relayed queries survive the failure of a process, and end when their client or an operator ends them."""

from __future__ import annotations

import contextlib
import http.client
import itertools
import json
import os
import signal
import urllib.parse

import pytest

from tests.live.daemons import Cluster, Daemon, wait_until
from tests.live.supervisor.services import PATIENT, ask, each_process

pytestmark = pytest.mark.slow
HOSTS = "abcdefgh"
ROWS = 900_000
RANGE = f"time >= 1700000000s AND time < {1700000000 + ROWS}s"
EXPORT = f"SELECT max(v) FROM m WHERE host = '{{}}' AND {RANGE} GROUP BY time(1s)"


def load(daemon, replicas=1):
    daemon.rows(f"CREATE DATABASE d WITH REPLICATION {replicas} PARTITION BY host")
    lines = "\n".join(f"m,host={name} v=1 1700000000" for name in HOSTS)
    wait_until(
        lambda: daemon.write(lines, db="d", precision="s", consistency="all").status == 204, "the write succeeds", 90
    )


@pytest.fixture(scope="module")
def service(tmp_path_factory):
    daemon = Daemon(tmp_path_factory.mktemp("relay"), processes=2, settings=PATIENT)
    try:
        load(daemon.start())
        yield daemon
    finally:
        daemon.kill()


def exports(daemon):
    return [row[0] for row in daemon.rows("SHOW QUERIES") if "max(v)" in row[1]]


@contextlib.contextmanager
def relayed_export(daemon, **params):
    """Yield the unread response to a query that process 1 has relayed to process 2, and the ID of the query."""
    for name in itertools.islice(itertools.cycle(HOSTS), 80):
        wait_until(lambda: not exports(daemon), "the abandoned query ends", 90)
        with each_process(daemon) as (first, _):
            first.request("GET", "/query?" + urllib.parse.urlencode({"db": "d", "q": EXPORT.format(name), **params}))
            with first.getresponse() as response:
                if len(found := exports(daemon)) == 1 and found[0] % 100 == 2:
                    yield response, found[0]
                    return
    pytest.fail("no query was relayed")


def test_a_large_response_waits_for_its_client(service):
    with relayed_export(service) as (response, _):
        assert len(json.load(response)["results"][0]["series"][0]["values"]) == ROWS
    wait_until(lambda: not exports(service), "the query ends", 30)


@pytest.mark.parametrize("params", [{}, {"pretty": "true"}], ids=["fast path", "aiohttp"])
def test_a_query_ends_with_its_client(service, params):
    with relayed_export(service, **params):
        pass
    wait_until(lambda: not exports(service), "the query ends", 30)


def test_a_stalled_query_can_be_killed(service):
    with relayed_export(service) as (response, qid):
        service.rows(f"KILL QUERY {qid}")
        wait_until(lambda: not exports(service), "the query ends", 30)
        with contextlib.suppress(http.client.IncompleteRead, ConnectionError):
            assert json.load(response)["results"][0]["error"] == "query interrupted"


def test_a_crash_breaks_the_response_and_the_new_process_is_connected(service):
    with relayed_export(service) as (response, _):
        os.kill(pid := service.process_ids()[2], signal.SIGKILL)
        with pytest.raises((http.client.IncompleteRead, ConnectionError)):
            response.read()
    wait_until(lambda: service.process_ids().get(2, pid) != pid, "the process is restarted", 90)
    with each_process(service), relayed_export(service) as (response, _):
        assert response.status == 200


def test_another_host_answers_for_a_stopped_process(tmp_path):
    with contextlib.closing(Cluster(tmp_path)) as cluster:
        daemon = cluster.add(processes=2).start()
        cluster.add(join=[daemon.meta_address]).start()
        load(daemon, replicas=2)
        with relayed_export(daemon), each_process(daemon) as (first, _):
            os.kill(daemon.process_ids()[2], signal.SIGSTOP)
            for name in HOSTS:
                assert (
                    ask(first, f"SELECT sum(v) FROM m WHERE host = '{name}'", db="d")["series"][0]["values"][0][1] == 1
                )

"""Import definitions on a cluster where some of the objects already exist."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from dsdb_cli.importing.definitions import define
from dsdb_cli.importing.source import InputProblem, Note
from dsdb_cli.server.client import Client
from dsdb_cli.server.endpoint import Endpoint
from tests.live.daemons import Daemon

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Daemon]:
    daemon = Daemon(tmp_path_factory.mktemp("cluster")).start()
    try:
        yield daemon
    finally:
        daemon.kill()


@pytest.fixture
def client(cluster: Daemon) -> Iterator[Client]:
    made = Client(Endpoint(cluster.host, cluster.http_port))
    yield made
    made.close()


def test_retention_policies_are_added_to_existing_database(cluster: Daemon, client: Client) -> None:
    assert define(client, "CREATE DATABASE d WITH REPLICATION 2 NAME first") is None
    for _ in range(2):
        assert define(client, "CREATE DATABASE d WITH NAME first") is None
        assert define(client, "create database d with name second;") is None
        assert define(client, 'CREATE DATABASE "d" WITH DURATION 4w SHARD DURATION 1d NAME "third"') is None
        assert define(client, 'CREATE RETENTION POLICY "fourth" ON "d" DURATION INF SHARD DURATION 2d') is None
        assert define(client, "CREATE RETENTION POLICY fifth ON d DURATION INF REPLICATION 1") is None
    assert cluster.rows("SHOW RETENTION POLICIES ON d") == [
        ["first", "0s", "168h0m0s", 2, True],
        ["second", "0s", "168h0m0s", 2, False],
        ["third", "672h0m0s", "24h0m0s", 2, False],
        ["fourth", "0s", "48h0m0s", 2, False],
        ["fifth", "0s", "168h0m0s", 1, False],
    ]


def test_existing_objects_are_left_unchanged(cluster: Daemon, client: Client) -> None:
    cluster.query("CREATE DATABASE e")
    cluster.query("CREATE RETENTION POLICY p ON e DURATION 4w REPLICATION 1")
    cluster.query("CREATE USER u WITH PASSWORD 'x'")
    statement = 'CREATE RETENTION POLICY "p" ON "e" DURATION 8w'
    assert define(client, statement) == Note(f"retention policy already exists and was left unchanged: {statement}")
    told = define(client, "CREATE USER u WITH PASSWORD 'y'")
    assert told == Note("user already exists and was left unchanged: CREATE USER u")


def test_the_database_of_a_policy_is_created(cluster: Daemon, client: Client) -> None:
    assert define(client, 'CREATE RETENTION POLICY "p" ON "f g" DURATION INF REPLICATION 1') is None
    assert [row[0] for row in cluster.rows('SHOW RETENTION POLICIES ON "f g"')] == ["autogen", "p"]


def test_rejected_statement_is_reported(client: Client) -> None:
    assert define(client, "CREATE RETENTION POLICY p ON nope DURATION 1x REPLICATION 1") == InputProblem(
        "CREATE RETENTION POLICY p ON nope DURATION 1x REPLICATION 1",
        "error parsing query: invalid duration at line 1, char 44",
    )

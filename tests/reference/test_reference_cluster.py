"""Runs a sample of the reference statements on every node of a three-node cluster, with one and two replicas."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.helpers.examples import by_profile
from tests.live.daemons import Cluster
from tests.reference.servers.compare import difference
from tests.reference.servers.influxd import needs_influxd
from tests.reference.servers.pair import Connection, Pair
from tests.reference.statements.dataset import SETUP
from tests.reference.statements.intended_table import is_intended
from tests.reference.statements.notation import tables
from tests.rules.http.servers import dsdbd_settings

ELSEWHERE = frozenset({"statements_ddl", "show_cardinality", "parse_errors", "forecasts"})
"""Statement tables that are skipped because they read no points, change metadata, or are slow."""
SAMPLE = by_profile(quick=100, full=300)
NODES = 3

pytestmark = [pytest.mark.slow, pytest.mark.debian, needs_influxd]


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Connection]]:
    root: Path = tmp_path_factory.mktemp("cluster")
    cluster = Cluster(root)
    connections: list[Connection] = []
    try:
        daemons = cluster.grow(NODES, settings=dsdbd_settings(auth=False))
        connections = [Connection(daemon.host, daemon.http_port) for daemon in daemons]
        yield connections
    finally:
        for connection in connections:
            connection.close()
        cluster.close()


def fill(nodes: list[Connection], copies: int) -> None:
    """Recreate the databases with ``copies`` replicas of each shard. The last node coordinates the writes."""
    for database in ("d", "e"):
        assert nodes[0].query(f"drop database {database}").status == 200
    nodes[-1].fill([f"{SETUP[0]} WITH DURATION INF REPLICATION {copies} NAME autogen", *SETUP[1:]])


@pytest.mark.parametrize("copies", [1, 2])
def test_every_cluster_node_matches_influxdb(pair: Pair, nodes: list[Connection], copies: int) -> None:
    fill(nodes, copies)
    requests = [(statement, rule.parameters) for rule in tables(exclude=ELSEWHERE) for statement in rule.statements]
    step = len(requests) // SAMPLE
    report = []
    for node, (statement, parameters) in zip(itertools.cycle(nodes), requests[copies::step], strict=False):
        theirs = pair.theirs.query(statement, **parameters)
        ours = node.query(statement, **parameters)
        found = difference(ours, theirs)
        if found and not is_intended(statement, ours, theirs):
            report.append(f"{statement}\n    {found}")
    assert not report, f"{len(report)} differ:\n" + "\n".join(report)

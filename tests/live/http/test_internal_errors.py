"""Python tracebacks go to the daemon log and never to a client."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.live.daemons import META_ONLY, Cluster, Daemon, free_port
from tests.live.pgsql.wire import Wire, fields

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.slow

FUNCTIONS = """
def failing(number: float) -> float:
    raise ValueError("no such sensor")
"""
BROKEN_SCANS = """
from dsdbd.storage.reading.shard_scan import SelectedSeries

def broken(*_, **__):
    raise RuntimeError("injected fault")

SelectedSeries.scan = SelectedSeries.scan_small = broken
"""
INTERNAL = "internal error; see the daemon log for details"


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Daemon]]:
    """A data node whose scans fail, and a node that has to read from it."""
    cluster = Cluster(tmp_path_factory.mktemp("nodes"))
    file = cluster.root / "functions.py"
    file.write_text(FUNCTIONS)
    site = tmp_path_factory.mktemp("site")
    (site / "sitecustomize.py").write_text(BROKEN_SCANS)
    try:
        port = free_port()
        settings = {"sql": [f'functions-file = "{file}"', f'pgsql-bind-address = "127.0.0.1:{port}"']}
        owner = cluster.add(settings=settings, pgsql_port=port, environ={"PYTHONPATH": str(site)}).start()
        cluster.add(join=[owner.meta_address], settings=META_ONLY, pgsql_port=free_port()).start()
        owner.rows("CREATE DATABASE d")
        assert owner.write("m,host=a v=1 1\nm,host=b v=2 2", db="d").status == 204
        yield cluster.daemons
    finally:
        cluster.close()


def pgsql_error(node: Daemon, statement: str) -> dict[str, str]:
    with Wire(node) as wire:
        wire.begin(user="dsdb", database="d")
        return fields(dict(wire.ask(statement))[b"E"])


def test_a_failing_user_defined_function_reports_only_its_exception(nodes: list[Daemon]) -> None:
    owner, statement = nodes[0], "SELECT failing(1)"
    answer = owner.get("/sql", q=statement)
    assert answer.status == 400
    for message in (answer.json["error"], answer.headers["X-Influxdb-Error"], pgsql_error(owner, statement)["M"]):
        assert message.endswith("ValueError: no such sensor")


@pytest.mark.parametrize("statement", ["SELECT * FROM m", "SELECT host, sum(v) FROM m GROUP BY host"])
def test_a_bug_in_a_sql_scan_is_an_internal_error(nodes: list[Daemon], statement: str) -> None:
    owner, logged = nodes[0], len(nodes[0].log)
    answer = owner.get("/sql", q=statement, db="d")
    assert (answer.status, answer.json["error"]) == (500, INTERNAL)
    error = pgsql_error(owner, statement)
    assert (error["C"], error["M"]) == ("XX000", INTERNAL)
    assert "Traceback" in owner.log[logged:] and "injected fault" in owner.log[logged:]


def test_a_bug_in_an_influxql_scan_is_an_internal_error(nodes: list[Daemon]) -> None:
    answer = nodes[0].get("/query", q="SELECT * FROM m", db="d")
    assert (answer.status, answer.json["error"]) == (500, INTERNAL)


def test_a_bug_on_another_node_is_relayed_without_details(nodes: list[Daemon]) -> None:
    coordinator, statement = nodes[1], "SELECT * FROM m"
    messages = [coordinator.get(path, q=statement, db="d").json["error"] for path in ("/query", "/sql")]
    for message in (*messages, pgsql_error(coordinator, statement)["M"]):
        assert "internal error" in message
        assert "injected fault" not in message and ".py" not in message

"""The types, help texts and units of metrics."""

import pyarrow as pa
import pytest

from dsdbd.limits import MAX_DESCRIPTIONS_PER_METRIC, MAX_HELP_BYTES
from dsdbd.meta.commands import RaiseFeatureLevel
from dsdbd.meta.state import lookups
from dsdbd.model.histograms.messages import MetricMetadata, WriteRequest
from tests.inputs.prometheus.requests import series
from tests.live.daemons import request, wait_until
from tests.rules.inputs.test_prometheus import FIRST

COUNTER, HISTOGRAM = 1, 3


def send(node, texts, kind=COUNTER, database="d", sample="m"):
    described = [
        MetricMetadata(type=kind, metric_family_name=name.encode(), help=text.encode(), unit=b"s").SerializeToString()
        for name, text in texts.items()
    ]
    body = WriteRequest(timeseries=[series({"__name__": sample}, (1, 1))] if sample else [], metadata=described)
    packed = pa.compress(body.SerializeToString(), "snappy", asbytes=True)
    assert request("POST", node.url(f"/prometheus/{database}/api/v1/write"), packed, FIRST).status == 204


def helps(node, database="d", **params):
    found = node.get(f"/prometheus/{database}/api/v1/metadata", **params).json["data"]
    return {name: [one["help"] for one in entries] for name, entries in found.items()}


def started(cluster, count=1):
    nodes = cluster.grow(count)
    nodes[0].rows("CREATE DATABASE d WITH REPLICATION 1")
    return nodes


@pytest.mark.slow
def test_every_node_has_the_descriptions_after_a_crash(cluster):
    nodes = started(cluster, 3)
    send(nodes[1], {"m": "Counts é."}, sample="")
    for node in nodes:
        node.kill()
    for node in nodes:
        node.start(wait=False)
    for node in nodes:
        node.wait_ready()
    cluster.barrier()
    for node in nodes:
        found = node.get("/prometheus/d/api/v1/metadata").json["data"]
        assert found == {"m": [{"type": "counter", "help": "Counts é.", "unit": "s"}]}
        assert node.rows("SHOW MEASUREMENTS", db="d") == []


def test_parameters(cluster):
    (node,) = started(cluster)
    send(node, {"b": "old", "a": "one"})
    send(node, {"b": "new"})
    assert helps(node) == helps(node, limit="-1", limit_per_metric="-1") == {"a": ["one"], "b": ["new", "old"]}
    assert helps(node, limit="1") == {"a": ["one"]}
    assert helps(node, metric="b", limit_per_metric="1") == {"b": ["new"]}
    assert helps(node, metric="c") == helps(node, limit="0") == {}
    assert node.get("/prometheus/d/api/v1/metadata", limit="x").status == 400


@pytest.mark.slow
def test_disagreeing_senders_cause_no_further_changes(cluster):
    def send_all():
        for number in range(MAX_DESCRIPTIONS_PER_METRIC + 2):
            send(node, {"m": str(number), "long": "a" + "é" * MAX_HELP_BYTES, "n" * 300_000: "x"}, sample="")
        return node.call(lambda services: services.node.metadata.state.index)

    (node,) = started(cluster)
    assert send_all() == send_all()
    assert helps(node) == {"m": ["3", "2", "1", "0"], "long": ["a" + "é" * (MAX_HELP_BYTES // 2 - 1)]}
    node.stop()
    cluster.shift_wall_clocks(25 * 3600)
    node.start()
    send_all()
    assert helps(node)["m"] == ["4", "3", "2", "1"]


def test_size_is_bounded(cluster, monkeypatch):
    monkeypatch.setattr(lookups, "MAX_DESCRIPTION_BYTES", 400_000)
    monkeypatch.setattr(lookups, "MAX_CLUSTER_DESCRIPTION_BYTES", 500_000)
    (node,) = started(cluster)
    node.rows("CREATE DATABASE e")
    thousand_bytes_each = {f"m{n:03}": "x" * 920 for n in range(600)}
    for database, count in (("d", 400), ("e", 100), ("d", 400)):
        send(node, thousand_bytes_each, database=database)
        assert len(helps(node, database)) == count
    assert "reached their size limit" in node.log


@pytest.mark.slow
def test_descriptions_are_dropped_with_their_data(cluster):
    (node,) = started(cluster)
    for _ in range(2):
        send(node, {"m": "x"})
        assert helps(node) == {"m": ["x"]}
        node.rows("DROP DATABASE d NOW")
        node.rows("CREATE DATABASE d")
        assert helps(node) == {}
    send(node, {"m": "x"})
    send(node, {"h": "y"}, HISTOGRAM, sample="h_count")
    assert len(helps(node)) == 2
    node.rows("DROP DATABASE d")
    node.rows("UNDROP DATABASE d")
    for measurement, left in (("h_count", {"m": ["x"]}), ("m", {})):
        node.rows(f"DROP MEASUREMENT {measurement}", db="d")
        assert helps(node) == left


@pytest.mark.slow
def test_writes_succeed_without_a_leader(cluster):
    first, second = cluster.grow(3)[:2]
    first.rows("CREATE DATABASE d WITH REPLICATION 3")
    send(first, {})
    with cluster.network.block(None, None, "raft"):
        cluster.advance(10)
        send(first, {"m": "x"})
        send(first, {"n": "y"}, sample="")
        cluster.advance(6)
        assert helps(first) == {}
    wait_until(lambda: helps(second) == {"m": ["x"], "n": ["y"]}, "the descriptions are stored", 60, 0.5)


@pytest.mark.slow
def test_descriptions_wait_for_the_upgrade(cluster, monkeypatch):
    for module in ("startup.member", "cluster.membership.detection.failure_detector"):
        monkeypatch.setattr(f"dsdbd.{module}.FEATURE_LEVEL", 9)
    (node,) = started(cluster)
    send(node, {"m": "x"})
    assert helps(node) == {}
    node.call(lambda services: services.node.metadata.propose(RaiseFeatureLevel(10)))
    wait_until(lambda: helps(node) == {"m": ["x"]}, "the descriptions are stored", 60, 0.5)

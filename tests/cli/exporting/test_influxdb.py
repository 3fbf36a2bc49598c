"""A real InfluxDB server imports an export."""

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.inprocess.cluster import InProcessCluster
from tests.live.daemons import Daemon
from tests.reference.servers.influxd import Influxd, needs_influxd
from tests.rules.cli.test_export import DAY_NS, export

pytestmark = pytest.mark.slow


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Daemon]:
    with InProcessCluster(tmp_path) as cluster:
        yield cluster.add().start()


@pytest.mark.debian
@needs_influxd
def test_influxdb_can_import_export(node: Daemon, influxd: Influxd, tmp_path: Path) -> None:
    node.query("CREATE DATABASE leaving WITH DURATION INF SHARD DURATION 1d NAME p")
    for day, value in enumerate(("1.5", "2i", '"a b"', "true")):
        assert node.write(f"m,host=a\\ b v={value} {day * DAY_NS}", db="leaving").status == 204
    assert export(node, tmp_path / "out.gz", "-database", "leaving") == 0
    host, _, port = influxd.address.rpartition(":")
    words = ["-host", host, "-port", port, "-import", "-compressed", "-path", str(tmp_path / "out.gz")]
    assert subprocess.run(["influx", *words], capture_output=True, check=False, timeout=60).returncode == 0
    for question in ("SHOW RETENTION POLICIES", "SHOW FIELD KEYS", "SELECT v::string, v::boolean FROM m GROUP BY *"):
        assert json.loads(influxd.query(question, db="leaving").body) == node.query(question, db="leaving")

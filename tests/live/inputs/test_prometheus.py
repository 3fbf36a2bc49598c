"""Remote write and read with a real Prometheus, and with clients that run in parallel."""

from __future__ import annotations

import contextlib
import http.client
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

import pytest

from tests.helpers.tools import needs
from tests.inputs.prometheus.requests import STALE_NAN, request_1, request_2, series
from tests.live.daemons import free_port, wait_until
from tests.rules.inputs.test_prometheus import FIRST, SECOND, answer, packed

if TYPE_CHECKING:
    from pathlib import Path

    from tests.live.daemons import Cluster

pytestmark = pytest.mark.slow


def test_concurrent_requests_are_combined_but_get_separate_results(cluster: Cluster) -> None:
    (node,) = cluster.grow(1)
    node.query("CREATE DATABASE prometheus WITH DURATION 7d")
    now_ms, clients, turns = int(time.time() * 1000), 8, 24
    assert node.write(f"integers value=1i {now_ms}", db="prometheus", precision="ms").status == 204
    faults = {
        (1, 3): (series({"__name__": "integers"}, (now_ms, 1.0)), "field type conflict"),
        (2, 5): (series({"__name__": "m0"}, (1, 1.0)), "beyond retention policy dropped=1"),
        (3, 7): (series({"__name__": "m0", "time": "x"}, (now_ms, 1.0)), "input tag"),
    }
    together = threading.Barrier(clients)

    def send(client: int) -> None:
        version_2 = client % 4 == 2
        with contextlib.closing(http.client.HTTPConnection(node.address, timeout=60)) as connection:
            for turn in range(turns):
                labels = [{"__name__": f"m{(client + at) % 3}", "client": str(client)} for at in range(3)]
                sent = [series(one, (now_ms + turn, client * 100.0 + turn)) for one in labels]
                sent.append(series({"__name__": "ended", "client": str(client)}, (now_ms + turn, STALE_NAN)))
                bad, reason = faults.get((client, turn), (None, ""))
                body = (request_2 if version_2 else request_1)(*sent, *filter(None, [bad]))
                together.wait(20)
                connection.request("POST", "/api/v1/prom/write?db=prometheus", packed(body), (FIRST, SECOND)[version_2])
                response = connection.getresponse()
                assert reason in response.read().decode()
                assert response.status == (400 if bad else 204)
                assert not version_2 or response.headers["X-Prometheus-Remote-Write-Samples-Written"] == "4"

    with ThreadPoolExecutor(clients) as pool:
        list(pool.map(send, range(clients)))
    (stats,) = [one for one in node.query("SHOW STATS")["results"][0]["series"] if one["name"] == "storage"]
    assert stats["values"][0][stats["columns"].index("writes")] < clients * turns
    node.kill()
    node.start()
    wanted = [[now_ms + turn, str(client), client * 100 + turn] for turn in range(turns) for client in range(clients)]
    for name in ("m0", "m1", "m2"):
        assert sorted(node.rows(f"SELECT client, value FROM {name}", db="prometheus", epoch="ms")) == wanted
    assert node.rows("SELECT count(__stale__) FROM ended", db="prometheus")[0][1] == clients * turns


@pytest.mark.debian
@needs("prometheus")
def test_prometheus_writes_and_reads(cluster: Cluster, tmp_path: Path) -> None:
    (node,) = cluster.grow(1)
    node.query("CREATE DATABASE prometheus")
    old_s = int(time.time()) - 86_400
    assert node.write(f"up,job=gone value=7 {old_s}", db="prometheus", precision="s").status == 204
    route = node.url("/api/v1/prom")
    (tmp_path / "prometheus.yml").write_text(
        f"""global:
  scrape_interval: 1s
scrape_configs:
  - job_name: dsdb
    static_configs: [{{targets: ["{node.address}"]}}]
remote_write: [{{url: "{route}/write?db=prometheus"}}]
remote_read: [{{url: "{route}/read?db=prometheus", read_recent: true}}]
"""
    )
    address = f"127.0.0.1:{free_port()}"
    command = ["prometheus", f"--config.file={tmp_path}/prometheus.yml", f"--web.listen-address={address}"]
    with (tmp_path / "prometheus.log").open("wb") as log:
        process = subprocess.Popen([*command, f"--storage.tsdb.path={tmp_path}/tsdb"], stdout=log, stderr=log)
    try:
        wait_until(lambda: node.rows("SELECT value FROM up WHERE job='dsdb'", db="prometheus"), "up is written", 60)
        assert answer(address, "up", old_s) == [({"__name__": "up", "job": "gone"}, "7")]
    finally:
        process.terminate()
        process.wait(20)
    assert len(node.rows("SHOW MEASUREMENTS", db="prometheus")) > 20
    assert "non-recoverable" not in (tmp_path / "prometheus.log").read_text()

"""The snippets under Connect work in the real clients."""

from __future__ import annotations

import os
import socket
import subprocess
import sys
from typing import TYPE_CHECKING

import pytest

from tests.helpers.tools import needs
from tests.live.daemons import free_port, wait_until
from tests.live.http.page.test_login import ROOT, log_in

if TYPE_CHECKING:
    from pathlib import Path

    from tests.helpers.browser import Page
    from tests.live.daemons import Cluster

pytestmark = pytest.mark.slow

DATABASE = "ann's data"
EXPORT = """
from opentelemetry.exporter.otlp.proto.http.metric_exporter import OTLPMetricExporter
from opentelemetry.sdk.metrics import MeterProvider, export
provider = MeterProvider([export.PeriodicExportingMetricReader(OTLPMetricExporter())])
provider.get_meter("test").create_counter("orders").add(42)
provider.shutdown()
"""


def snippet(page: Page, label: str) -> str:
    return str(page.until(f"document.querySelector('pre[aria-label={label}]').innerText")).replace("…", ROOT["p"])


def shell(command: str) -> str:
    environ = os.environ | {"PGPASSWORD": ROOT["p"], "no_proxy": "*"}
    return subprocess.check_output(["sh", "-ec", command], env=environ, text=True, timeout=60)


@pytest.mark.debian
@needs("curl", "psql", "prometheus")
def test_snippets_work_in_real_clients(cluster: Cluster, page: Page, tmp_path: Path) -> None:
    node = cluster.add(pgsql_port=free_port(), settings={"http": ["auth-enabled = true"]}).start()
    node.query(f"CREATE USER root WITH PASSWORD '{ROOT['p']}' WITH ALL PRIVILEGES")
    page.open(node.url("/"))
    log_in(page, *ROOT.values())
    page.wait_text("sample data")
    page.click(".connect input")
    page.write(DATABASE)
    shell(snippet(page, "Create").replace("-u root", f"-u root:{ROOT['p']}"))
    shell(f"{snippet(page, 'OpenTelemetry')}\n{sys.executable} -c '{EXPORT}'")
    assert shell(f"{snippet(page, 'PostgreSQL')} -XAtc 'SELECT counter FROM orders'") == "42\n"

    address = f"{node.host}:{free_port(node.host)}"
    job = f"{{job_name: own, scrape_interval: 200ms, static_configs: [{{targets: ['{address}']}}]}}"
    (tmp_path / "own.yml").write_text(f"scrape_configs: [{job}]\n{snippet(page, 'Prometheus')}")
    flags = ["--config.file=own.yml", "--storage.tsdb.path=tsdb", f"--web.listen-address={address}"]
    with subprocess.Popen(["prometheus", *flags], cwd=tmp_path) as prometheus:
        try:
            wait_until(lambda: node.rows("SELECT * FROM up", db=DATABASE, **ROOT), "samples arrive", 90, 0.2)
        finally:
            prometheus.kill()


def test_unavailable_listener_is_explained(cluster: Cluster, page: Page) -> None:
    node = cluster.add().start()
    page.open(node.url("/"))
    page.wait_text("The PostgreSQL listener is disabled")
    node.stop()
    with socket.create_server((node.host, 0)) as occupied:
        node.pgsql_port = occupied.getsockname()[1]
        page.open(node.start().url("/?again"))
        page.wait_text("could not open its PostgreSQL port")

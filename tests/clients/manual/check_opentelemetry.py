"""The OpenTelemetry SDKs and the Collector export with the documented settings, and log each rejection."""

import shlex
import sys

import pytest

from tests.clients.manual.libraries import command
from tests.clients.manual.processes import Process, program, run
from tests.live.daemons import free_port
from tests.live.http.page.test_connect import EXPORT

PIPELINE = """receivers: {otlp: {protocols: {http: {endpoint: "%s"}}}}
service:
  telemetry: {metrics: {level: none}}
  pipelines: {metrics: {receivers: [otlp], exporters: [otlphttp]}}
"""


@pytest.mark.parametrize("source", ["manual", "card"])
@pytest.mark.parametrize("name", ["otlp", "Otlp", ""], ids=["go", "java", "python"])
def test_sdk(site, snippet, save_recording, tmp_path, name, source):
    sdk = command(name, tmp_path) if name else [sys.executable, "-c", EXPORT]
    variables = (
        snippet("card", "OpenTelemetry", "telemetry") if source == "card" else snippet("collect-from-agents", "OTEL_")
    )
    script = f"set -a\n{variables}{shlex.join(sdk)}"
    assert "database not found" in run("sh", "-c", script)
    site.rows("CREATE DATABASE telemetry")
    assert "user is not authorized to write" in run("sh", "-c", script)
    site.rows("GRANT WRITE ON telemetry TO ann")
    run("sh", "-c", script)
    assert {row[1] for row in site.rows("SELECT counter FROM orders", "telemetry")} == {42}
    if name and source == "card":
        save_recording()


def test_collector(site, snippet, save_recording, tmp_path):
    path, address = program("otelcol"), f"127.0.0.1:{free_port()}"
    (tmp_path / "otelcol.yml").write_text(snippet("collect-from-agents", "exporters:") + PIPELINE % address)
    with Process(tmp_path, path, "--config=otelcol.yml") as collector:
        collector.wait_logged("Everything is ready")
        for change, cause in (
            ("SHOW DATABASES", 'database not found: "telemetry"'),
            ("CREATE DATABASE telemetry", "user is not authorized to write"),
            ("GRANT WRITE ON telemetry TO ann", ""),
        ):
            site.rows(change)
            run(sys.executable, "-c", EXPORT, OTEL_EXPORTER_OTLP_ENDPOINT=f"http://{address}")
            collector.wait_logged(cause)
        collector.wait(lambda: site.has_points("orders", "telemetry"), "the counter arrives")
    assert [row[1] for row in site.rows("SELECT counter FROM orders", "telemetry")] == [42]
    save_recording()

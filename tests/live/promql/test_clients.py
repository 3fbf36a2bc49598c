"""Unmodified vmalert and Prometheus work with the base URL of a database."""

import contextlib
import json
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from tests.helpers.tools import needs
from tests.live.daemons import free_port, wait_until
from tests.reference.promql.api import labels_of
from tests.reference.promql.servers import database_api, running_prometheus

pytestmark = [pytest.mark.slow, pytest.mark.debian]
RULES = [
    {"record": "job:load:sum", "expr": "sum by (job) (load)"},
    {"alert": "Busy", "expr": "load > 2", "annotations": {"summary": "{{ $labels.n }} has {{ $value }}"}},
    {"alert": "LongBusy", "expr": "load > 2", "for": "1h"},
]


@pytest.fixture
def node(cluster):
    return cluster.grow(1, host="127.57.4.2")[0]


@pytest.fixture
def api(node):
    node.rows("CREATE DATABASE d")
    return database_api(node.url(""), "d")


@pytest.fixture
def alertmanager(node):
    """Yield the URL of a server that accepts alerts, and the alerts that it has received."""
    alerts = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            alerts.extend(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(200)
            self.end_headers()

    with ThreadingHTTPServer((node.host, 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://{node.host}:{server.server_port}", alerts
        server.shutdown()


def now_ms():
    return int(time.time() * 1000)


def write_load(api, start_ms):
    times = range(start_ms, start_ms + 900_000, 60_000)
    api.write((labels_of({"__name__": "load", "job": "a", "n": str(n)}), [(at, n) for at in times]) for n in (2, 3))


def values(api, query):
    return [value for _, samples in api.instant(query, now_ms()).series for _, value in samples]


@contextlib.contextmanager
def vmalert(node, directory, interval, *flags):
    (path := directory / "rules.yml").write_text(json.dumps({"groups": [{"name": "g", "rules": RULES}]}))
    urls = [f"-{name}.url={node.url('/prometheus/d/')}" for name in ("datasource", "remoteWrite", "remoteRead")]
    timing = [f"-evaluationInterval={interval}", "-remoteWrite.flushInterval=200ms"]
    listen = f"-httpListenAddr={node.host}:{free_port(node.host)}"
    with subprocess.Popen(["vmalert", f"-rule={path}", listen, *urls, *timing, *flags]) as process:
        try:
            yield process
        finally:
            process.kill()


@needs("vmalert")
def test_vmalert_records_alerts_and_restores(node, api, alertmanager, tmp_path):
    (url, alerts), state = alertmanager, 'ALERTS_FOR_STATE{alertname="LongBusy"}'
    write_load(api, now_ms() - 60_000)
    flags = f"-notifier.url={url}", "-datasource.lookback=1s"
    with vmalert(node, tmp_path, "1s", *flags):
        wait_until(lambda: values(api, "job:load:sum") == [5], "the rule is recorded", 60, 0.2)
        wait_until(lambda: alerts and len(values(api, f"{state}[1h]")) > 2, "the alerts are active", 60, 0.2)
    assert {(one["labels"]["alertname"], one["annotations"]["summary"]) for one in alerts} == {("Busy", "3 has 3")}
    active_since, stopped_s = values(api, state), time.time()
    with vmalert(node, tmp_path, "1s", *flags, "-remoteRead.ignoreRestoreErrors=false"):
        wait_until(lambda: values(api, f"timestamp({state}) > {stopped_s + 2}"), "vmalert evaluates again", 60, 0.2)
    assert values(api, state) == active_since


@needs("vmalert")
def test_vmalert_replays_history(node, api, tmp_path):
    start_ms = 1_704_067_200_000
    write_load(api, start_ms)
    times = "-replay.timeFrom=2024-01-01T00:00:00Z", "-replay.timeTo=2024-01-01T00:10:00Z"
    with vmalert(node, tmp_path, "1m", *times, "-datasource.queryStep=1m", "-replay.disableProgressBar") as process:
        assert process.wait(60) == 0
    ((_, samples),) = api.instant("job:load:sum[1h]", start_ms + 900_000).series
    assert samples == [(start_ms + minute * 60_000, 5) for minute in range(11)]


@needs("prometheus")
def test_prometheus_federates_and_sends_metadata(node, api):
    node.rows("CREATE DATABASE copy")
    copy, at = database_api(node.url(""), "copy"), now_ms() - 1234
    # The response is large enough to be streamed.
    data = [(labels_of({"__name__": "m", "job": "a", "n": f'{n:0200}"\\\né'}), [(at, n / 7)]) for n in range(1500)]
    api.write(data)
    target = {"static_configs": [{"targets": [node.address]}], "scrape_interval": "3s"}
    federation = {"metrics_path": "/prometheus/d/federate", "honor_labels": True, "params": {"match[]": ["m"]}}
    sending = {"metadata_config": {"send_interval": "1s"}, "queue_config": {"batch_send_deadline": "1s"}}
    config = {
        "scrape_configs": [{"job_name": "federate", **target, **federation}, {"job_name": "dsdb", **target}],
        "remote_write": [{"url": f"{copy.url}/api/v1/write", **sending}],
    }
    with running_prometheus(node.host, json.dumps(config)) as prometheus:
        wait_until(lambda: values(prometheus, "count(m)") == [len(data)], "Prometheus has scraped", 90, 0.3)
        assert sorted(prometheus.instant("m[1h]", now_ms()).series) == data
        name = {"metric": "dsdb_http_request_seconds"}
        found = wait_until(lambda: copy.get("metadata", **name).json["data"], "the metadata has arrived", 90, 0.3)
        assert found == prometheus.get("metadata", **name).json["data"]
        wait_until(lambda: values(copy, "up"), "the samples have arrived", 60, 0.3)

"""Starts Telegraf and Prometheus with given configurations."""

import contextlib
import json

from tests.clients.manual.processes import Process, program
from tests.live.daemons import free_port, request
from tests.reference.promql.api import Api

_AGENT = '[agent]\ninterval = "{0}"\nflush_interval = "{0}"\nomit_hostname = true\nmetric_buffer_limit = 1000000\n'


def telegraf(directory, configuration, interval="300ms", **environ):
    path = program("telegraf")
    directory.mkdir(parents=True, exist_ok=True)
    (directory / "telegraf.conf").write_text(_AGENT.format(interval) + configuration)
    return Process(directory, path, "--config", "telegraf.conf", **environ)


def scrape_job(target, names, **settings):
    """Return the section that scrapes some metrics of a target. The pattern ``names`` selects them."""
    keep = {"source_labels": ["__name__"], "regex": names, "action": "keep"}
    job = {"job_name": "own", "scrape_interval": "500ms", "static_configs": [{"targets": [target]}]}
    return f"scrape_configs: {json.dumps([job | {'metric_relabel_configs': [keep]} | settings])}\n"


@contextlib.contextmanager
def prometheus(directory, configuration, port=0, **environ):
    """Yield the process of Prometheus 3, and its API."""
    path, address = program("prometheus", "--version", (3, 8)), f"127.0.0.1:{port or free_port()}"
    directory.mkdir(parents=True, exist_ok=True)
    (directory / "prometheus.yml").write_text(configuration)
    with Process(directory, path, f"--web.listen-address={address}", **environ) as process:
        process.wait(lambda: request("GET", f"http://{address}/-/ready").status == 200, "Prometheus is ready")
        yield process, Api(f"http://{address}", "")


def stored(api, selector, end_s):
    """Return the samples and histograms of the hour before a time, by series."""
    document = api.post("query", query=f"{selector}[1h]", time=end_s).json
    assert document["status"] == "success" and not document.get("warnings"), document
    return {json.dumps(one.pop("metric"), sort_keys=True): one for one in document["data"]["result"]}

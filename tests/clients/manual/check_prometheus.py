"""Prometheus 3 and vmagent write what they scrape, and Prometheus reads it back unchanged."""

import random
import re
import time

import pytest

from dsdbd.promql.evaluation.aggregations import AGGREGATIONS
from dsdbd.promql.evaluation.evaluator import FUNCTIONS
from dsdbd.promql.syntax.formatting import format_query
from tests.clients.manual.agents import prometheus, scrape_job, stored
from tests.clients.manual.processes import Process, program
from tests.clients.manual.snippets import block
from tests.clients.recording import Recorder
from tests.docs.readme import REPOSITORY
from tests.live.daemons import free_port
from tests.live.http.page.test_login import ROOT
from tests.promql.test_formatting import FORMATTED
from tests.reference.promql.generator import Generator

REQUESTS = "prometheus_http_request_duration_seconds"
NAMES = f"go_goroutines|{REQUESTS}.*"


def remote_write(snippet, source):
    return snippet("card", "Prometheus", "metrics") if source == "card" else snippet("promql", "remote_write:")


def scrapes(api):
    """Return the values of ``up`` as a string."""
    found = stored(api, "up", time.time()).values()
    return "".join(value for one in found for _, value in one["values"])


def rounded(series):
    """Return the histograms of a result. The last digit of a bucket's bound depends on how it is computed."""
    text = str([one["histograms"] for one in series])
    return re.sub(r"0\.\d{15,}", lambda number: f"{float(number[0]):.12g}", text)


@pytest.mark.parametrize(("source", "forms"), [("manual", "native"), ("manual", "both"), ("card", "native")])
def test_round_trip(site, snippet, save_recording, tmp_path, source, forms):
    site.create("metrics")
    port = free_port()
    with Recorder(f"127.0.0.1:{port}") as target:
        forms = {"scrape_native_histograms": True, "always_scrape_classic_histograms": forms == "both"}
        job = scrape_job(f"127.0.0.1:{target.server_port}", NAMES, **forms)
        job = job.replace('"keep"}', '"keep"}, {"source_labels": ["handler"], "regex": "|/metrics", "action": "keep"}')
        with prometheus(tmp_path / "writer", job + remote_write(snippet, source), port) as (writer, own):
            for target.is_down, end in ((False, "1111"), (True, "00"), (False, "111")):
                writer.wait(lambda end=end: scrapes(own).endswith(end), f"the scrapes end with {end}")
            end_s = int(time.time())
            writer.wait(
                lambda: site.rows(f"SELECT * FROM up WHERE time > {end_s + 1}s", "metrics", is_recorded=False),
                "samples arrive",
            )
            selectors = ['{job="own"}', REQUESTS, f'{{__name__=~"{REQUESTS}.*"}}']
            selectors += [f"{REQUESTS}_bucket"] * forms["always_scrape_classic_histograms"]
            expected = [stored(own, one, end_s) for one in selectors]
            times = [end_s - back / 4 for back in range(20)]
            counts = [own.post("query", query=f"histogram_count({REQUESTS})", time=one).json for one in times]
    assert all(one["histograms"] for one in expected[1].values()) and expected[1]
    site.rows("GRANT READ ON metrics TO ann")
    remote_read = snippet("collect-from-agents", "remote_read:").replace("telemetry", "metrics")
    with prometheus(tmp_path / "reader", remote_read) as (_, reader):
        assert [stored(reader, one, end_s) for one in selectors] == expected
        for at_s, count in zip(times, counts, strict=True):
            assert (
                reader.post("query", query=f"histogram_count({REQUESTS})", time=at_s, lookback_delta="5m").json == count
            )
    found = site.proxy.get("/prometheus/metrics/api/v1/query", query=f"{REQUESTS}[1h]", time=str(end_s), **ROOT).json
    assert rounded(found["data"]["result"]) == rounded(expected[1].values())
    if source == "manual":
        save_recording()


@pytest.mark.parametrize("forms", ["classic both native", "classic native", "native both"])
def test_reload_changes_the_form_of_histograms(site, snippet, tmp_path, forms):
    site.create("metrics", "ALL")
    port = free_port()

    def configuration(form):
        settings = {"scrape_native_histograms": form != "classic", "always_scrape_classic_histograms": form == "both"}
        return scrape_job(f"127.0.0.1:{port}", NAMES, **settings) + remote_write(snippet, "manual")

    with prometheus(tmp_path / "writer", configuration(forms.split()[0]), port) as (writer, own):
        for form in forms.split():
            (tmp_path / "writer" / "prometheus.yml").write_text(configuration(form))
            writer.reload()
            count = len(scrapes(own)) + 8
            writer.wait(lambda count=count: len(scrapes(own)) > count, f"the form {form} is scraped")
        end_s = int(time.time())
        newer = f"SELECT * FROM up WHERE time > {end_s + 1}s"
        writer.wait(lambda: site.rows(newer, "metrics", is_recorded=False), "samples arrive")
        selectors = [REQUESTS, f'{{__name__=~"{REQUESTS}.*"}}']
        expected = [stored(own, one, end_s) for one in selectors]
        steps = {"start": str(end_s - 20), "end": str(end_s), "step": "0.05"}
        query = f"sum(histogram_count({REQUESTS}))"
        counts = own.post("query_range", query=query, **steps).json["data"]
    remote_read = snippet("collect-from-agents", "remote_read:").replace("telemetry", "metrics")
    with prometheus(tmp_path / "reader", remote_read) as (_, reader):
        assert [stored(reader, one, end_s) for one in selectors] == expected
    found = site.node.get("/prometheus/metrics/api/v1/query_range", query=query, **steps, **ROOT).json["data"]
    assert found == counts and found["result"]


def rejections(site, database):
    """Yield the cause of each rejection, and then remove it. The last one affects only the metric ``up``."""
    yield f'database not found: "{database}"'
    site.rows(f"CREATE DATABASE {database}")
    yield "user is not authorized to write"
    assert site.proxy.write('up value="x"', db=database, **ROOT).status == 204
    site.rows(f"GRANT WRITE ON {database} TO ann")
    yield "field type conflict"
    assert site.has_points("go_goroutines", database)


def test_prometheus_logs_each_rejection(site, snippet, tmp_path):
    """Prometheus logs such an error only once a minute, so it is restarted for each."""
    for number, cause in enumerate(rejections(site, "metrics")):
        port = free_port()
        text = scrape_job(f"127.0.0.1:{port}", "go_goroutines") + remote_write(snippet, "manual")
        with prometheus(tmp_path / str(number), text, port) as (process, _):
            process.wait_logged(cause)


def test_native_histograms_need_their_setting(site, snippet, tmp_path):
    """Remote write 2.0 alone does not send them."""
    site.create("metrics")
    port, text = free_port(), remote_write(snippet, "manual").replace("send_native_histograms: true", "")
    with prometheus(tmp_path, scrape_job(f"127.0.0.1:{port}", NAMES, scrape_native_histograms=True) + text, port) as (
        process,
        own,
    ):
        process.wait(lambda: len(site.rows("SELECT * FROM up", "metrics")) > 2, "samples arrive")
        assert stored(own, REQUESTS, time.time()) and not site.has_points(f"{REQUESTS}_count", "metrics")


def test_vmagent_logs_each_rejection_and_retries(site, snippet, tmp_path):
    program("vmagent", "--version", (1, 100))
    address = f"127.0.0.1:{free_port()}"
    (tmp_path / "prometheus.yml").write_text(scrape_job(address, "go_goroutines"))
    command = f"exec {snippet('collect-from-agents', 'vmagent -promscrape').strip()} -httpListenAddr={address}"
    with Process(tmp_path, "sh", "-c", command) as agent:
        agent.wait_logged('database not found: "telemetry"')
        rejected_ns = time.time_ns()
        for cause in rejections(site, "telemetry"):
            agent.wait_logged(cause)
    assert site.rows("SELECT first(value) FROM go_goroutines", "telemetry")[0][0] < rejected_ns


def test_vmagent_stores_what_it_scrapes(site, snippet, save_recording, tmp_path):
    program("vmagent", "--version", (1, 100))
    site.create("telemetry")
    (tmp_path / "prometheus.yml").write_text(scrape_job(site.node.address, "dsdb_series_limit"))
    command = (
        f"exec {snippet('collect-from-agents', 'vmagent -promscrape').strip()} -httpListenAddr=127.0.0.1:{free_port()}"
    )
    with Process(tmp_path, "sh", "-c", command) as agent:
        agent.wait(lambda: site.has_points("up", "telemetry"), "samples arrive")
    assert {row[1] for row in site.rows("SELECT value FROM up", "telemetry")} == {1}
    save_recording()


def test_vmalert(site, snippet, tmp_path):
    program("vmalert")
    site.create("metrics", "ALL")
    (tmp_path / "rules.yml").write_text(snippet("rules", "groups:").replace("1m", "1s"))
    lines = [f"up,__name__=up,job=a,instance={number} value=1 {time.time_ns() - 60 * 10**9}" for number in range(3)]
    site.node.write("\n".join(lines), db="metrics", **ROOT)
    flags = [
        f"-{name}.basicAuth.{one}"
        for name in ("datasource", "remoteWrite", "remoteRead")
        for one in ("username=ann", "password=secret")
    ]
    command = (
        snippet("rules", "BASE=")
        .strip()
        .replace("alertmanager:9093", f"127.0.0.1:{free_port()}")
        .replace("vmalert -", "exec vmalert -")
    )
    with Process(
        tmp_path, "sh", "-c", f"{command} {' '.join(flags)} -httpListenAddr=127.0.0.1:{free_port()}"
    ) as process:
        process.wait(lambda: site.has_points("job:up:sum", "metrics"), "the rule is recorded")
    assert site.rows('SELECT last(value) FROM "job:up:sum"', "metrics")[0][1] == 3


def test_scraping_and_federation(cluster, tmp_path):
    node = cluster.add().start()
    node.rows("CREATE DATABASE metrics")
    node.write("load,__name__=load,job=node value=7", db="metrics")
    rules = str(REPOSITORY / "packaging")
    for page, selector in (("monitor", "dsdb_series_limit"), ("http-prometheus", "load")):
        text = block(page, "scrape_configs:", node.address).replace("/usr/share/dsdb", rules)
        with prometheus(tmp_path / page, "global: {scrape_interval: 1s}\n" + text) as (process, api):
            process.wait(
                lambda api=api, selector=selector: stored(api, selector, time.time()), f"{selector} is scraped"
            )


def test_format_query_agrees(tmp_path):
    generator = Generator(random.Random(1))
    with prometheus(tmp_path, "") as (_, api):
        for query in [*FORMATTED, *(generator.expression().for_dsdb for _ in range(2000))]:
            if (expected := api.post("format_query", query=query).json)["status"] == "success" or query in FORMATTED:
                found = format_query(query, AGGREGATIONS, FUNCTIONS)
                # Prometheus forgets to indent a short subquery.
                assert re.sub(r"\n +", "\n", found) == re.sub(r"\n +", "\n", expected["data"]), query
                assert expected["data"] == FORMATTED.get(query, expected["data"])

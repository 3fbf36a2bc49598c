"""`dsdb import` from real servers stores the same points as remote write of the same samples."""

import contextlib
import gzip
import http.client
import http.server
import itertools
import json
import math
import os
import random
import subprocess
import threading
import time

import pytest

from dsdb_cli.importing.metrics.selectors import OPERATORS, parse_selector, selects
from dsdb_cli.importing.metrics.servers.api import Window
from dsdb_cli.importing.metrics.servers.connection import Connection
from dsdb_cli.importing.metrics.servers.export import Export
from dsdb_cli.importing.metrics.servers.query_api import QueryApi
from dsdb_cli.importing.metrics.servers.remote_read import RemoteRead
from dsdb_cli.importing.metrics.servers.windows import WindowReader
from dsdb_cli.importing.options import SourceOptions
from dsdbd.model.histograms import messages, packing
from tests.helpers.tools import needs
from tests.inputs.prometheus.requests import STALE_NAN, series
from tests.live.cli import metric_servers as servers
from tests.live.cli.metric_servers import EXTERNAL_LABELS, HOST, remote_write
from tests.live.daemons import Cluster, wait_until
from tests.live.preloaded import DSDBD

pytestmark = [pytest.mark.slow, pytest.mark.debian, needs("prometheus", "victoria-metrics")]
START = 1_600_000_000_000
HOUR = 3_600_000
ODD = ["a b,c=d", 'say "hi"', "C:\\", "two\nlines", "größe 😀", "a|b.*", '],"timestamps":[', "#"]
NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with contextlib.closing(Cluster(tmp_path_factory.mktemp("cluster"))) as cluster:
        yield cluster.add(host=HOST, settings={"http": ["max-body-size = 200000"]}).start()


class Target:
    """A new database."""

    def __init__(self, node, home):
        self.node, self.home, self.name = node, home, f"db{next(NUMBERS)}"

    def run(self, *words, status=0):
        command = [DSDBD.with_name("dsdb"), "import", "-host", self.node.address, "-database", self.name, *words]
        done = subprocess.run(command, env={**os.environ, "HOME": str(self.home)}, capture_output=True, text=True)
        assert done.returncode == status and "Traceback" not in done.stderr, done.stderr
        return done.stderr

    def points(self):
        statement = "SELECT value, __stale__, __nonfinite__value, __native__ FROM /.*/ GROUP BY *"
        (result,) = self.node.query(statement, db=self.name, epoch="ms", timeout_s=120)["results"]
        return {
            tuple(one["tags"].items()): [[*row[:-1], row[-1] and content(row[-1])] for row in one["values"]]
            for one in result["series"]
        }

    def expect(self, *all_series):
        live = Target(self.node, self.home)
        self.node.query(f"CREATE DATABASE {live.name}")
        for one in all_series:
            remote_write(self.node.url("/api/v1/prom/write", db=live.name), one)
        assert self.points() == live.points()

    def metadata(self, metric):
        route = f"/prometheus/{self.name}/api/v1/metadata"
        return wait_until(lambda: self.node.get(route).json["data"].get(metric), "the metadata is stored", 120)


def content(packed):
    one = packing.unpack(packed)
    buckets = [packing.buckets_of(one, side) for side in ("positive", "negative")]
    return one.schema, one.zero_threshold, one.zero_count_int, one.zero_count_float, one.reset_hint, buckets


@pytest.fixture
def target(node, tmp_path):
    return Target(node, tmp_path)


def encoded(data, extra=None):
    return [series(dict(sorted({**(extra or {}), **labels}.items())), *samples) for labels, samples in data]


def floats(special):
    rng = random.Random(1)
    data = []
    for number, text in enumerate(ODD * 3):
        times = itertools.accumulate(rng.choice([1, 5000, 5000, 5003, 13_192, 20_000]) for _ in range(300))
        samples = [(START + at, rng.choice([7.0, 7.0, rng.randrange(-999, 999) / 4, *special])) for at in times]
        data.append(({"__name__": f"m{number % 3}", "text": text}, samples))
    return [*data, ({"__name__": "m0", "cluster": "own"}, [(START + at, 1.0) for at in (0, 1, 200_000, HOUR // 2)])]


def histograms(kind):
    rng = random.Random(2)
    counts = [1, 5, 2]
    for step in range(200):
        counts = [1, 2, 3] if step == 150 else [one + rng.choice([0, 1, 30, 10**6, 10**9]) for one in counts]
        counts += [1] * (step == 40)
        one = {"timestamp": START + step * 9000 + rng.randrange(50), "sum": rng.random(), "schema": 3 - step // 170}
        one |= {"zero_threshold": 0.001 if step < 100 else 2.0**-128, "reset_hint": 3 * (kind == "gauge")}
        one["positive_spans"] = [{"offset": -2, "length": 1}, {"offset": 4, "length": len(counts) - 1}]
        one["negative_spans"] = [{"offset": 1, "length": 1}]
        if kind == "float":
            one |= {"count_float": sum(counts) + step + 0.5, "zero_count_float": step, "negative_counts": [0.5]}
            one["positive_counts"] = counts
        else:
            one |= {"count_int": sum(counts) + step + 2, "zero_count_int": step, "negative_deltas": [2]}
            one["positive_deltas"] = [after - before for before, after in itertools.pairwise([0, *counts])]
        yield {"timestamp": one["timestamp"], "sum": STALE_NAN} if step in (70, 199) else one


@contextlib.contextmanager
def proxy(url, intercept):
    """Forward requests to a server, unless ``intercept(request)`` returns a status."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def answer(self):
            self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            self.rewrite = lambda body: body
            status, headers, body = intercept(self), [], b""
            if not status:
                with contextlib.closing(http.client.HTTPConnection(url.removeprefix("http://"))) as connection:
                    connection.request(self.command, self.path, self.body, dict(self.headers))
                    response = connection.getresponse()
                    status, headers, body = response.status, response.getheaders(), response.read()
            with contextlib.suppress(ConnectionError):
                self.send_response(status)
                for name, value in headers:
                    if name not in ("Content-Length", "Transfer-Encoding", "Connection"):
                        self.send_header(name, value)
                self.end_headers()
                self.wfile.write(self.rewrite(body))

        do_GET = do_POST = answer  # noqa: N815

        def log_message(self, *_):
            pass

    with http.server.ThreadingHTTPServer((HOST, 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield f"http://{HOST}:{server.server_port}"
        finally:
            server.shutdown()


def test_prometheus_floats(target, tmp_path):
    data = floats([math.nan, STALE_NAN, math.inf, -math.inf, math.pi, 5e-324, -1.7e308])
    late = [({"__name__": "late"}, [(START - 100 * HOUR, 1.0)])]
    storage = {"tsdb": {"out_of_order_time_window": "30d"}}
    with servers.prometheus(tmp_path, prefix="/a/b", storage=storage) as url:
        for part in (data, late):
            remote_write(f"{url}/api/v1/write", *encoded(part))
        assert "7,205 points would be stored" in target.run(url, "-dry-run")
        assert [target.name] not in target.node.rows("SHOW DATABASES")
        assert "path prefix" in target.run(url.removesuffix("/a/b"), status=1)
        assert "no samples were found" in target.run(url, "-match", "absent", status=1)
        output = target.run(f"{url}/", "-drop-labels", "replica", "-labels", "replica=b,cluster=us")
    assert "7,205 rows read: 7,205 points stored, 0 rejected, 0 duplicates." in output
    target.expect(*encoded(data + late, {"cluster": "eu", "replica": "b"}))


@pytest.mark.parametrize("kind", ["integer", "float"])
def test_prometheus_histograms(target, tmp_path, kind):
    sent = series({"__name__": "h", **EXTERNAL_LABELS}, histograms=list(histograms(kind)))
    ended = [({"__name__": "h", "marker": "float"}, [(START + HOUR, STALE_NAN)])]
    with servers.prometheus(tmp_path) as url:
        for one in histograms(kind):  # Prometheus would reorder integer and float histograms within a request.
            remote_write(f"{url}/api/v1/write", series({"__name__": "h"}, histograms=[one]))
        remote_write(f"{url}/api/v1/write", *encoded(ended))
        assert "201 points stored" in target.run(url)
    target.expect(sent, *encoded(ended, EXTERNAL_LABELS))


def test_gauge_histograms_keep_their_hint(tmp_path):
    with servers.prometheus(tmp_path) as url:
        remote_write(f"{url}/api/v1/write", series({"__name__": "h"}, histograms=list(histograms("gauge"))))
        # Prometheus 2.42 loses the hint if it has to shorten a chunk, so this window includes whole chunks.
        first, *_ = RemoteRead(Connection(url, SourceOptions())).read((), Window(0, 2 * START))
    assert {messages.Histogram.FromString(one).reset_hint for one in first.histograms[:30]} == {packing.GAUGE}


def test_types_and_help_texts_of_a_scraping_prometheus(target, tmp_path):
    job = {"job_name": "dsdb", "scrape_interval": "1s", "static_configs": [{"targets": [target.node.address]}]}
    with servers.prometheus(tmp_path, scrape_configs=[job]) as url:
        known = wait_until(lambda: json.loads(servers.fetch(f"{url}/api/v1/metadata"))["data"], "a scrape", 120)
        wait_until(lambda: b"dsdb" in servers.fetch(f"{url}/api/v1/query?query=up"), "a sample", 120)
        target.run(url, "-match", "up")
    name = min(name for name, (one,) in known.items() if one["type"] != "unknown")
    assert target.metadata(name) == known[name]


@pytest.mark.parametrize(
    "limits", [[], ["-search.maxExportSeries=5", "-search.maxTagValues=2"], ["-search.maxSamplesPerSeries=200"]]
)
def test_victoria_metrics(target, tmp_path, limits):
    data = floats([STALE_NAN, math.inf, -math.inf])
    data += [({"__name__": "old"}, [(START - 30_000 * HOUR, 1.0)]), ({"name": "none"}, [(START, 2.0)])]
    with servers.victoria_metrics(tmp_path, *limits) as url:
        remote_write(f"{url}/api/v1/write", *encoded(data))
        servers.flush(url, 7206)
        assert "7,206 rows read: 7,206 points stored" in target.run(url)
    target.expect(*encoded(data))


def test_query_api_with_a_token_and_a_sample_limit(target, tmp_path):
    data = floats([math.nan, math.inf, math.pi]) + [({"__name__": f"n{at}"}, [(START, 1.0)]) for at in range(30)]

    def only_queries(request):
        return 401 if request.headers["Authorization"] != "Bearer s" else 404 if "/read" in request.path else None

    with servers.prometheus(tmp_path, "--query.max-samples=500") as url, proxy(url, only_queries) as front:
        histogram = series({"__name__": "h"}, histograms=[next(histograms("integer"))])
        remote_write(f"{url}/api/v1/write", *encoded(data), histogram)
        assert "-source-header" in target.run(front, status=1)
        output = target.run(front, "-source-header", "Authorization: Bearer s", status=1)
    assert "Not copied: stale markers" in output and "7,234 points stored, 1 rejected" in output
    target.expect(*encoded(data))


def test_unknown_chunk_encoding_is_decoded_by_the_server(target, tmp_path):
    data = floats([STALE_NAN, math.pi])
    limited = []

    def newer(request):
        def rewrite(body):
            limited.append(b"exceeded sample limit" in body)
            return body.replace(b"\x18\x01\x22", b"\x18\x09\x22") if request.body.endswith(b"\x01\x00") else body

        request.rewrite = rewrite
        return 401 if request.headers["Authorization"] != "Basic YTpiQA==" else None

    with servers.prometheus(tmp_path, "--storage.remote.read-sample-limit=500") as url, proxy(url, newer) as front:
        remote_write(f"{url}/api/v1/write", *encoded(data))
        target.run(front.replace("//", "//a:b%40@"))
    assert any(limited)
    target.expect(*encoded(data, EXTERNAL_LABELS))


@pytest.mark.parametrize("is_dropped", [False, True])
def test_resume_after_an_error_within_a_response(target, tmp_path, is_dropped):
    data = [({"__name__": "m"}, [(START + at * 60_000, at) for at in range(600)])]
    failing, requests = [True], []

    def fail_after_checkpoint(request):
        requests.append(request.path)
        if failing and any(tmp_path.glob(".dsdb_imports/*.json")):
            request.rewrite = lambda body: body + b"cannot read a block\n"

    with servers.victoria_metrics(tmp_path) as url, proxy(url, fail_after_checkpoint) as front:
        remote_write(f"{url}/api/v1/write", *encoded(data))
        servers.flush(url, 600)
        assert "cannot read a block" in target.run(front, "-since", "2500w", status=1)
        assert sum("/export" in path for path in requests) < 100, "the empty decades need few requests"
        failing.clear()
        if is_dropped:
            target.node.query(f"DROP DATABASE {target.name}")
        output = target.run(front, "-since", "2500w")
    assert ("starts from the beginning" if is_dropped else "resuming after") in output
    assert "600 rows read: 600 points stored" in output
    target.expect(*encoded(data))


def test_everything_that_is_not_stored_is_reported(target, tmp_path):
    now = int(time.time()) * 1000
    target.node.query(f"CREATE DATABASE {target.name} WITH DURATION 2d")
    target.node.write(f"taken value=1i {now}\nm,__name__=m value=1 {now - 1}", db=target.name, precision="ms")
    data = [({"__name__": "m"}, [(now + hours * HOUR, 1.0) for hours in (-100, -1, 0, 20)])]
    data += [({"__name__": "taken"}, [(now, 1.0)]), ({"__name__": "m", "time": "x"}, [(now, 1.0)])]
    with servers.victoria_metrics(tmp_path) as url:
        remote_write(f"{url}/api/v1/write", *encoded(data))
        servers.flush(url, 6)
        output = target.run(url, status=1)
        for text in ("older than the target", "future timestamps", "type conflict", "2 points stored, 2 rejected"):
            assert text in output
        assert "2 rows read: 2 points stored" in target.run(url, "-since", "2d", "-match", 'm{time=""}')


def test_lost_writes_are_missing_although_the_other_replica_has_them(target, tmp_path):
    target.node.rows(f"CREATE DATABASE {target.name}")
    target.node.rows(f"ALTER DATABASE {target.name} REPLICA LABEL replica")
    with (
        servers.prometheus(tmp_path) as url,
        proxy(f"http://{target.node.address}", lambda request: 204 if "/write" in request.path else None) as lossy,
    ):
        remote_write(f"{url}/api/v1/write", series({"__name__": "m"}, (START, 1.0)))
        assert "1 point stored" in target.run(url, "-drop-labels", "replica", "-labels", "replica=b")
        assert "0 points stored, 0 rejected, 0 duplicates, 1 missing" in target.run(url, "-host", lossy, status=1)


def test_open_metrics_file_is_read_like_promtool_reads_it(target, tmp_path):
    rng = random.Random(3)
    lines = ["# TYPE t_seconds counter", "# UNIT t_seconds seconds", r"# HELP t_seconds A \"b\"\nc."]
    for text, step in itertools.product(ODD, range(1500)):
        value = rng.choice(["NaN", "+Inf", "-Inf", "1e3", "-.5", rng.random()])
        exemplar = rng.choice(["", ' # {id="} 1"} 2 3'])
        time_s = f"{START // 1000 + step}{rng.choice(['', '.5', '.0019', f'.{step % 1000:03}'])}"
        lines.append(f't_seconds_total{{z={json.dumps(text, ensure_ascii=False)},a=""}} {value} {time_s}{exemplar}')
    (tmp_path / "m.om").write_text("\n".join([*lines, "# EOF\n"]))
    (tmp_path / "m.gz").write_bytes(gzip.compress((tmp_path / "m.om").read_bytes()))
    output = target.run(tmp_path / "m.gz", "-labels", "cluster=eu,replica=a")
    assert "12,000 points stored" in output and "Not copied: exemplars" in output
    servers.create_blocks(tmp_path / "m.om", tmp_path)
    converted = Target(target.node, tmp_path)
    with servers.prometheus(tmp_path) as url:
        converted.run(url)
    assert target.points() == converted.points()
    assert target.metadata("t_seconds") == [{"type": "counter", "help": 'A "b"\nc.', "unit": "seconds"}]


def test_dsdb_is_not_copied_through_its_prometheus_api(node, target):
    node.rows("CREATE DATABASE origin")
    assert f"Import from {node.url('')} instead" in target.run(node.url("/prometheus/origin"), status=1)


@pytest.mark.parametrize("method", ["chunks", "samples", "query", "export"])
def test_match_selects_by_the_labels_that_are_imported(tmp_path, method):
    values = {"cluster": ["", "eu", "us", "e.", "e\nu"], "job": ["", "node", "a|b"]}
    stored = [
        {"__name__": f"m{number}", **{name: value for name, value in zip(values, pair, strict=True) if value}}
        for number, pair in enumerate(itertools.product(*values.values()))
    ]
    data = [(labels, [(START, 1.0), (START + HOUR, 2.0)]) for labels in stored]
    external = EXTERNAL_LABELS if method in ("chunks", "samples") else {}
    conditions = [
        f"{name}{operator}{json.dumps(value)}"
        for name in ("cluster", "job", "replica")
        for operator in OPERATORS
        for value in ("", "eu", "us", "a", "node", "a|b", "e.", "e.*", ".+", ".*", "us|", "eu|node")
    ]
    rng = random.Random(4)
    conditions += [",".join(rng.sample([*conditions, *['__name__=~"m1.*"'] * 20], 2)) for _ in range(60)]
    with (servers.victoria_metrics if method == "export" else servers.prometheus)(tmp_path) as url:
        remote_write(f"{url}/api/v1/write", *encoded(data))
        if method == "export":
            servers.flush(url, 2 * len(data))
        for condition in conditions:
            selector = parse_selector(f"{{{condition}}}")
            api = {"query": QueryApi, "export": Export}.get(method, RemoteRead)(Connection(url, SourceOptions()))
            api.streams &= method != "samples"
            reader = WindowReader(api, selector)
            wanted = {
                labels["__name__"]
                for labels in stored
                if selects(selector, tuple((k.encode(), v.encode()) for k, v in (external | labels).items()))
            }
            for start in (START, START + HOUR):  # The second request uses what the first response has shown.
                fetched = reader.fetch(reader.skip_empty(start, start + 1) if wanted else start, start + 1)
                found = [dict(one.labels)[b"__name__"].decode() for one in fetched]
                assert sorted(found) == sorted(wanted), condition


def test_match_on_an_external_label_survives_divided_requests(target, tmp_path):
    data = floats([math.pi])
    with servers.prometheus(tmp_path, "--storage.remote.read-sample-limit=500") as url:
        remote_write(f"{url}/api/v1/write", *encoded(data), series({"__name__": "own", "cluster": "eu"}, (START, 1.0)))

        def decoded(request):
            request.rewrite = lambda body: body.replace(b"\x18\x01\x22", b"\x18\x09\x22") if chunked else body
            chunked = request.body.endswith(b"\x01\x00")

        with proxy(url, decoded) as front:
            target.run(front, "-match", '{cluster="eu"}')
        assert "no samples were found" in target.run(url, "-match", '{replica!="a"}', status=1)
        api = RemoteRead(Connection(url, SourceOptions()))
        selector = parse_selector('{text="#"}')
        list(api.read(api.request_for(selector), Window(START, START + 1)))
        assert api.request_for(selector) == selector, "an ordinary label is selected by the server"
    target.expect(*encoded([*data[:-1], ({"__name__": "own"}, [(START, 1.0)])], EXTERNAL_LABELS))

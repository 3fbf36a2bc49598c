"""Two Prometheus servers write to three nodes. Each server and a node stop in turn, which queries must not notice."""

import contextlib
import json
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import pairwise

import pytest

from tests.live.daemons import wait_until
from tests.reference.promql.api import parse_result
from tests.reference.promql.servers import database_api, needs_prometheus, running_prometheus

pytestmark = [pytest.mark.slow, needs_prometheus]
INTERVAL_MS, WINDOW_MS, SCRAPES_PER_PHASE = 500, 10_000, 12
RATE = f"sum(rate(work_total[{WINDOW_MS}ms]))"


class Exporter(BaseHTTPRequestHandler):
    """Serves the time in milliseconds as a counter, so that a sample reveals how late its scrape was."""

    def do_GET(self):
        with contextlib.suppress(OSError):
            self.wfile.write(
                b"HTTP/1.0 200 OK\r\nContent-Type: text/plain\r\n\r\nwork_total %f\n" % (time.time() * 1000)
            )


def prometheus(target, replica, nodes):
    queue = {"batch_send_deadline": "100ms", "max_backoff": "200ms"}
    config = {
        "global": {"scrape_interval": f"{INTERVAL_MS}ms", "external_labels": {"replica": replica}},
        "scrape_configs": [{"job_name": "app", "static_configs": [{"targets": ["{}:{}".format(*target)]}]}],
        "remote_write": [
            {"url": node.url("/prometheus/d/api/v1/write", consistency="quorum"), "queue_config": queue}
            for node in nodes
        ],
    }
    return running_prometheus(target[0], json.dumps(config))


def samples(api, matcher="", **params):
    found = parse_result(api.get("query", query=f"work_total{{{matcher}}}[1h]", **params))
    return sorted(sample for _, own in found.series for sample in own)


def wait_for_scrapes(api, *matchers, count=SCRAPES_PER_PHASE):
    now_ms = time.time() * 1000
    for matcher in matchers:
        wait_until(lambda one=matcher: sum(ms > now_ms for ms, _ in samples(api, one)) >= count, "scrapes", 120, 0.5)


def is_punctual(stored, end_ms):
    """Return False if the host was so busy that a server has skipped or delayed a scrape at either end of a window."""
    return all(
        after - before < INTERVAL_MS * 1.02 and value - after < WINDOW_MS / 200
        for (before, _), (after, value) in pairwise(stored)
        for edge_ms in (end_ms - WINDOW_MS, end_ms)
        if before - 2 * INTERVAL_MS < edge_ms < after + 2 * INTERVAL_MS
    )


def test_pair_equals_an_uninterrupted_server(cluster):
    nodes = cluster.grow(3)
    nodes[2].rows("CREATE DATABASE d WITH REPLICATION 3 READ CONSISTENCY QUORUM REPLICA LABEL replica")
    wait_until(lambda: all(["d"] in node.rows("SHOW DATABASES") for node in nodes), "the database exists")
    api, a, b = database_api(nodes[2].url(""), "d"), 'replica="a"', 'replica="b"'
    with contextlib.ExitStack() as stack:
        exporter = stack.enter_context(ThreadingHTTPServer((nodes[0].host, 0), Exporter))
        threading.Thread(target=exporter.serve_forever, daemon=True).start()
        stack.callback(exporter.shutdown)
        target = exporter.server_address
        reference = stack.enter_context(prometheus(target, "reference", []))
        with prometheus(target, "b", nodes[1:2]):
            with prometheus(target, "a", nodes[:1]):
                wait_for_scrapes(reference, "", count=1)
                wait_for_scrapes(api, a, b, count=1)
                start_ms = int(time.time() * 1000)
                wait_for_scrapes(api, a, b, count=WINDOW_MS // INTERVAL_MS)
            wait_for_scrapes(api, b)
            stack.enter_context(prometheus(target, "a", nodes[:1]))
            wait_for_scrapes(api, a, b)
        stack.enter_context(prometheus(target, "b", nodes[1:2]))
        wait_for_scrapes(api, a, b)
        nodes[0].kill()  # The samples of replica a arrive only after the restart.
        wait_for_scrapes(api, "")
        nodes[0].start()
        end_ms = int(time.time() * 1000)
        wait_for_scrapes(api, a, b, count=4)
        wait_for_scrapes(reference, "", count=1)
        wait_until(lambda: samples(api), "the restarted node is readable", 60, 0.5)
        compare(api, reference, start_ms, end_ms)


def compare(api, reference, start_ms, end_ms):
    first, second, merged, expected = (
        [sample for sample in own if start_ms < sample[0] <= end_ms]
        for own in (samples(api, 'replica="a"'), samples(api, 'replica="b"'), samples(api), samples(reference))
    )
    assert set(first) < set(merged) < {*first, *second}
    delay_ms = max(value - ms for ms, value in first + second)
    for (before, _), (ms, _), (after, _) in zip(second, second[1:], second[2:], strict=False):
        assert min(abs(ms - kept) for kept, _ in merged) <= after - before + delay_ms, "a gap"
    assert len(merged) <= (end_ms - start_ms) / INTERVAL_MS * 1.1, "doubled samples"
    assert [own for _, own in api.instant("resets(work_total[1h])", end_ms).series] == [[(end_ms, 0)]]

    steps = start_ms + WINDOW_MS, end_ms, 100
    rates, wanted = (dict(one.range(RATE, *steps).series[0][1]) for one in (api, reference))
    deviations = {ms: abs(rates.get(ms, 0) / rate - 1) for ms, rate in wanted.items()}
    uninterrupted = samples(reference)
    # Each failed scrape of the first replica is another switch, so only its planned outage is tolerated.
    missed = [before for (before, _), (after, _) in pairwise(first) if 1.3 < (after - before) / INTERVAL_MS < 10]
    outage = max(pairwise(ms for ms, _ in first), key=lambda gap: gap[1] - gap[0])
    stored = sorted(samples(api, 'replica="a"') + [one for one in second if outage[0] < one[0] < outage[1]])
    compared = [
        deviation
        for ms, deviation in deviations.items()
        if is_punctual(stored, ms)
        and is_punctual(uninterrupted, ms)
        and all(not 0 < ms - one < 1.5 * WINDOW_MS for one in missed)
    ]
    print(
        f"pairs: {len(merged)} samples instead of {len(expected)}; the largest deviation of {len(deviations)} rates is "
        f"{max(deviations.values()):.3%}; of the {len(compared)} with punctual scrapes, "
        f"it is {max(compared, default=0):.3%}"
    )
    assert max(compared, default=0) < 0.02
    # This comparison does not need punctual scrapes.
    slopes = [one.instant("deriv(work_total[1h])", end_ms).series[0][1][0][1] for one in (api, reference)]
    assert slopes[0] == pytest.approx(slopes[1], rel=0.02)

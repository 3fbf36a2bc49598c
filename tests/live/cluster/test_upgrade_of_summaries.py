"""Downsampled data and Prometheus histograms of a release stay the same during an upgrade and after a restore."""

import math
import os
import random
import subprocess

import pytest

from tests.helpers.examples import by_profile
from tests.inputs.prometheus.requests import series
from tests.live.backup.programs import must_run
from tests.live.daemons import wait_until
from tests.live.preloaded import DSDBD
from tests.live.released import RELEASES, released_environ
from tests.reference.promql.api import STALE
from tests.reference.promql.servers import database_api
from tests.rules.downsampling import history
from tests.rules.downsampling.history import DAY, END, HOUR, RAW_FROM, START
from tests.rules.promql.test_metrics import write_exponential, write_native

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]
TIMES_MS = range((RAW_FROM - HOUR) * 1000, (RAW_FROM + HOUR) * 1000, 600_000)
"""Scrapes on both sides of the boundary between summaries and raw points."""
PROMQL = ("histogram_quantile(0.9, sum by (le) (rate(rpc_bucket[1h])))", "rpc_count", "rate(classic_bucket[1h])", "up")


def write_metrics(node):
    api, rng, observed = database_api(node.url(""), "d"), random.Random(1), []
    for number, time_ms in enumerate(TIMES_MS):
        observed.append(rng.lognormvariate(0, 2))
        write_native(node, api, "native", time_ms, observed, 2 - number // 5)
        write_exponential(node, api, "otlp", time_ms, observed, 1)
        for bound in ("1", "+Inf"):
            count = sum(value <= float(bound) for value in observed)
            api.write_encoded(series({"__name__": "classic_bucket", "le": bound}, (time_ms, count)))
    api.write_encoded(series({"__name__": "up"}, *zip(TIMES_MS, [1.0] * 10 + [math.inf, STALE], strict=True)))


def aggregates(node):
    calls = "count(v), mean(v), stddev(v), min(v), first(total), last(total)"
    text = f"SELECT {calls} FROM m WHERE time >= {START}s AND time < {END}s GROUP BY time(6h), host"
    sql = node.get("/sql", db="d", q="SELECT host, count(v), sum(total) FROM m GROUP BY 1 ORDER BY 1")
    return [node.rows(text, db="d"), sql.json["rows"]]


def results(node):
    api, found = database_api(node.url(""), "d"), aggregates(node)
    for text in PROMQL:
        samples = [one for time_ms in TIMES_MS[5::5] for one in sorted(api.instant(text, time_ms).series)]
        assert samples, text
        found.append([[labels, value] for labels, ((_, value),) in samples])
    stored = f"SELECT v, __summary_count_float__v FROM m WHERE host = 'a' AND time < {START + DAY}s"
    return [*found, node.rows(stored, db="d")]


def levels(node):
    """Return results that need estimated points."""
    times = f"time >= {START + 600}s AND time < {START + DAY}s"
    inner = "SELECT mean(v) AS a, max(v) AS b, count(v) AS c FROM m WHERE v < 99 GROUP BY time(2m), host fill(0)"
    rises = "SELECT non_negative_difference(total) AS x FROM m GROUP BY host"
    texts = f"mean(a), mean(b), sum(c) FROM ({inner})", f"sum(x) FROM ({rises})", "integral(v) FROM m"
    rows = [row[1:] for text in texts for row in node.rows(f"SELECT {text} WHERE {times} GROUP BY host", db="d")]
    rows += node.get("/sql", db="d", q='SELECT stddev(v), sum(v * 2), count(*), sum("on"::int) FROM m').json["rows"]
    return [value for row in rows for value in row]


def check_sparse_summary(node):
    """Check that queries fail if the summary cannot answer them."""
    for condition in ("b = 1", "s = '3'"):
        assert "needs raw points" in str(node.query(f"SELECT sum(a) FROM sparse WHERE {condition}", db="d"))
    node.rows("ALTER MEASUREMENT sparse DROP FIELD a; ALTER MEASUREMENT sparse DROP FIELD s", db="d")
    assert "needs raw points" in str(node.get("/sql", db="d", q="SELECT count(*) FROM sparse").json)


@pytest.mark.parametrize("version", list(RELEASES)[2:])
def test_results_are_unchanged(cluster, tmp_path, version):
    environ = released_environ(version)
    nodes = cluster.grow(3, environ=environ, settings=history.SETTINGS)
    history.create(nodes[0], replication=2)
    history.write_regular(nodes[0])
    write_metrics(nodes[0])
    history.write(nodes[0], [f'sparse a={n}{",b=1" * (n % 2)},s="{n}" {START + n}' for n in range(9)])
    raw_levels = levels(nodes[0])
    history.downsample(*nodes)
    expected = results(nodes[0])
    counts = [count or 1 for *_, count in expected[-1]]
    assert (max(counts), sum(counts)) == (60, 24 * 60), "hourly summaries cover the day"
    if version == "0.3.0":
        assert len(expected[-1]) == 24, "one row per hour"
    backup = [DSDBD.with_name("dsdb"), "backup", "-host", nodes[0].address, tmp_path / "backup"]
    subprocess.run(backup, cwd=tmp_path, env=os.environ | environ, check=True)

    new_clause = "ALTER RETENTION POLICY autogen ON d READ CONSISTENCY quorum"
    for node in nodes:
        node.kill()
        node.environ = {}
        node.start()
        wait_until(lambda: not any(b"is down" in one.get("/health").body for one in nodes), "all nodes are up")
        # The quick profile reads through one node of each version.
        for reader in by_profile(quick=[node] if node is nodes[-1] else [node, nodes[-1]], full=nodes):
            for found, before in zip(results(reader), expected, strict=True):
                assert history.is_close(found, before), (found, before)
        if version == "0.3.0" and node is not nodes[-1]:
            assert "upgrade" in str(node.query(new_clause))
    wait_until(lambda: "error" not in str(nodes[0].query(new_clause)), "the feature level is raised")
    assert levels(nodes[0]) == pytest.approx(raw_levels, rel=0.03)
    text = f"SELECT count(a), count(b), first(s) FROM sparse WHERE time < {START + 5}s"
    assert nodes[0].rows(text, db="d")[0][1:] == [5, 2, "0"]
    if version == "0.3.0":
        check_sparse_summary(nodes[0])
    else:  # Later releases keep so few points raw.
        assert nodes[0].rows("SELECT sum(a) FROM sparse WHERE b = 1", db="d")[0][1] == 1 + 3 + 5 + 7

    nodes[0].rows("ALTER RETENTION POLICY autogen ON d DOWNSAMPLE TO 1h AFTER 30d")
    history.wait_finished(*nodes)
    assert history.is_close(aggregates(nodes[0]), expected[:2])
    cluster.close()

    restored = cluster.add().start()
    must_run("restore", "-host", restored.address, tmp_path / "backup")
    assert history.is_close(results(restored), expected)

"""Aggregate queries return the same results, without warnings, before and after downsampling."""

import random

import pytest

from tests.helpers.examples import by_profile
from tests.rules.downsampling import history

pytestmark = pytest.mark.usefixtures("eager_summaries")


@pytest.mark.parametrize("size", [1, 3])
@pytest.mark.slow
def test_aggregates_are_unchanged(cluster, size):
    nodes = cluster.grow(size, settings=history.SETTINGS)
    history.create(nodes[0], min(size, 2))
    history.write_irregular(nodes[0], size)
    rng = random.Random(size)
    queries = [history.random_query(rng) for _ in range(by_profile(quick=20, full=1000))]
    queries += [
        "SHOW FIELD KEYS",
        "SHOW SERIES",
        "SHOW TAG KEYS",
        "SHOW FIELD KEY CARDINALITY",
        "SELECT count(*) FROM /.*/",
    ]
    expected = [history.result(nodes[0], text) for text in queries]
    assert [one for one in expected if "error" in one] == []
    assert sum("series" in one for one in expected) > 0.9 * len(queries)

    history.downsample(*nodes)
    replaced = nodes[0].rows("SELECT sum(__summary_rows_3600s__) FROM m", db="d")[0][1]
    assert replaced > 2000
    # A subquery reads estimated points instead of whole summaries.
    times = f"time >= {history.START + 777}s AND time < {history.END}s"
    for calls in ("count(s), sum(f), sum(counter), first(f), last(i)", "first(f), last(i)", "first(f)"):
        text = f"SELECT {calls} FROM %s WHERE {times} GROUP BY time(100m), host"
        assert history.is_close(*(nodes[0].rows(text % source, db="d") for source in ("m", "(SELECT * FROM m)")))
    for step in (1, 5):
        for text, before in list(zip(queries, expected, strict=True))[::step]:
            after = history.result(rng.choice(nodes), text)
            assert history.is_close(before, after), (text, before, after)
        if step == 1:
            nodes[0].kill()
            nodes[0].start()
            history.wait_until(lambda: nodes[0].status()["status"] == "pass", "the cluster is healthy")

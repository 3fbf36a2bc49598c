"""Aggregate queries return the same results, without warnings, before and after downsampling."""

import random

import pytest

from tests.helpers.examples import by_profile
from tests.rules.downsampling import history


@pytest.mark.parametrize("size", [1, 3])
@pytest.mark.slow
def test_aggregates_are_unchanged(cluster, size):
    nodes = cluster.grow(size, settings=history.SETTINGS)
    history.create(nodes[0], min(size, 2))
    history.write_irregular(nodes[0], size)
    rng = random.Random(size)
    queries = [history.random_query(rng) for _ in range(by_profile(quick=150, full=1000))]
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
    assert len(nodes[0].rows(f"SELECT f FROM n WHERE time < {history.RAW_FROM}s", db="d")) <= 24 * history.OLD_DAYS
    old = f"time >= {history.START + history.HOUR}s AND time < {history.RAW_FROM}s"
    text = f"SELECT count(f), first(f), last(i), max(sparse) FROM m WHERE {old} GROUP BY time(%s) fill(none)"
    assert history.is_close(nodes[0].rows(text % "1m", db="d"), nodes[0].rows(text % "1h", db="d"))
    for step in (1, 5):
        for text, before in list(zip(queries, expected, strict=True))[::step]:
            after = history.result(rng.choice(nodes), text)
            assert history.is_close(before, after), (text, before, after)
        if step == 1:
            nodes[0].kill()
            nodes[0].start()
            history.wait_until(lambda: nodes[0].status()["status"] == "pass", "the cluster is healthy")

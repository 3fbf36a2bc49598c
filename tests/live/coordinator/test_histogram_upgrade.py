"""InfluxQL returns the buckets that version 0.3.0 returned, for histograms from before and after an upgrade."""

import random

import pytest

from tests.helpers.histograms import random_histogram, random_layout
from tests.inputs.prometheus.requests import series
from tests.live.daemons import wait_until
from tests.live.released import released_environ
from tests.reference.promql.servers import database_api
from tests.rules.coordinator.test_histogram_fields import exponential, values, write

pytestmark = pytest.mark.slow

STATEMENTS = (
    "SELECT * FROM /^h_/ GROUP BY *",
    "SELECT count(value), sum(value), last(value) FROM h_bucket GROUP BY le",
    "SELECT value, __histogram__ FROM h_bucket WHERE le =~ /^1|Inf/",
    "SHOW SERIES",
    "SHOW FIELD KEYS",
)


def test_rolling_upgrade(cluster):
    first, second = cluster.grow(2, environ=released_environ("0.3.0"))
    choose = random.Random(1)
    histograms = [random_histogram(choose, random_layout(choose)) | {"timestamp": time} for time in range(1, 61)]

    def send(database, some):
        for pod in "abc":
            database_api(first.url(""), database).write_encoded(series({"__name__": "h", "pod": pod}, histograms=some))

    def results(node, database):
        return [node.query(statement, db=database) for statement in STATEMENTS]

    def upgrade(node):
        node.stop()
        node.environ = {}
        node.start()
        wait_until(lambda: results(first, "old") == results(second, "old") == expected, "both nodes read the old data")

    def stores_single_rows():
        send("probe", histograms[:1])
        return first.rows("SELECT __native__ FROM h_bucket", db="probe")

    for name in ("old", "mixed", "probe"):
        first.rows(f"CREATE DATABASE {name} WITH REPLICATION 1")
    send("old", histograms)
    send("mixed", histograms[:20])
    expected, deltas = results(first, "old"), write(first, [exponential(1, [0.3], 0), exponential(2, [3, 5], 0)])
    assert all("series" in one["results"][0] for one in expected)
    assert values(first, deltas, 'SELECT sum("4") FROM h') == [1]
    upgrade(first)
    send("mixed", histograms[20:40])
    assert results(first, "mixed") == results(second, "mixed")
    upgrade(second)
    wait_until(stores_single_rows, "the cluster has the new feature level")
    send("mixed", histograms[30:])  # A sender may repeat samples that are already stored in the old form.
    assert results(first, "mixed") == results(second, "mixed") == expected
    assert values(first, deltas, 'SELECT sum("4") FROM h') == [2]

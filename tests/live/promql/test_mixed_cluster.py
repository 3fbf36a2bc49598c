"""PromQL agrees with Prometheus on a cluster in which each node takes different execution paths."""

import sys

import pytest

from tests.helpers.examples import by_profile
from tests.reference.promql import dataset
from tests.reference.promql.differential import Comparison
from tests.reference.promql.servers import database_api, needs_prometheus, running_prometheus

pytestmark = pytest.mark.slow
WITHOUT_EXTENSION = "sys.modules['dsdbd.promql.compiled'] = None"
SMALL_SLICES = (
    "import dsdbd.limits; dsdbd.limits.MAX_SLICE_BYTES = 12_000; "
    "import dsdbd.coordinator.reads.promql_executor as executor; executor._MAX_RESPONSE_SAMPLES //= 20_000; "
    "import dsdbd.promql.reading.samples as samples; samples._BLOCK_SAMPLES //= 500; "
    "import dsdbd.promql.reading.series_labels as labels; labels._MIN_SERIES_PER_TAG //= 8; "
    "import dsdbd.promql.evaluation.windows as windows; windows._BLOCK_WINDOWS >>= 9; windows._BLOCK_SAMPLES >>= 12"
)


def prefix(setup):
    """Return a command that runs Python statements and then the daemon."""
    run = "del sys.argv[0]; runpy.run_path(sys.argv[0], run_name='__main__')"
    return [sys.executable, "-c", f"import runpy, sys; {setup}; {run}"]


@pytest.mark.debian
@needs_prometheus
def test_cluster_agrees_with_prometheus(cluster):
    first = cluster.add().start()
    for setup in (WITHOUT_EXTENSION, SMALL_SLICES):
        cluster.add(join=[first.meta_address], installed=True, prefix=prefix(setup)).start()
    cluster.wait_servers(3)
    first.rows("CREATE DATABASE d WITH REPLICATION 1")
    apis, count = [database_api(one.url(""), "d") for one in cluster.daemons], by_profile(quick=60, full=800)
    with running_prometheus() as prometheus:
        dataset.load(prometheus, seed=1)
        dataset.load(apis[0], seed=1)
        first.stop()  # This node then reads from files, while its peers read from memory.
        first.start()
        for seed, api in enumerate(apis):
            comparison = Comparison(prometheus, api)
            assert list(comparison.run(seed, count)) == []
            assert comparison.outcomes["with data"] > count
        for route in ("series", "labels", "label/zone/values", "label/__name__/values"):
            for selectors in (["level"], ['{zone!="east",disk=~"x|y"}', "owner"], ['{__name__=~".*_bucket",le="1"}']):
                expected, actual = (one.get(route, **{"match[]": selectors}).json for one in (prometheus, apis[1]))
                assert sorted(actual["data"], key=str) == sorted(expected["data"], key=str) != []

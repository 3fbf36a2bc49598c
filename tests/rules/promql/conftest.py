"""A node for each module, and an empty database for each test."""

import pytest

from tests.inprocess.cluster import InProcessCluster
from tests.reference.promql.servers import new_database


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with InProcessCluster(tmp_path_factory.mktemp("promql")) as cluster:
        yield cluster.add().start()


@pytest.fixture
def api(node):
    with new_database(node.url("")) as database:
        yield database

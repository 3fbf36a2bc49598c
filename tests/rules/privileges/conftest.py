import pytest

from tests.inprocess.cluster import InProcessCluster
from tests.rules.privileges import roles


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with InProcessCluster(tmp_path_factory.mktemp("privileges")) as cluster:
        yield roles.start(cluster)

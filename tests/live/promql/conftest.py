"""A node for each module, and an empty database for each test."""

import pytest

from tests.live.daemons import Daemon
from tests.reference.promql.servers import new_database


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    daemon = Daemon(tmp_path_factory.mktemp("promql"), settings={"cluster": ['log-queries-after = "100ms"']})
    yield daemon.start()
    daemon.kill()


@pytest.fixture
def api(node):
    with new_database(node.url("")) as database:
        yield database

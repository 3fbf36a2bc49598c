"""Fixtures for tests with an in-process cluster."""

import pytest

from tests.inprocess.cluster import InProcessCluster


@pytest.fixture
def cluster(tmp_path):
    """An empty in-process cluster whose nodes are killed at the end of the test."""
    with InProcessCluster(tmp_path) as made:
        yield made


@pytest.fixture(scope="module")
def shared_cluster(tmp_path_factory):
    """An empty in-process cluster for the fixtures that the tests of a module share."""
    with InProcessCluster(tmp_path_factory.mktemp("shared")) as made:
        yield made

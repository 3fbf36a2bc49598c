"""Fixtures for tests with an in-process cluster."""

import pytest

from tests.inprocess.cluster import InProcessCluster
from tests.live.timing import EAGER_SUMMARIES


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


@pytest.fixture(scope="module")
def eager_summaries():
    """Let in-process nodes summarize any two points, even if that saves no space."""
    with pytest.MonkeyPatch.context() as patch:
        for constant, value in EAGER_SUMMARIES.items():
            patch.setattr(constant, value)
        yield

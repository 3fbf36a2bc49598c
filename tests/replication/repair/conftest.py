import pytest

from tests.replication.repair.owners import Owners


@pytest.fixture
def owners(tmp_path):
    return Owners(tmp_path)

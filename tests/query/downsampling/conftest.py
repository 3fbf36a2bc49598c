import pytest

from tests.storage.storage_model import open_store


@pytest.fixture(scope="module")
def store(tmp_path_factory):
    opened = open_store(tmp_path_factory.mktemp("store"))
    yield opened
    opened.close()

import time

import pytest

from tests.replication.repair.owners import Owners


@pytest.fixture
def owners(tmp_path, monkeypatch):
    made = Owners(tmp_path)
    monkeypatch.setattr(time, "thread_time", made.thread_time)
    return made

import os

import pytest


@pytest.fixture(autouse=True)
def half_empty_disk(monkeypatch):
    """Hide the host's disk usage, because a node whose disk is nearly full receives no shards."""
    real = os.statvfs
    monkeypatch.setattr(
        os, "statvfs", lambda path: os.statvfs_result((1, 1, 1 << 40, 1 << 39, 1 << 39, *real(path)[5:]))
    )

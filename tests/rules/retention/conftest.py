import os
from types import SimpleNamespace

import pytest


@pytest.fixture
def disk(monkeypatch):
    """The size and the free bytes that the operating system reports for every directory."""
    reported, real = SimpleNamespace(total=10**12, free=lambda: 10**12), os.statvfs

    def statvfs(path):
        free = reported.free()
        return os.statvfs_result((1, 1, reported.total, free, free, *real(path)[5:]))

    monkeypatch.setattr(os, "statvfs", statvfs)
    return reported

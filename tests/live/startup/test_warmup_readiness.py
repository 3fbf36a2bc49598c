"""A warm-up that does not finish cannot keep a node out of its load balancer."""

import contextlib
import os

import pytest

from dsdbd.storage.segment.cache_snapshot import LIST_FILE
from tests.live.daemons import START_TIMEOUT_S, wait_until

pytestmark = pytest.mark.slow


def test_a_node_becomes_ready_despite_a_stalled_warmup(cluster):
    node = cluster.add()
    path = node.root / "data" / LIST_FILE
    path.parent.mkdir(parents=True)
    os.mkfifo(path)
    assert node.start().get("/ready").json["status"] == "ready"

    def open_if_read():
        with contextlib.suppress(OSError):
            return os.open(path, os.O_WRONLY | os.O_NONBLOCK)

    os.close(wait_until(open_if_read, "the warm-up is still waiting for the file", START_TIMEOUT_S))

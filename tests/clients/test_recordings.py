"""The requests that real clients have sent in ``make clients`` get the responses that satisfied those clients."""

import pytest

from tests.clients import recording
from tests.inprocess.cluster import InProcessCluster
from tests.live import daemons


@pytest.mark.parametrize("path", sorted(recording.RECORDINGS.glob("*.jsonl")), ids=lambda path: path.stem)
def test_replay(path, tmp_path):
    with InProcessCluster(tmp_path) as cluster:
        node = cluster.add(settings={"http": ["auth-enabled = true"]}).start()
        for one in recording.load(path):
            sent = one[:4]
            received = daemons.timekeeper.exchange(node.url(""), lambda sent=sent: recording.send(node.address, *sent))
            assert recording.exchange(*sent, *received).outcome() == one.outcome(), f"{one.method} {one.target}"

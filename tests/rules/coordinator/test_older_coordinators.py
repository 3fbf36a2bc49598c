"""Coordinators that run 0.1.0 or 0.2.0 expect an owner to repair its own replica before a read."""

import pytest

from dsdbd.cluster.rpc.message_codec import encode
from dsdbd.coordinator.reads.scatter_gather import ReadRequest
from tests.live.digests import signed_request
from tests.rules.replication.replicas import READ_PATH, Replicas


@pytest.mark.slow
def test_only_a_stale_owner_repairs_and_only_the_requested_measurements(cluster):
    replicas = Replicas(cluster, 2)
    other, owner = replicas.owners

    def stored_after_read(**sources):
        request = ReadRequest("schema", "d", "autogen", [replicas.shard], **sources)
        assert signed_request(owner, "POST", READ_PATH, encode(request)).status == 200
        return [name for name in "no" if replicas.stored(owner, name)]

    replicas.plant([other], 1, names="no")
    assert stored_after_read(names=["n"]) == []
    replicas.restart_without_comparison(owner)
    assert stored_after_read(names=["n"]) == ["n"]
    assert stored_after_read(names=["n"], patterns=["o"]) == ["n", "o"]

"""Secret renewals and invitations in clusters with an earlier release."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from dsdbd.cluster.rpc.secret import store_secrets
from tests.live.daemons import wait_until
from tests.live.released import released_environ
from tests.rules.cluster.test_secrets import NEW, OLD, accepted_by, add_with_secret, invitation, renew

if TYPE_CHECKING:
    from tests.live.daemons import Cluster

pytestmark = pytest.mark.slow


def test_renewal_waits_for_the_end_of_a_rolling_upgrade(cluster: Cluster) -> None:
    old = add_with_secret(cluster, **released_environ("0.2.0")).start()
    new = add_with_secret(cluster).start()
    cluster.wait_servers(2)
    assert "runs an earlier version" in renew(new).json["error"]
    assert "only after all nodes are upgraded" in renew(old).json["error"]
    assert accepted_by(new) == accepted_by(old) == {OLD}
    old.stop()
    old.environ = {"DSDB_META_HTTP_BIND_ADDRESS": f":{old.meta_port}"}
    old.start()
    wait_until(lambda: renew(old).status == 200, "the renewal succeeds after the upgrade")


def test_non_voter_is_invited_back_by_older_version(cluster: Cluster) -> None:
    voter = add_with_secret(cluster, **released_environ("0.2.0")).start()
    node = add_with_secret(cluster)
    node.settings = {**node.settings, "meta": ["enabled = false"]}
    node.environ = {"DSDB_CLUSTER_ENCRYPTION": "always"}
    node.start().stop()
    store_secrets(node.root / "meta", [NEW])
    node.start(wait=False)

    def is_rejected() -> bool:
        try:
            return b"secret is rejected" in node.get("/ready").body
        except OSError:
            return False

    wait_until(is_rejected, "the node reports that its secret is rejected")
    assert voter.get("/ready").status == 200
    node.stop()
    node.arguments = invitation(voter)
    node.start()
    assert accepted_by(node) == {OLD}

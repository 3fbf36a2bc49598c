"""A cluster of an earlier release admits no node without the secret, before or after its upgrade."""

import pytest

from tests.live.daemons import Cluster, wait_until
from tests.live.released import released_environ
from tests.rules.cluster.test_open_join import host
from tests.rules.cluster.test_secrets import invitation

pytestmark = pytest.mark.slow


def test_upgraded_cluster_needs_an_invitation(cluster: Cluster) -> None:
    first = host(cluster)
    addresses, late = first.environ, host(cluster, first)
    first.environ = {**addresses, **released_environ("0.4.0")}
    first.start()
    assert late.start(wait=False).wait_exit(60) == 15
    assert "it runs a version before 0.5.0" in late.log and "dsdb node invite" in late.log
    first.stop()
    first.environ = addresses
    first.start()
    wait_until(lambda: '"format": 5' in (first.root / "meta" / "node.json").read_text(), "the upgrade is complete")
    assert late.start(wait=False).wait_exit(60) == 15
    assert "was created by a version before 0.5.0" in late.log
    late.arguments = invitation(first)
    late.start()

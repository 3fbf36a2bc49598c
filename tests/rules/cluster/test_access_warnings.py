"""The warnings about open access that a node logs at startup agree with the cluster's users."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.live.daemons import wait_until
from tests.rules.cluster.test_open_join import AUTHENTICATED, host

if TYPE_CHECKING:
    from tests.inprocess.cluster import InProcessCluster

pytestmark = pytest.mark.slow
NO_ADMINISTRATOR = "has no administrator yet"
# The short secret causes a warning that is logged together with the others.
ENVIRON = {**AUTHENTICATED, "DSDB_CLUSTER_SECRET": "the secret of the operator", "DSDB_HTTP_SHARED_SECRET": "short"}
WARNED = "shared-secret is too short"


def test_only_a_cluster_without_an_administrator_is_reported(cluster: InProcessCluster) -> None:
    first = host(cluster, environ=ENVIRON).start()
    early = host(cluster, first, environ=ENVIRON).start()
    for node in (first, early):
        wait_until(lambda node=node: NO_ADMINISTRATOR in node.log, "the missing administrator is reported")
    first.rows("CREATE USER root WITH PASSWORD 'secret' WITH ALL PRIVILEGES")

    late = host(cluster, first, environ=ENVIRON).start()
    wait_until(lambda: WARNED in late.log, "the joining node has logged its warnings")
    assert NO_ADMINISTRATOR not in late.log

    early.kill()
    early.start()
    wait_until(lambda: early.log.count(WARNED) == 2, "the restarted node has logged its warnings")
    assert early.log.count(NO_ADMINISTRATOR) == 1

"""ALTER MEASUREMENT during a rolling upgrade."""

from __future__ import annotations

import pytest

from tests.live.daemons import Cluster
from tests.live.released import released_environ
from tests.rules.coordinator.test_deletes import DONE
from tests.rules.coordinator.test_schema_change_faults import (
    EFFECTS,
    FIELD,
    altered,
    filled,
    values,
)

pytestmark = [pytest.mark.slow]


@pytest.mark.parametrize("release", ["0.1.0", "0.2.0"])
def test_only_measurements_can_be_renamed_during_an_upgrade(cluster: Cluster, release: str) -> None:
    old = cluster.add(environ=released_environ(release)).start()
    new = cluster.add(join=[old.meta_address]).start()
    cluster.wait_servers(2)
    database, rename = filled([old, new], replicas=1), next(iter(EFFECTS))
    assert "finish the upgrade" in str(new.query(FIELD, db=database))
    assert new.query(rename, db=database) == DONE
    assert values(old, database) == values(new, database) == altered(rename)

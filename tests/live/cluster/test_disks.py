"""A node adopts the directories of the first release, which did not mark them as its own."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.live.released import released_environ
from tests.rules.cluster.test_disks import count, fill, started_without_disk

if TYPE_CHECKING:
    from tests.live.daemons import Cluster

pytestmark = pytest.mark.slow


def test_first_release_directories_are_adopted_once(cluster: Cluster) -> None:
    environ = released_environ()
    node = cluster.add(environ=environ).start()
    node.rows("CREATE DATABASE d")
    fill(node, 10)
    assert node.stop() == 0
    node.environ = {}
    # The upgrade involves a reboot, after which a disk is no longer mounted.
    (node.root / "data").rename(node.root / "elsewhere")
    assert str(node.root / "data") in started_without_disk(node)
    assert node.stop() == 0
    (node.root / "elsewhere").rename(node.root / "data")
    node.start()
    assert count(node) == 10
    assert node.stop() == 0
    node.environ = environ
    node.start()
    fill(node, 10, begin=10)
    node.kill()
    node.environ = {}
    node.start()
    assert count(node) == 20, "also after a downgrade"

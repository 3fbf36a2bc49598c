"""A node adopts the directories of the first release, which did not mark them as its own."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.live.daemons import DATA_ONLY
from tests.live.offline.imports import wait_for_newest_format
from tests.live.released import released_environ
from tests.rules.cluster.test_disks import count, fill, started_without_disk

if TYPE_CHECKING:
    from tests.live.daemons import Cluster

pytestmark = pytest.mark.slow


def test_first_release_directories_are_adopted_once(cluster: Cluster) -> None:
    environ = released_environ()
    node = cluster.add(environ=environ).start()
    node.rows("CREATE DATABASE d WITH REPLICATION 1")
    fill(node, 10)
    # A downgrade is supported only while another node has not been upgraded.
    cluster.add(environ=environ, join=[node.meta_address], settings=DATA_ONLY).start()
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


@pytest.mark.parametrize("name", ["data", "wal"])
def test_upgrade_that_completes_without_a_disk_loses_nothing(cluster: Cluster, name: str) -> None:
    node = cluster.add(environ=released_environ()).start()
    node.rows("CREATE DATABASE d")
    fill(node, 10)
    assert node.stop() == 0
    fill(node.start(), 10, begin=10)
    node.kill()  # leaves the later points in the WAL
    node.environ = {}
    (node.root / name).rename(node.root / "elsewhere")
    assert str(node.root / name) in started_without_disk(node)
    wait_for_newest_format(node)
    assert node.stop() == 0
    assert str(node.root / name) in started_without_disk(node)
    assert node.stop() == 0
    (node.root / "elsewhere").rename(node.root / name)
    fill(node.start(), 10, begin=20)
    assert count(node) == 30


def test_first_release_that_crashed_before_its_first_flush_is_adopted(cluster: Cluster) -> None:
    node = cluster.add(environ=released_environ()).start()
    node.rows("CREATE DATABASE d")
    fill(node, 10)
    node.kill()
    assert not list((node.root / "data").rglob("*.parquet"))
    node.environ = {}
    assert count(node.start()) == 10

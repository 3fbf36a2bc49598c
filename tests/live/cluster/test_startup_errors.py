"""A real daemon reports a startup error with its exit code and without a traceback."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.rules.cluster.test_startup_errors import refused

if TYPE_CHECKING:
    from tests.live.daemons import Cluster

pytestmark = pytest.mark.slow


def test_second_process_cannot_use_same_directory(cluster: Cluster) -> None:
    first = cluster.add().start()
    other = cluster.add()
    other.root.mkdir(parents=True, exist_ok=True)
    (other.root / "meta").symlink_to(first.root / "meta")
    refused(other, 12, first.address)


def test_invalid_configuration_prevents_startup(cluster: Cluster) -> None:
    daemon = cluster.add(settings={"meta": ["heartbeat-timeout = 7"], "http": ['bind-adress = ":1"']})
    daemon.start(wait=False)
    assert daemon.wait_exit() == 2
    assert "heartbeat-timeout" in daemon.log
    assert "bind-adress" in daemon.log
    assert "Traceback" not in daemon.log


def test_port_in_use_prevents_startup(cluster: Cluster) -> None:
    first = cluster.add().start()
    second = cluster.add(http_port=first.http_port)
    refused(second, 14, first.address, "in use")

"""The Graphite and UDP listeners with a real collectd."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from tests.live.daemons import free_port, wait_until
from tests.live.inputs.collectd import needs_collectd, running_collectd
from tests.rules.inputs.test_graphite import start, stored

if TYPE_CHECKING:
    from tests.live.daemons import Cluster

pytestmark = pytest.mark.slow


@pytest.mark.debian
@needs_collectd
def test_real_collectd(cluster: Cluster, tmp_path: Path) -> None:
    port = free_port()
    daemon = start(
        cluster, "graphite", port, templates='["*.load host.measurement..field"]', **{"retention-policy": '"autogen"'}
    )
    settings = f'<Node "dsdb">\nHost "127.0.0.1"\nPort "{port}"\nProtocol "tcp"\n</Node>'
    with running_collectd(tmp_path, "write_graphite", settings):
        wait_until(lambda: len(stored(daemon, what="*")) == 2, "the values are stored")
    (load,) = daemon.rows("SELECT last(*) FROM load GROUP BY host", db="graphite")
    assert len(load) == 4
    assert "web1.uptime.uptime" in stored(daemon)


@pytest.mark.debian
@needs_collectd
def test_real_collectd_with_line_protocol(cluster: Cluster, tmp_path: Path) -> None:
    port = free_port()
    daemon = start(cluster, "udp", port, precision='"ms"')
    with running_collectd(tmp_path, "write_influxdb_udp", f'Server "127.0.0.1" "{port}"'):
        wait_until(lambda: "uptime" in stored(daemon, "udp"), "the values are stored")
    assert daemon.rows("SELECT last(value) FROM uptime WHERE time > now() - 1h", db="udp")
    assert "received points refused" not in daemon.log

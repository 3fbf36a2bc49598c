"""The collectd listener with a real collectd."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from tests.live.daemons import free_port, wait_until
from tests.live.inputs.collectd import needs_collectd, running_collectd
from tests.rules.inputs.test_collectd import start, stored

if TYPE_CHECKING:
    from tests.live.daemons import Cluster

pytestmark = pytest.mark.slow


@pytest.mark.debian
@needs_collectd
@pytest.mark.parametrize("level", ["None", "Sign", "Encrypt"])
def test_real_collectd(cluster: Cluster, tmp_path: Path, level: str) -> None:
    port = free_port()
    daemon = start(cluster, tmp_path, port, **{"security-level": f'"{level.lower()}"'})
    account = f'SecurityLevel "{level}"\nUsername "alice"\nPassword "secret"'
    settings = f'MaxPacketSize 1024\n<Server "127.0.0.1" "{port}">\n{account}\n</Server>'
    with running_collectd(tmp_path, "network", settings):
        wait_until(lambda: len(stored(daemon)) == 4, "the values are stored")
    names = [f"load_{term},host=web1,type=load" for term in ("longterm", "midterm", "shortterm")]
    assert sorted(stored(daemon)) == [*names, "uptime_value,host=web1,type=uptime"]
    assert "received points refused" not in daemon.log

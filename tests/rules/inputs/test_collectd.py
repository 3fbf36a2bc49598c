"""The collectd listener, with recorded packets and with a real collectd."""

from __future__ import annotations

import socket
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from tests.helpers.captures import read_capture
from tests.inputs.collectd.packets import packet
from tests.live.daemons import free_port, wait_until
from tests.live.inputs.collectd import TYPES

if TYPE_CHECKING:
    from tests.live.daemons import Cluster, Daemon

_CAPTURES = Path(__file__).parents[2] / "inputs" / "collectd" / "data"


def start(cluster: Cluster, directory: Path, port: int, **more: str) -> Daemon:
    (directory / "types.db").write_text(TYPES + "gauge value:GAUGE:U:U\n")
    (directory / "auth").write_text("alice: secret\n")
    lines = {
        "enabled": "true",
        "bind-address": f'"127.0.0.1:{port}"',
        "batch-timeout": '"10ms"',
        "typesdb": f'"{directory}/types.db"',
        "auth-file": f'"{directory}/auth"',
    } | more
    return cluster.add(settings={"collectd": [f"{name} = {value}" for name, value in lines.items()]}).start()


def stored(daemon: Daemon) -> dict[str, list[float]]:
    """Return the values of each series, keyed by measurement and tags."""
    answer = daemon.get("/query", db="collectd", q="SELECT value FROM /.*/ GROUP BY *")
    return {
        ",".join([one["name"], *(f"{key}={text}" for key, text in sorted(one["tags"].items()) if text)]): [
            value for _, value in one["values"]
        ]
        for one in answer.json["results"][0].get("series", [])
    }


@pytest.mark.slow
@pytest.mark.parametrize("name", ["signed", "encrypted"])
def test_recorded_packets(cluster: Cluster, tmp_path: Path, name: str) -> None:
    port = free_port()
    daemon = start(cluster, tmp_path, port, **{"security-level": '"sign"'})
    with socket.socket(type=socket.SOCK_DGRAM) as sender:
        for one in (packet("plain"), read_capture(_CAPTURES / f"{name}.b64")):
            sender.sendto(one, ("127.0.0.1", port))
    wait_until(lambda: stored(daemon), "the packet is stored")
    assert stored(daemon)["uptime_value,host=web1,type=uptime"] == [56360, 56361, 56362, 56363]
    assert len(stored(daemon)) == 4
    assert "the packet is not signed, but security-level is sign" in daemon.log

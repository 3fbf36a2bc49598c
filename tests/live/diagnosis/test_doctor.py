"""`dsdb doctor` with real nodes: before the first startup, while they run, and when something is wrong."""

from __future__ import annotations

import json
import socket
import subprocess
from typing import TYPE_CHECKING, Any

import pytest

from dsdb_tools.diagnosis import program
from dsdb_tools.diagnosis.local_config import machine_config
from dsdbd.config import Flags
from tests.live.daemons import Cluster, Daemon, free_port
from tests.live.preloaded import DSDBD

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    Examine = Callable[..., dict[str, dict[str, Any]]]

pytestmark = pytest.mark.slow


@pytest.fixture
def examine(capsys: pytest.CaptureFixture[str], tmp_path: Path) -> Examine:
    """A function that runs the command for a node and returns the findings by subject. The clock check may fail."""

    def run(config: Path, *words: str, code: int | None = None) -> dict[str, dict[str, Any]]:
        capsys.readouterr()
        ended = program.run(["doctor", "-format", "json", "-config", str(config), *words], {"HOME": str(tmp_path)})
        found = json.loads(capsys.readouterr().out)
        states = [one["state"] for one in found]
        assert states == sorted(states, key=["fail", "warn", "pass"].index)
        assert ended == (0 if set(states) == {"pass"} else 1) if code is None else ended == code
        return {one["what"]: one for one in found}

    return run


def listing(node: Daemon) -> set[str]:
    return {str(path) for path in node.root.rglob("*")}


def test_doctor_before_during_and_after_node_runs(cluster: Cluster, examine: Examine) -> None:
    node = cluster.add()
    config = node.write_config()
    port = f"port {node.http_port}"
    found = examine(config)
    assert found[port]["measured"] == "free"
    assert "does not exist yet" in found["directory data"]["measured"]
    assert listing(node) == {str(config)}
    node.start()
    process = node.process
    assert process is not None
    before = listing(node)
    found = examine(config)
    assert found[port]["measured"] == f"this node, process {process.pid}"
    assert {found[f"directory {name}"]["state"] for name in ("meta", "data", "wal", "hh")} == {"pass"}
    assert {path for path in listing(node) - before if "doctor" in path} == set()
    assert found["this node"]["state"] == "pass"
    with node.frozen():
        assert examine(config)["this node"]["measured"] == f"process {process.pid} does not respond"
    assert node.get("/ready").status == 200
    node.stop()
    assert examine(config)[port]["measured"] == "free"


def test_doctor_checks_peers_and_reports_unreachable_peer(cluster: Cluster, examine: Examine) -> None:
    first, second, third = cluster.grow(3)
    third.kill()
    found = examine(first.root / "dsdb.conf")
    assert found[f"node {second.address}"]["state"] == "pass"
    assert found[f"clock of {second.address}"]["state"] == "pass"
    down = found[f"node {third.address}"]
    assert (down["state"], down["measured"]) == ("fail", "connection refused")
    assert f"node {first.address}" not in found


def test_doctor_reports_obstacles_to_joining(cluster: Cluster, examine: Examine) -> None:
    node = cluster.add()
    join = f"127.0.0.1:{free_port()}"
    with socket.create_server((node.host, node.http_port)):
        found = examine(node.write_config(), "-join", join)
    assert found[f"port {node.http_port}"]["state"] == found[f"node {join}"]["state"] == "fail"
    assert "stop that process" in found[f"port {node.http_port}"]["advice"]


def test_invalid_configuration_is_reported_and_host_still_checked(tmp_path: Path, examine: Examine) -> None:
    config = tmp_path / "dsdb.conf"
    config.write_text('[http]\nbind-address = "nowhere"\n')
    found = examine(config, code=2)
    assert "nowhere" in found["configuration"]["advice"]
    assert "open files" in found


def test_doctor_prints_table_with_advice(tmp_path: Path) -> None:
    config = tmp_path / "dsdb.conf"
    config.write_text("[http\n")
    done = subprocess.run(
        [DSDBD.with_name("dsdb"), "doctor", "-config", config], capture_output=True, text=True, check=False
    )
    assert done.returncode == 2
    assert done.stdout.splitlines()[0].split() == ["STATE", "CHECK", "MEASURED", "NEEDED"]
    assert f"→ {config}:1: " in done.stdout


def test_configuration_of_manually_started_node_is_detected(cluster: Cluster, tmp_path: Path) -> None:
    node = cluster.add(installed=True, arguments=["-hostname=db2"], environ={"DSDB_DATA_QUERY_LOG_ENABLED": "false"})
    node.start()
    config = machine_config(None, Flags(), {}, root=tmp_path, port=node.http_port)
    assert (config.source, config.hostname) == (node.root / "dsdb.conf", "db2")
    assert not config.data.query_log_enabled


def test_secret_is_missing_only_if_the_node_cannot_request_it(cluster: Cluster, examine: Examine) -> None:
    node = cluster.add(settings={"": ['hostname = "127.0.0.1"']})
    node.host, join = "0.0.0.0", ("-join", f"127.0.0.1:{free_port()}")
    assert "cluster secret" not in examine(node.write_config(), *join)
    node.settings |= {"cluster": ["open-join = false"]}
    assert examine(node.write_config(), *join)["cluster secret"]["measured"] == "missing"

"""Checks for processes that occupy a node's ports."""

from __future__ import annotations

import os
import socket
from pathlib import Path

import pytest

from dsdb_tools.diagnosis.doctor.address_checks import BindAddress, bind_addresses, port_findings
from dsdb_tools.diagnosis.doctor.findings import Finding, Urgency
from dsdb_tools.diagnosis.processes import listening_sockets, node_process, visible_processes
from dsdbd.config import load_config


def found(address: str, *, is_udp: bool = False, setting: str = "[http] bind-address") -> Finding:
    wanted = [BindAddress(setting, address, is_udp)]
    (finding,) = port_findings(wanted, listening_sockets(), visible_processes(), None, answers=False)
    return finding


def test_each_address_is_listed_once(tmp_path: Path) -> None:
    path = tmp_path / "dsdb.conf"
    path.write_text('[http]\nbind-address = ":9000"\nalias-bind-address = ""\n[meta]\nbind-address = ":9000"\n')
    assert [one.address for one in bind_addresses(load_config(path, {"HOME": "/h"}))] == [
        ":9000",
        ":8091",
        ":8083",
        ":9071",
    ]


def test_optional_addresses_use_api_host() -> None:
    config = load_config(None, {"HOME": "/h", "DSDB_HTTP_BIND_ADDRESS": "127.0.0.1:8088"})
    found = {one.setting: one.address for one in bind_addresses(config)}
    assert found["[http] alias-bind-address"] == "127.0.0.1:8086"
    assert found["[admin] bind-address"] == "127.0.0.1:8083"


@pytest.mark.slow
def test_process_using_port_is_reported() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        for address in (f"127.0.0.1:{port}", f":{port}", f"localhost:{port}"):
            finding = found(address)
            assert finding.urgency is Urgency.FAIL
            assert finding.measured.endswith(f"process {os.getpid()}")
        for setting in ("[http] alias-bind-address", "[admin] bind-address"):
            assert found(f":{port}", setting=setting).urgency is Urgency.WARN
        assert found(f"127.0.0.2:{port}").measured == "free"
        assert found(f":{port}", is_udp=True).measured == "free"
    assert found(f"127.0.0.1:{port}").measured == "free"


def test_udp_and_ipv6_ports_are_detected() -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as receiver:
        receiver.bind(("127.0.0.1", 0))
        assert found(f":{receiver.getsockname()[1]}", is_udp=True).urgency is Urgency.FAIL
    with socket.create_server(("::1", 0), family=socket.AF_INET6) as server:
        port = server.getsockname()[1]
        assert found(f"[::1]:{port}").urgency is Urgency.FAIL
        assert found(f"127.0.0.1:{port}").measured == "free"


def test_unresolvable_name_is_reported() -> None:
    assert found("no.such.name.invalid:8088").measured == "the name does not resolve"


def test_non_local_address_is_reported() -> None:
    # This range is reserved for documentation, so no host has the address.
    assert found("192.0.2.1:8088").measured == "not an address of this host"


def test_current_process_is_not_mistaken_for_node(tmp_path: Path) -> None:
    with (tmp_path / "open").open("w"):
        assert node_process(visible_processes(), [tmp_path]) is None

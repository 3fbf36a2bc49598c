"""Discovery of the local node's address from the packaged configuration."""

from __future__ import annotations

import socket
from pathlib import Path
from typing import Any

import pytest

from dsdb_cli.server.endpoint import Endpoint
from dsdb_cli.server.local_node import local_endpoints
from dsdbd.system.installation.config_discovery import Service


def resolve(host: str, port: int, *, type: int, lookup: Any = socket.getaddrinfo) -> Any:  # noqa: A002
    """Resolve ``host`` like the system resolver, but without querying a name server."""
    if host.endswith(".invalid"):
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
    return lookup(host, port, type=type)


@pytest.mark.parametrize(
    ("config", "settings", "expected"),
    [
        ('[http]\nbind-address = "127.0.3.1:9088"', "", Endpoint("127.0.3.1", 9088)),
        (
            '[http]\nbind-address = "localhost:1"\nhttps-enabled = true',
            "",
            Endpoint("localhost", 1, use_ssl=True),
        ),
        ('[http]\nbind-address = ":9088"', "", Endpoint("localhost", 9088)),
        ('[http]\nbind-address = "[::]:9088"', "", Endpoint("localhost", 9088)),
        ("", "", Endpoint("localhost", 8088)),
        # Loosely typed syntax.
        ("[HTTP]\nBind-Address = 9088\nhttps-enabled = Yes", "", Endpoint("localhost", 9088, use_ssl=True)),
        ("\ufeff[http]\r\nbind-address = “*:9088”\r\n", "", Endpoint("localhost", 9088)),
        # The service's settings take precedence, and comments are ignored.
        ("", 'export DSDB_HTTP_BIND_ADDRESS="127.0.3.2:1" # here', Endpoint("127.0.3.2", 1)),
        ("", "#DSDB_HTTP_BIND_ADDRESS=127.0.3.2:1\nDSDB_HTTP_HTTPS_ENABLED=true", Endpoint("localhost", 8088, True)),
        # Configurations for other hosts, and invalid configurations.
        ('[http]\nbind-address = "192.0.2.77:8088"', "", None),
        ('[http]\nbind-address = "no-such-host.invalid:8088"', "", None),
        ('[http]\nbind-address = "127.0.3.1:port"', "", None),
        ("http = 3", "", None),
        ("[http", "", None),
    ],
)
def test_endpoint_from_configuration(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, config: str, settings: str, expected: Endpoint | None
) -> None:
    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    service = _service(tmp_path)
    service.config_file.write_text(config)
    service.settings_file.write_text(settings)
    assert list(local_endpoints({}, tmp_path)) == ([expected] if expected else [])


def _service(root: Path) -> Service:
    service = Service(root=root)
    for path in (service.config_file, service.settings_file, service.address_file):
        path.parent.mkdir(parents=True)
    return service


def test_host_without_node_has_no_endpoints(tmp_path: Path) -> None:
    assert list(local_endpoints({}, tmp_path)) == []


def test_published_address_comes_before_the_configured_one(tmp_path: Path) -> None:
    service = _service(tmp_path)
    service.config_file.write_text('[http]\nbind-address = "127.0.3.1:1"')
    service.address_file.write_text("https://:9088\n")
    assert list(local_endpoints({}, tmp_path)) == [Endpoint("localhost", 9088, True), Endpoint("127.0.3.1", 1)]


def test_config_path_variable_selects_the_node(tmp_path: Path) -> None:
    (tmp_path / "my.conf").write_text('[http]\nbind-address = "127.0.3.1:1"')
    environ = {"DSDB_CONFIG_PATH": str(tmp_path / "my.conf")}
    assert list(local_endpoints(environ, tmp_path)) == [Endpoint("127.0.3.1", 1)]

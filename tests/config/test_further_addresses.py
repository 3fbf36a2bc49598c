"""Additional addresses on which the API is served."""

from __future__ import annotations

import pytest

from dsdbd.config import load_config
from dsdbd.config.optional_listeners import extra_http_addresses, pgsql_address


@pytest.mark.parametrize(
    ("environ", "expected"),
    [
        ({}, [":8086", ":8083"]),
        ({"HTTP_BIND_ADDRESS": "[::1]:8088"}, ["[::1]:8086", "[::1]:8083"]),
        ({"HTTP_BIND_ADDRESS": "10.0.0.1:8088", "ADMIN_BIND_ADDRESS": "10.0.0.2:1"}, ["10.0.0.1:8086", "10.0.0.2:1"]),
        ({"ADMIN_PORT": "8084"}, [":8086", ":8084"]),
        ({"ADMIN_ENABLED": "false"}, [":8086"]),
        ({"HTTP_ENABLED": "false"}, []),
        ({"HTTP_HTTPS_ENABLED": "true"}, [":8086", "localhost:8083"]),
        ({"HTTP_HTTPS_ENABLED": "true", "ADMIN_BIND_ADDRESS": "0.0.0.0:8083"}, [":8086", "0.0.0.0:8083"]),
        ({"HTTP_HTTPS_ENABLED": "true", "ADMIN_HTTPS_ENABLED": "true"}, [":8086", ":8083"]),
        ({"ADMIN_HTTPS_ENABLED": "true"}, [":8086", ":8083"]),
    ],
)
def test_addresses(environ: dict[str, str], expected: list[str]) -> None:
    config = load_config(None, {"HOME": "/x"} | {f"DSDB_{name}": value for name, value in environ.items()})
    assert [one.address for one in extra_http_addresses(config)] == expected


def test_new_package_installation_listens_on_loopback_only() -> None:
    found = extra_http_addresses(load_config(None, {}, base="/x"))
    assert [one.address for one in found] == ["127.0.0.1:8086", "127.0.0.1:8083"]


@pytest.mark.parametrize(
    ("environ", "expected"),
    [
        ({}, ":9071"),
        ({"HTTP_BIND_ADDRESS": "10.0.0.1:8088"}, "10.0.0.1:9071"),
        ({"SQL_PGSQL_BIND_ADDRESS": "127.0.0.1:5432"}, "127.0.0.1:5432"),
        ({"HTTP_ENABLED": "false"}, "localhost:9071"),
        ({"HTTP_ENABLED": "false", "HTTP_BIND_ADDRESS": "10.0.0.1:8088"}, "localhost:9071"),
        ({"HTTP_ENABLED": "false", "SQL_PGSQL_BIND_ADDRESS": "0.0.0.0:9071"}, "0.0.0.0:9071"),
        ({"SQL_ENABLED": "false"}, None),
    ],
)
def test_postgresql_listener_address(environ: dict[str, str], expected: str | None) -> None:
    found = pgsql_address(
        load_config(None, {"HOME": "/x"} | {f"DSDB_{name}": value for name, value in environ.items()})
    )
    assert (found and found.address) == expected

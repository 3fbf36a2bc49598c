"""Clients that connect to the node-to-node address are given the address of the API."""

from __future__ import annotations

import pytest

from dsdbd.config import load_config
from dsdbd.http.api.wrong_address import wrong_address_message


@pytest.mark.parametrize(
    ("environ", "told"),
    [
        ({}, "; the API is at http://influx1:8088"),
        ({"DSDB_HTTP_BIND_ADDRESS": "10.0.0.1:8086"}, "; the API is at http://10.0.0.1:8086"),
        (
            {"DSDB_HTTP_BIND_ADDRESS": "[::1]:8088"},
            "; the API is at http://[::1]:8088, for clients on the same host only ([http] bind-address)",
        ),
        (
            {"DSDB_HTTP_ENABLED": "false"},
            "; the client API is disabled on this node ([http] enabled is false), so use another node",
        ),
    ],
)
def test_wrong_address_message_includes_api_address(environ: dict[str, str], told: str) -> None:
    sentence = wrong_address_message(load_config(None, {"HOME": "/x", **environ}), "influx1:8088")
    assert sentence == "this address is for traffic between cluster nodes, not for clients" + told

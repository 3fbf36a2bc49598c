"""Parsing of node addresses as users type them."""

from __future__ import annotations

import pytest
from dsdb.addresses import Address, read_address


@pytest.mark.parametrize(
    ("text", "meant"),
    [
        ("node1", Address("node1")),
        ("node1:8086", Address("node1", 8086)),
        ("::1", Address("::1")),
        ("[::1]:8086", Address("::1", 8086)),
        ("https://ann:p%40ss@node1/weather", Address("node1", 8088, True, "ann", "p@ss", "weather")),
        ("ann:secret@node1:1/weather/", Address("node1", 1, False, "ann", "secret", "weather")),
    ],
)
def test_addresses(text: str, meant: Address) -> None:
    assert read_address(text) == meant


@pytest.mark.parametrize("text", ["", "ftp://node1", "node1:port", "ann:se/cret@node1", "node one", "http://?q=1"])
def test_invalid_address_is_rejected_without_leaking_password(text: str) -> None:
    with pytest.raises(ValueError, match="invalid node address") as refused:
        read_address(text)
    assert "cret" not in str(refused.value)

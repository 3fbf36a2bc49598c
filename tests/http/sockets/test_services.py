"""Which services are reachable when their bind addresses overlap."""

from __future__ import annotations

from dsdbd.http.sockets.services import Service, listening_sockets, services_at
from dsdbd.system.network.listening import ListenAddress

NODE, META, PUBLIC = frozenset({Service.NODE}), frozenset({Service.META}), frozenset({Service.PUBLIC})


def test_loopback_service_is_not_exposed_by_wildcard_socket() -> None:
    wanted = {
        ListenAddress("0.0.0.0", 8088): NODE,
        ListenAddress("::", 8088): NODE,
        ListenAddress("127.0.0.1", 8088): PUBLIC,
    }
    assert listening_sockets(wanted) == [ListenAddress("0.0.0.0", 8088), ListenAddress("::", 8088)]
    assert services_at(ListenAddress("127.0.0.1", 8088), wanted) == NODE | PUBLIC
    assert services_at(ListenAddress("192.0.2.1", 8088), wanted) == NODE
    assert services_at(ListenAddress("::1", 8088), wanted) == NODE


def test_addresses_without_a_wildcard_have_separate_sockets() -> None:
    wanted = {
        ListenAddress("0.0.0.0", 8088): PUBLIC,
        ListenAddress("::1", 8088): NODE,
        ListenAddress("127.0.0.1", 8091): META,
    }
    assert listening_sockets(wanted) == sorted(wanted)
    assert services_at(ListenAddress("::1", 8088), wanted) == NODE
    assert services_at(ListenAddress("127.0.0.1", 8088), wanted) == PUBLIC

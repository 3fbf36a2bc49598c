"""A busy node is not mistaken for a slow link."""

import socket
import sys

import pytest

from dsdbd.cluster.rpc import tcp_info


@pytest.mark.skipif(sys.platform != "linux", reason="needs TCP_QUICKACK")
def test_kernel_stops_waiting_for_the_response():
    with socket.create_server(("127.0.0.1", 0)) as listener, socket.create_connection(listener.getsockname()):
        with listener.accept()[0] as server:
            server.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 0)
            assert not server.getsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK)
            tcp_info.acknowledge_promptly(server)
            assert server.getsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK)
        tcp_info.acknowledge_promptly(server)  # A closed connection is not an error.

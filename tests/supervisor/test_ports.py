"""The supervisor's ports, with real sockets in place of the processes."""

from __future__ import annotations

import asyncio
import contextlib
import select
import socket
from typing import TYPE_CHECKING

import pytest

from dsdbd.supervisor.first_bytes import Traffic, classify
from dsdbd.supervisor.ports import Ports
from dsdbd.system.network.listening import ListenAddress
from dsdbd.system.network.shared_ports import SharedPort
from dsdbd.system.process.supervision import HTTP, Listen, Stage, socket_pair
from tests.live.daemons import free_port, wait_until

if TYPE_CHECKING:
    from collections.abc import Iterator

QUERY, WRITE = b"GET /query?q=x HTTP/1.1\r\n\r\n", b"POST /write?db=d HTTP/1.1\r\n\r\n"
SIGNED = b"GET /?index=1 HTTP/1.1\r\nHost: a\r\nX-DSDB-Signature: \r\n\r\n"


class Service:
    def __init__(self, stack: contextlib.ExitStack) -> None:
        self.stack = stack
        self.loop = stack.enter_context(contextlib.closing(asyncio.SelectorEventLoop()))
        self.stages = {1: Stage.WRITES, 2: Stage.WRITES}
        self.address = ListenAddress("127.0.0.1", free_port())
        self.ends: dict[SharedPort, int] = {}
        self.served: list[socket.socket] = []
        ports = stack.enter_context(contextlib.closing(Ports(self.loop, self.stages.__getitem__)))
        for number in self.stages:
            ours, theirs = socket_pair()
            ports.attach(number, Listen(self.address, socket.SOCK_STREAM, HTTP, has_peers=True), theirs)
            assert ours.recv(16) == b"0"
            self.ends[stack.enter_context(SharedPort(ours.detach()))] = number

    def step(self) -> list[SharedPort]:
        self.loop.run_until_complete(asyncio.sleep(0))
        return select.select(list(self.ends), [], [], 0)[0]

    def connect(self, *pieces: bytes) -> int:
        """Open a connection, and return the process that receives it."""
        client = self.stack.enter_context(socket.create_connection(self.address))
        for piece in pieces:
            self.step()
            client.sendall(piece)
        (end,) = wait_until(self.step, "the connection is passed on")
        self.served.append(self.stack.enter_context(end.accept()[0]))
        assert self.served[-1].recv(1) == pieces[0][:1]
        return self.ends[end]


@pytest.fixture
def service() -> Iterator[Service]:
    with contextlib.ExitStack() as stack:
        yield Service(stack)


def test_each_kind_of_connection_is_spread_evenly(service: Service) -> None:
    chosen = [service.connect(request) for request in (QUERY, WRITE) * 8]
    assert sorted(chosen[::2]) == sorted(chosen[1::2]) == [1] * 4 + [2] * 4


def test_short_connections_do_not_skew_lasting_ones(service: Service) -> None:
    lasting = []
    for _ in range(8):
        lasting.append(service.connect(QUERY))
        service.connect(QUERY)
        service.served[-1].close()
    assert sorted(lasting) == [1] * 4 + [2] * 4


def test_clients_avoid_a_starting_process_but_nodes_reach_it(service: Service) -> None:
    service.stages[1] = Stage.STARTING
    assert {service.connect(head) for head in (QUERY, QUERY, b"\x16\x03", b"GET / HTTP/1.0\n\n")} == {2}
    for head in (SIGNED, b"DSDB-RAFT/1\r\n", b"DSDB-NODE/2\r\n\x16"):
        assert service.connect(head[:3], head[3:]) == 1


def test_no_part_of_a_nodes_request_looks_like_a_client() -> None:
    assert {classify(SIGNED[:size]) for size in range(1, len(SIGNED) + 1)} == {None, Traffic.PEER}

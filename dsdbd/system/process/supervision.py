"""The messages between the supervisor and its processes, and a process's end of their link."""

from __future__ import annotations

import contextlib
import enum
import os
import socket
from collections.abc import Iterator

import msgspec

from dsdbd.decoding import msgpack_decoder
from dsdbd.system.network.listening import ListenAddress
from dsdbd.system.network.shared_ports import SharedPort

MAX_MESSAGE_BYTES = 1 << 17
HTTP = "http"


class Stage(enum.IntEnum):
    """What a process can do for clients. New connections go to the processes in the highest stage."""

    DOWN = 0
    STARTING = 1
    QUERIES = 2
    WRITES = 3


class Listen(msgspec.Struct, frozen=True, tag=True):
    """A request for a client port. It carries a socket, which receives an error number and then the connections."""

    address: ListenAddress
    kind: socket.SocketKind
    protocol: str
    has_peers: bool
    """Whether other nodes also connect to this port, and expect to reach the first process."""


class Report(msgspec.Struct, frozen=True, tag=True):
    """The state of a process, which it sends at least once a second."""

    stage: Stage = Stage.DOWN
    tcp_address: str = ""
    http_address: str = ""
    status: str = ""
    admits_processes: bool = False
    """Whether the process is a member of a cluster that further processes can join."""
    has_secret: bool = False


class Failure(msgspec.Struct, frozen=True, tag=True):
    """The error with which a process is about to exit."""

    message: str


class Roster(msgspec.Struct, frozen=True, tag=True):
    """The state of the service, which the supervisor sends to every process when it changes."""

    addresses: dict[int, str] = {}
    """The node-to-node address of each process by number, or "" while the process is not serving."""
    starting: tuple[int, ...] = ()
    """The processes for which the service still waits after its start."""


class Sibling(msgspec.Struct, frozen=True, tag=True):
    """Introduces another process. It carries a socket for queries to that process, and one for queries from it."""

    tcp_address: str


_FROM_SUPERVISOR = msgpack_decoder(Roster | Sibling)


def socket_pair() -> tuple[socket.socket, socket.socket]:
    """Return two connected sockets that preserve message boundaries and can carry descriptors."""
    return socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)


class SupervisorLink:
    """The connection of a supervised process to its supervisor."""

    def __init__(self, sock: socket.socket) -> None:
        self.sock = sock

    def send(self, message: Report | Failure) -> None:
        """Send a message, unless the supervisor has stopped reading."""
        with contextlib.suppress(OSError):
            self.sock.send(msgspec.msgpack.encode(message), socket.MSG_DONTWAIT)

    def receive(self) -> Iterator[tuple[Roster | Sibling, list[socket.socket]]]:
        """Yield the messages that have arrived since the last call, each with its sockets."""
        with contextlib.suppress(OSError):
            while self.sock.recv(1, socket.MSG_DONTWAIT | socket.MSG_PEEK):  # ``recv_fds`` ignores its flags.
                data, descriptors, _, _ = socket.recv_fds(self.sock, MAX_MESSAGE_BYTES, 2)
                for descriptor in descriptors:
                    os.set_inheritable(descriptor, False)
                yield _FROM_SUPERVISOR.decode(data), [socket.socket(fileno=one) for one in descriptors]

    def listen(
        self,
        address: ListenAddress,
        kind: socket.SocketKind = socket.SOCK_STREAM,
        *,
        protocol: str,
        has_peers: bool = False,
    ) -> socket.socket:
        """Return a socket for a client port that stays open while this process restarts. Raises OSError."""
        ours, theirs = socket_pair()
        with ours:
            with theirs:
                request = msgspec.msgpack.encode(Listen(address, kind, protocol, has_peers))
                socket.send_fds(self.sock, [request], [theirs.fileno()])
            answer, descriptors, _, _ = socket.recv_fds(ours, 16, 1)
            if number := int(answer):
                raise OSError(number, os.strerror(number))
            if kind == socket.SOCK_STREAM:
                return SharedPort(ours.detach())
        sock = socket.socket(fileno=descriptors[0])
        sock.set_inheritable(False)
        sock.setblocking(False)
        return sock

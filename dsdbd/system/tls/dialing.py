"""Opens connections to other nodes, with encryption if ``LinkSecurity`` requires it.

A connection starts with a preamble that identifies its purpose. Without it, a listener could not tell whether a TLS
handshake comes from a node or a client, which need different certificates. A node of version 0.1.0 closes the
connection on the TLS preamble, and is then redialed without encryption unless all nodes are known to support it.
"""

from __future__ import annotations

import asyncio
import contextlib
import enum
import socket
import ssl
from typing import TYPE_CHECKING, Any, TypeVar, cast

import uvloop

from dsdbd.errors import INVITATION_ADVICE, SecretRejected
from dsdbd.system.tls.node_certificates import digest_of

if TYPE_CHECKING:
    from collections.abc import Callable

    from dsdbd.system.tls.link_security import LinkSecurity
    from dsdbd.system.tls.node_certificates import NodeContexts

P = TypeVar("P", bound=asyncio.BaseProtocol)
PREAMBLE_BYTES = 13
"""The length in bytes of the preamble that starts a connection between nodes and identifies its protocol."""
HANDSHAKE_TIMEOUT_S = 10.0


class Purpose(enum.Enum):
    """The protocol of a connection between nodes, and the preambles (first bytes) that announce it.

    There is one preamble for plaintext and one for TLS. Plain HTTP has no preamble.
    """

    HTTP = (b"", b"DSDB-NODE/2\r\n")
    RAFT = (b"DSDB-RAFT/1\r\n", b"DSDB-RAFT/2\r\n")


async def dial(
    host: str,
    port: int,
    make_protocol: Callable[[socket.socket], P],
    purpose: Purpose,
    security: LinkSecurity,
    timeout_s: float,
) -> P:
    """Connect to a node, trying each of its resolved addresses in turn within an overall ``timeout_s``.

    Raises OSError, or SecretRejected if the peer's certificate does not belong to a cluster member.
    """
    found = _numeric(host, port)
    if not found:
        async with asyncio.timeout(timeout_s):
            found = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)
    failure = OSError("the name does not resolve to any address")
    for family, kind, protocol, _, target in found:
        sock = socket.socket(family, kind, protocol)
        try:
            sock.setblocking(False)
            # Split the timeout, so that an unreachable address leaves time for the remaining addresses.
            await _connect_socket(sock, target, timeout_s / len(found))
            return await _start_connection(sock, host, port, make_protocol, purpose, security)
        except OSError as error:
            sock.close()
            failure = error
            if isinstance(error, NotEncrypted) and security.may_repeat_plain(f"{host}:{port}"):
                return await dial(host, port, make_protocol, purpose, security, timeout_s)
        except BaseException:
            sock.close()
            raise
    raise failure


class NotEncrypted(ConnectionError):
    """A peer aborted the TLS handshake, because it runs version 0.1.0 or is shutting down."""


async def _start_connection(
    sock: socket.socket,
    host: str,
    port: int,
    make_protocol: Callable[[socket.socket], P],
    purpose: Purpose,
    security: LinkSecurity,
) -> P:
    """Announce the connection's protocol to the peer, start TLS if required, and attach the asyncio protocol."""
    loop = asyncio.get_running_loop()
    plain, encrypted = purpose.value
    contexts = await security.contexts() if security.encrypts(f"{host}:{port}") else None
    if contexts is None:
        if plain:
            await loop.sock_sendall(sock, plain)
        return (await _hand_over(sock, make_protocol))[1]
    with contextlib.suppress(OSError):
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    try:
        await loop.sock_sendall(sock, encrypted)
        made = await _hand_over(
            sock,
            make_protocol,
            ssl=contexts.client,
            server_hostname=host if contexts.checks_names else "",
            ssl_handshake_timeout=HANDSHAKE_TIMEOUT_S,
        )
    except ssl.SSLCertVerificationError as error:
        raise SecretRejected(_untrusted_message(f"{host}:{port}", error, contexts)) from error
    except (ssl.SSLError, ConnectionError) as error:
        raise NotEncrypted(
            "the node aborted the TLS handshake: it is shutting down or does not support encryption; in the "
            "latter case, install the same version as on the other members"
        ) from error
    transport, protocol = made
    if contexts.wanted_digest:
        certificate = transport.get_extra_info("ssl_object").getpeercert(binary_form=True)
        if digest_of(certificate or b"") != contexts.wanted_digest:
            transport.abort()
            raise SecretRejected(
                f"{host}:{port} is not the node that issued the invitation, or it has restarted "
                "or renewed its certificate since"
            )
    return protocol


class _Arrival(asyncio.Protocol):
    """Passes a new transport to its protocol, and keeps it in case ``create_connection`` does not return it."""

    def __init__(self, protocol: asyncio.BaseProtocol) -> None:
        self._protocol = protocol
        self.transport: asyncio.Transport | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)
        transport.set_protocol(self._protocol)
        self._protocol.connection_made(transport)


async def _hand_over(
    sock: socket.socket, make_protocol: Callable[[socket.socket], P], **options: Any
) -> tuple[asyncio.Transport, P]:
    """Create a transport for a connected socket.

    If the peer disconnects immediately, uvloop closes the descriptor without updating the socket object. The object is
    then detached, because closing it could close another file that has reused the descriptor.

    If the call is cancelled, uvloop may close the TCP transport without telling the TLS layer, which would then log
    "Fatal error on SSL protocol" when it sends the end of its handshake. Aborting the TLS transport prevents this.
    """
    loop = asyncio.get_running_loop()
    arrival = _Arrival(protocol := make_protocol(sock))
    transport: asyncio.Transport | None = None
    try:
        transport, _ = await loop.create_connection(lambda: arrival, sock=sock, **options)
        return transport, protocol
    finally:
        if isinstance(loop, uvloop.Loop) and (transport is None or transport.is_closing()):
            sock.detach()
            if transport is None and arrival.transport is not None:
                arrival.transport.abort()


def _untrusted_message(address: str, error: ssl.SSLCertVerificationError, contexts: NodeContexts) -> str:
    found = f"{address} presented an untrusted certificate ({error.verify_message})"
    if contexts.checks_names:
        return (
            f"{found}: its [cluster] encryption-certificate must be issued for the host "
            f"{address.rpartition(':')[0]} and be signed by the authority in this node's encryption-authority"
        )
    return f"{found}: it has a different cluster secret from this node, or is not a DSDB node. {INVITATION_ADVICE}"


def _numeric(host: str, port: int) -> list[Any]:
    """Resolve a numeric address without using the resolver thread; return an empty list for a host name."""
    try:
        return socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST)
    except socket.gaierror:
        return []


async def _connect_socket(sock: socket.socket, target: Any, timeout_s: float) -> None:
    """Connect a socket. Raises OSError, which includes TimeoutError."""
    try:
        async with asyncio.timeout(timeout_s):
            await asyncio.get_running_loop().sock_connect(sock, target)
    except TimeoutError:
        # On a busy host, the connection may have succeeded while this process was not scheduled.
        with contextlib.suppress(OSError):
            sock.getpeername()
            return
        raise

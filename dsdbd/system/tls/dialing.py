"""Opens connections to other nodes, encrypted where ``LinkSecurity`` says so.

A connection says by its first bytes what follows: without them a listener could not tell whether a node or a client
begins a TLS handshake, and the two need different certificates. A node of the first release does not know them and
closes the connection. It is called again without encryption, unless every node of the cluster knows it.
"""

from __future__ import annotations

import asyncio
import contextlib
import enum
import socket
import ssl
from typing import TYPE_CHECKING, Any, TypeVar

import uvloop

from dsdbd.errors import INVITATION_ADVICE, SecretRefused
from dsdbd.system.tls.node_certificates import digest_of

if TYPE_CHECKING:
    from collections.abc import Callable

    from dsdbd.system.tls.link_security import LinkSecurity
    from dsdbd.system.tls.node_certificates import NodeContexts

P = TypeVar("P", bound=asyncio.BaseProtocol)
PREAMBLE_BYTES = 13
"""Length of every preamble."""
HANDSHAKE_TIMEOUT_S = 10.0


class Purpose(enum.Enum):
    """What a connection carries, with the preambles without and with encryption; plain HTTP has none."""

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
    """Connect to a node; the addresses of its name are tried in turn, and together have ``timeout_s``.

    Raises OSError, and SecretRefused where another certificate than that of a member answers.
    """
    found = _numeric(host, port)
    if not found:
        async with asyncio.timeout(timeout_s):
            found = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)
    failure = OSError("the name has no address")
    for family, kind, protocol, _, target in found:
        sock = socket.socket(family, kind, protocol)
        try:
            sock.setblocking(False)
            # An address that does not answer must leave time for the others.
            await _connect_socket(sock, target, timeout_s / len(found))
            return await _begin(sock, host, port, make_protocol, purpose, security)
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
    """A node broke off the handshake: the first release does so, and one that stops."""


async def _begin(
    sock: socket.socket,
    host: str,
    port: int,
    make_protocol: Callable[[socket.socket], P],
    purpose: Purpose,
    security: LinkSecurity,
) -> P:
    """Say what the connection carries, and hand it to its protocol."""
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
        raise SecretRefused(_foreign(f"{host}:{port}", error, contexts)) from error
    except (ssl.SSLError, ConnectionError) as error:
        raise NotEncrypted(
            "it broke off the TLS handshake: it stops, or cannot encrypt: install the version of the members on it"
        ) from error
    transport, protocol = made
    if contexts.wanted_digest:
        certificate = transport.get_extra_info("ssl_object").getpeercert(binary_form=True)
        if digest_of(certificate or b"") != contexts.wanted_digest:
            transport.abort()
            raise SecretRefused(
                f"{host}:{port} is not the node that has made the invitation, or it has restarted since"
            )
    return protocol


async def _hand_over(
    sock: socket.socket, make_protocol: Callable[[socket.socket], P], **options: Any
) -> tuple[asyncio.Transport, P]:
    """Make a transport for a connected socket.

    uvloop closes the socket by its number, and does not tell the object where the peer breaks off at once: closing that
    would close whatever file has got the number since.
    """
    loop = asyncio.get_running_loop()
    transport: asyncio.Transport | None = None
    try:
        transport, protocol = await loop.create_connection(lambda: make_protocol(sock), sock=sock, **options)
        return transport, protocol
    finally:
        if isinstance(loop, uvloop.Loop) and (transport is None or transport.is_closing()):
            sock.detach()


def _foreign(address: str, error: ssl.SSLCertVerificationError, contexts: NodeContexts) -> str:
    found = f"{address} proves itself with a foreign certificate ({error.verify_message})"
    if contexts.checks_names:
        return (
            f"{found}: its [cluster] encryption-certificate must name the host {address.rpartition(':')[0]} and be "
            "signed by the authority that this node's encryption-authority has"
        )
    return f"{found}: it has another cluster secret than this node, or is not a DSDB node. {INVITATION_ADVICE}"


def _numeric(host: str, port: int) -> list[Any]:
    """What ``getaddrinfo`` finds for an address in numbers, without its thread; empty for a name."""
    try:
        return socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST)
    except socket.gaierror:
        return []


async def _connect_socket(sock: socket.socket, target: Any, timeout_s: float) -> None:
    """Connect a socket. Raises OSError, also after the time-out."""
    try:
        async with asyncio.timeout(timeout_s):
            await asyncio.get_running_loop().sock_connect(sock, target)
    except TimeoutError:
        # On a busy machine this process may be the one that is late.
        with contextlib.suppress(OSError):
            sock.getpeername()
            return
        raise

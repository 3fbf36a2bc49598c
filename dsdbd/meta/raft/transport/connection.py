"""TCP connections between Raft peers, which perform a handshake and then carry authenticated messages."""

from __future__ import annotations

import asyncio
import logging
import os
import socket
from collections.abc import Callable
from typing import Final, cast

import structlog

from dsdbd import limits
from dsdbd.meta.raft import codec
from dsdbd.meta.raft.library import monotonic_s
from dsdbd.meta.raft.transport.frames import FrameAuthenticator, FrameReader, frame
from dsdbd.meta.raft.transport.handshake import (
    MAX_HANDSHAKE_FRAME_BYTES,
    NONCE_BYTES,
    Acceptor,
    Credentials,
    Dialer,
    HandshakeRefused,
    PeerRole,
    Session,
)
from dsdbd.meta.raft.transport.messages import Message
from dsdbd.meta.raft.transport.peers import PeerTransport

log = structlog.get_logger("raft")

HANDSHAKE_TIMEOUT_S: Final = 10.0
_KEEP_ALIVE: Final = codec.encode(None)

Refused = Callable[[str, str], None]


class Connections:
    """Tracks a node's Raft connections, limits concurrent handshakes, and reports rejected peers."""

    def __init__(self, identity: Callable[[], Credentials], transport: PeerTransport, on_refused: Refused) -> None:
        self.identity = identity
        self.transport = transport
        self.on_refused = on_refused
        self.on_opened: Callable[[], None] = lambda: None
        self.in_handshake: set[Connection] = set()
        self.open: set[Connection] = set()

    def accept(self) -> asyncio.Protocol:
        """Return the protocol for an accepted connection whose preamble has been read."""
        return Connection(self, None)

    def dial(self, target: str) -> Connection:
        """Return the protocol for an outgoing connection to ``target``."""
        return Connection(self, target)

    def keep_alive(self, now_s: float, idle_s: float, dead_after_s: float) -> None:
        """Close connections from which nothing was received for too long, and send a keep-alive on idle ones."""
        for connection in list(self.open):
            if now_s - connection.last_received_s > dead_after_s:
                connection.close()
            elif now_s - connection.last_sent_s > idle_s:
                connection.send_message(None)

    def close_all(self) -> None:
        """Abort every connection."""
        for connection in [*self.in_handshake, *self.open]:
            connection.close()


class Connection(asyncio.Protocol):
    """A Raft connection, which performs the handshake and then acts as a ``peers.Link``."""

    def __init__(self, owner: Connections, target: str | None) -> None:
        nonce = os.urandom(NONCE_BYTES)
        identity = owner.identity()
        self._owner = owner
        self.dialed = target is not None
        self._dialer = Dialer(identity, target, owner.transport.role(), nonce) if target is not None else None
        self._acceptor = Acceptor(identity, nonce)
        self._reader = FrameReader(MAX_HANDSHAKE_FRAME_BYTES)
        self._stream: asyncio.Transport | None = None
        self._deadline: asyncio.TimerHandle | None = None
        self._seal_out: FrameAuthenticator | None = None
        self._seal_in: FrameAuthenticator | None = None
        self.peer = target or ""
        self.peer_role: PeerRole = "voter"
        self.last_received_s = self.last_sent_s = monotonic_s()

    # --- asyncio

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Start the handshake, or close the connection if too many handshakes are in progress."""
        self._stream = cast("asyncio.Transport", transport)
        if len(self._owner.in_handshake) >= limits.MAX_RAFT_HANDSHAKES:
            self._stream.abort()
            return
        self._owner.in_handshake.add(self)
        peer_socket = transport.get_extra_info("socket")
        if peer_socket is not None and peer_socket.family in (socket.AF_INET, socket.AF_INET6):
            peer_socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._deadline = asyncio.get_running_loop().call_later(HANDSHAKE_TIMEOUT_S, self.close)
        if self._dialer is not None:
            self._stream.write(frame(self._dialer.hello))
            self._dialer.stretch_secret()

    def data_received(self, data: bytes) -> None:
        """Pass frames to the handshake or the transport; a malformed frame closes the connection."""
        self.last_received_s = monotonic_s()
        try:
            for body in self._reader.feed(data):
                if self._seal_in is None:
                    self._continue_handshake(body)
                else:
                    value = codec.decode(self._seal_in.unwrap(body))
                    if value is not None:
                        self._owner.transport.received(self, value)
                if self._stream is None or self._stream.is_closing():
                    return
        except HandshakeRefused as refusal:
            self._reject(refusal)
        except Exception as error:
            level = logging.DEBUG if self._seal_in is None else logging.WARNING
            log.log(level, "malformed data, closing the Raft connection", peer=self.peer, reason=str(error))
            self.close()

    def connection_lost(self, exc: Exception | None) -> None:
        """Report the lost link to the transport."""
        del exc
        self._stream = None
        if self._deadline is not None:
            self._deadline.cancel()
        self._owner.in_handshake.discard(self)
        if self in self._owner.open:
            self._owner.open.discard(self)
            self._owner.transport.lost(self)

    # --- handshake

    def _continue_handshake(self, body: bytes) -> None:
        if self._dialer is not None:
            reply, session = self._dialer.receive(body)
            self._write(frame(reply))
            self._open(session)
            return
        answer, accepted = self._acceptor.receive(body)
        if answer is not None:
            self._write(frame(answer))
        if accepted is not None:
            self._open(accepted)

    def _open(self, session: Session) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
        self._owner.in_handshake.discard(self)
        self._owner.open.add(self)
        self._reader.limit_bytes = limits.MAX_RAFT_FRAME_BYTES
        self._seal_out, self._seal_in = FrameAuthenticator(session.send_key), FrameAuthenticator(session.receive_key)
        self.peer, self.peer_role = session.peer, session.peer_role
        self._owner.transport.opened(self)
        self._owner.on_opened()

    def _reject(self, refusal: HandshakeRefused) -> None:
        # A node that replays the log dials former voters, whose addresses may now belong to other nodes.
        if not self.dialed or self.peer in self._owner.transport.wanted():
            self._owner.on_refused(refusal.peer, refusal.sentence)
        if self._stream is not None and refusal.reply is not None:
            self._write(frame(refusal.reply))
            # Close gracefully instead of aborting, so that the other node receives the reason and can report it.
            self._stream.close()
        else:
            self.close()

    # --- the link

    def _write(self, data: bytes) -> None:
        if self._stream is not None:
            self._stream.write(data)
            self.last_sent_s = monotonic_s()

    def send_message(self, message: Message | None) -> bool:
        """Send an authenticated message; close the connection if the peer is not reading and the buffer is full."""
        if self._stream is None or self._stream.is_closing() or self._seal_out is None:
            return False
        if self._stream.get_write_buffer_size() > limits.MAX_RAFT_BUFFER_BYTES:
            self.close()
            return False
        payload = _KEEP_ALIVE if message is None else codec.encode(message)
        self._write(frame(self._seal_out.wrap(payload)))
        return True

    def close(self) -> None:
        """Close the connection, discarding any data that the kernel has not accepted yet."""
        if self._stream is None:
            return
        # Abort if the stream is already closing, because a graceful TLS close waits for a peer that may be gone.
        if not self._stream.is_closing() and self._stream.get_write_buffer_size() == 0:
            self._stream.close()
        else:
            self._stream.abort()

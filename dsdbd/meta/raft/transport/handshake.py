"""The handshake of a Raft connection: both sides prove that they have the cluster secret.

::

    dialer   → Hello(version, cluster, sender, target, role, nonce)
    acceptor → Challenge(nonce, HMAC(key, "acceptor", transcript))          or Refusal
    dialer   → Proof(HMAC(key, "dialer", transcript))                       or Refusal

The transcript is the whole Hello, with cluster id and both addresses, and the acceptor's nonce. ``key`` is
scrypt(secret, cluster id), which makes it expensive to guess a weak secret from a recorded handshake. Session keys, one
per direction, are derived from the same transcript. A recorded session cannot be replayed, because the acceptor's nonce
is new.
"""

from __future__ import annotations

import functools
import hashlib
import hmac
from dataclasses import dataclass, field
from typing import Annotated, Final, Literal

import msgspec

from dsdbd.decoding import msgpack_decoder
from dsdbd.meta.raft.log.membership import MAX_ADDRESS_BYTES, check_address

VERSION: Final = 1
NONCE_BYTES: Final = 32
MAX_HANDSHAKE_FRAME_BYTES: Final = 4096

PeerRole = Literal["voter", "joining"]
RefusalKind = Literal["version", "cluster", "address", "identity", "secret"]
_Text = Annotated[str, msgspec.Meta(max_length=MAX_ADDRESS_BYTES)]
_Nonce = Annotated[bytes, msgspec.Meta(min_length=NONCE_BYTES, max_length=NONCE_BYTES)]


class Hello(msgspec.Struct, tag="hello", frozen=True):
    """The first handshake frame, sent by the dialer."""

    version: int
    cluster: _Text
    sender: _Text
    target: _Text
    role: PeerRole
    nonce: _Nonce


class Challenge(msgspec.Struct, tag="challenge", frozen=True):
    """The acceptor's nonce and its proof that it has the cluster secret."""

    nonce: _Nonce
    proof: _Nonce


class Proof(msgspec.Struct, tag="proof", frozen=True):
    """The final handshake frame, in which the dialer proves that it has the cluster secret."""

    proof: _Nonce


class Refusal(msgspec.Struct, tag="refusal", frozen=True):
    """The reason why one side aborts the handshake. It is unauthenticated, so it is used only for diagnostics."""

    kind: RefusalKind
    cluster: _Text
    sender: _Text


_decoder: Final[msgspec.msgpack.Decoder[Hello | Challenge | Proof | Refusal]] = msgpack_decoder(
    Hello | Challenge | Proof | Refusal
)
_encode: Final = msgspec.msgpack.Encoder().encode


@dataclass(frozen=True)
class Credentials:
    """The address, cluster ID and secret with which this node authenticates, plus other accepted secrets."""

    address: str
    cluster_id: str
    secret: bytes = field(repr=False)
    others: tuple[bytes, ...] = field(default=(), repr=False)

    @property
    def key(self) -> bytes:
        """The key derived from the secret. It is computed on first use, so a node without peers never derives it."""
        return derive_key(self.secret, self.cluster_id)

    def proved_key(self, label: bytes, transcript: bytes, proof: bytes) -> bytes | None:
        """Return the key with which a peer computed its handshake proof, or None if no accepted secret matches."""
        for secret in (self.secret, *self.others):
            key = derive_key(secret, self.cluster_id)
            if hmac.compare_digest(proof, _mac(key, label, transcript)):
                return key
        return None


class Session(msgspec.Struct, frozen=True):
    """An authenticated peer and the session keys for both directions."""

    peer: str
    peer_role: PeerRole
    send_key: bytes
    receive_key: bytes


class HandshakeRefused(Exception):
    """The handshake failed; ``peer`` is the address that the other side claims.

    ``sentence`` is the message for the operator. ``reply``, if set, is sent to the peer before the connection is
    closed.
    """

    def __init__(self, peer: str, sentence: str, reply: bytes | None = None) -> None:
        super().__init__(sentence)
        self.peer = peer
        self.sentence = sentence
        self.reply = reply


@functools.cache
def derive_key(secret: bytes, cluster_id: str) -> bytes:
    """Derive a key from the cluster secret with scrypt. This takes tens of milliseconds, so it is cached."""
    return hashlib.scrypt(secret, salt=b"dsdb-raft-1/" + cluster_id.encode(), n=1 << 13, r=8, p=1, dklen=32)


def _mac(key: bytes, label: bytes, transcript: bytes) -> bytes:
    return hmac.digest(key, label + b"\0" + transcript, "sha256")


def _decode(body: bytes) -> Hello | Challenge | Proof | Refusal:
    try:
        return _decoder.decode(body)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise ValueError(f"cannot decode the Raft handshake: {error}") from None


def _explain(kind: RefusalKind, ours: Credentials, peer: str, their_cluster: str, stands_at: str | None = None) -> str:
    """Return the error message for a rejected handshake. It names both nodes but never includes the secret."""
    match kind:
        case "cluster" if their_cluster.split(",")[0] == ours.cluster_id.split(",")[0]:
            return (
                f"{peer} belongs to the Raft group {their_cluster!r}, but this node ({ours.address}) belongs to "
                f"{ours.cluster_id!r}: the cluster was recovered from a lost quorum with dsdbd recover. The node "
                "that missed the recovery rejoins automatically; if it runs an older version, it rejoins after "
                "it is upgraded"
            )
        case "cluster":
            return (
                f"{peer} belongs to cluster {their_cluster!r} and this node ({ours.address}) to cluster "
                f"{ours.cluster_id!r}; point both at the same cluster, or give each its own directories and addresses"
            )
        case "secret":
            return (
                f"{peer} and this node ({ours.address}) of cluster {ours.cluster_id!r} have different cluster "
                "secrets; configure the same secret on both"
            )
        case "address":
            where = (
                f"the node at that address identifies itself as {stands_at}"
                if stands_at
                else "that node has a different advertised address"
            )
            return (
                f"{ours.address} connected to {peer}, but {where} (clusters {their_cluster!r} and "
                f"{ours.cluster_id!r}); correct the advertised address or the name resolution"
            )
        case "identity":
            return (
                f"{peer} claims the address of this node ({ours.address}, cluster {ours.cluster_id!r}); two nodes "
                "have the same identity, so stop the duplicate"
            )
        case "version":
            return f"{peer} and this node ({ours.address}) use different Raft protocol versions; upgrade the older node"


class Dialer:
    """The handshake state of the side that opened the connection."""

    def __init__(self, ours: Credentials, target: str, role: PeerRole, nonce: bytes) -> None:
        self._ours, self._target = ours, target
        self.hello = _encode(Hello(VERSION, ours.cluster_id, ours.address, target, role, nonce))

    def stretch_secret(self) -> None:
        """Derive the key from the cluster secret now, while the accepting node is doing the same."""
        derive_key(self._ours.secret, self._ours.cluster_id)

    def receive(self, body: bytes) -> tuple[bytes, Session]:
        """Process the accepting node's handshake frame, and return the reply and the authenticated session.

        Raises HandshakeRefused, or ValueError for a frame that is not part of a handshake.
        """
        answer = _decode(body)
        ours, target = self._ours, self._target
        if isinstance(answer, Refusal):
            raise HandshakeRefused(target, _explain(answer.kind, ours, target, answer.cluster, answer.sender))
        if not isinstance(answer, Challenge):
            raise ValueError("unexpected handshake frame from the acceptor")  # noqa: TRY004  a peer's fault, not a caller's
        transcript = self.hello + answer.nonce
        key = ours.proved_key(b"acceptor", transcript, answer.proof)
        if key is None:
            reply = _encode(Refusal("secret", ours.cluster_id, ours.address))
            raise HandshakeRefused(target, _explain("secret", ours, target, ours.cluster_id), reply)
        keys = _mac(key, b"to acceptor", transcript), _mac(key, b"to dialer", transcript)
        return _encode(Proof(_mac(key, b"dialer", transcript))), Session(target, "voter", *keys)


class Acceptor:
    """The handshake state of the side that accepted the connection."""

    def __init__(self, ours: Credentials, nonce: bytes) -> None:
        self._ours, self._nonce = ours, nonce
        self._hello: Hello | None = None
        self._transcript = b""

    def receive(self, body: bytes) -> tuple[bytes | None, Session | None]:
        """Process the dialer's next frame; return the reply, if any, and the session once it is established.

        Raises HandshakeRefused, or ValueError for a frame that is not part of a handshake.
        """
        message = _decode(body)
        if self._hello is None and isinstance(message, Hello):
            return self._challenge(message, body), None
        if self._hello is not None and isinstance(message, Proof):
            return None, self._finish(self._hello, message)
        if self._hello is not None and isinstance(message, Refusal) and message.kind == "secret":
            raise self._refusal("secret", self._hello, with_reply=False)
        raise ValueError("unexpected handshake frame from the dialer")

    def _refusal(self, kind: RefusalKind, hello: Hello, *, with_reply: bool = True) -> HandshakeRefused:
        ours = self._ours
        if kind == "address":
            sentence = (
                f"{hello.sender} dialed {hello.target}, but reached this node, which is {ours.address} (clusters "
                f"{hello.cluster!r} and {ours.cluster_id!r}); correct the advertised address or the name resolution"
            )
        else:
            sentence = _explain(kind, ours, hello.sender, hello.cluster)
        reply = _encode(Refusal(kind, ours.cluster_id, ours.address)) if with_reply else None
        return HandshakeRefused(hello.sender, sentence, reply)

    def _challenge(self, hello: Hello, body: bytes) -> bytes:
        check_address(hello.sender)
        if not (hello.cluster.isprintable() and hello.target.isprintable()):
            raise ValueError("the handshake contains unprintable names")
        if hello.version != VERSION:
            raise self._refusal("version", hello)
        if hello.cluster != self._ours.cluster_id:
            raise self._refusal("cluster", hello)
        if hello.target != self._ours.address:
            raise self._refusal("address", hello)
        if hello.sender == self._ours.address:
            raise self._refusal("identity", hello)
        self._hello, self._transcript = hello, body + self._nonce
        return _encode(Challenge(self._nonce, _mac(self._ours.key, b"acceptor", self._transcript)))

    def _finish(self, hello: Hello, proof: Proof) -> Session:
        key, transcript = self._ours.key, self._transcript
        if not hmac.compare_digest(proof.proof, _mac(key, b"dialer", transcript)):
            raise self._refusal("secret", hello)
        keys = _mac(key, b"to dialer", transcript), _mac(key, b"to acceptor", transcript)
        return Session(hello.sender, hello.role, *keys)

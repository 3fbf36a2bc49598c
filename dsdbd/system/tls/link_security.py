"""The secrets and certificates that authenticate a node, and the rules for encrypting its connections."""

from __future__ import annotations

import asyncio
import enum
import threading
import time
from typing import TYPE_CHECKING

from dsdbd.system.tls import node_certificates

if TYPE_CHECKING:
    from dsdbd.system.tls.node_certificates import CertificateFiles, NodeContexts

_PLAIN_FOR_S = 30.0
"""How long to use plaintext connections to a node that lacks encryption support before trying TLS again."""


class Mode(enum.StrEnum):
    """A node's encryption mode for outgoing connections. Incoming connections may be plaintext or encrypted."""

    AUTO = "auto"
    """Encrypt unless the node is on loopback or the peer does not support encryption."""
    ALWAYS = "always"
    NEVER = "never"


class LinkSecurity:
    """The cluster secrets and encryption settings of one node, shared between threads.

    The node authenticates with the first entry in ``secrets`` and accepts any of them from peers. There is more than
    one secret only during secret rotation.
    """

    def __init__(
        self,
        *secrets: bytes,
        mode: Mode = Mode.AUTO,
        on_loopback: bool = True,
        files: CertificateFiles | None = None,
        only_digest: str = "",
    ) -> None:
        """Configure link security.

        ``on_loopback`` means that the node is reachable only from this host. ``files`` are the administrator's
        certificates. ``only_digest`` pins the certificate of the only peer to trust, for a node that has no secret yet.
        """
        self._only_digest = only_digest
        self.files = files
        self.secrets = tuple(filter(None, secrets))
        self._wanted = mode is Mode.ALWAYS or (mode is Mode.AUTO and not on_loopback)
        self._never_plain = mode is Mode.ALWAYS
        self._plain_until_s: dict[str, float] = {}
        self._contexts: NodeContexts | None = None
        self._loading = threading.Lock()

    @property
    def secret(self) -> bytes:
        """The cluster secret with which this node authenticates, or empty if it has none."""
        return self.secrets[0] if self.secrets else b""

    @property
    def is_wanted(self) -> bool:
        """Whether this node encrypts outgoing connections to peers that support encryption."""
        return self._wanted and bool(self.secrets or self.files or self._only_digest)

    @property
    def has_certificate_files(self) -> bool:
        """Whether the administrator supplied the certificates, in which case TLS errors are unrelated to the secret."""
        return self.files is not None

    def follow(self, feature_level: int) -> None:
        """Disable the fallback to plaintext connections once every node of the cluster supports TLS.

        ``feature_level`` identifies the features that all nodes support.
        """
        if feature_level >= 2:
            self._never_plain = True

    def use(self, *secrets: bytes) -> None:
        """Authenticate with the first of the given cluster secrets from now on, and accept any of them from peers."""
        self.secrets = secrets
        self.renew()

    def renew(self) -> None:
        """Reload the certificates for new connections. On ConfigError, the old certificates remain in use."""
        with self._loading:
            if self._contexts is not None:
                self._contexts = self._load()

    def _load(self) -> NodeContexts | None:
        if self._only_digest:
            return node_certificates.from_digest(self._only_digest)
        if self.files is not None:
            return node_certificates.from_files(self.files)
        return node_certificates.from_secrets(self.secrets) if self.secrets else None

    async def contexts(self) -> NodeContexts | None:
        """Return the TLS contexts, or None if this node has no secret or certificates. Raises ConfigError."""
        return self._contexts or await asyncio.to_thread(self._loaded)

    def _loaded(self) -> NodeContexts | None:
        with self._loading:
            self._contexts = self._contexts or self._load()
            return self._contexts

    def encrypts(self, address: str) -> bool:
        """Return True if the next connection to ``address`` should be encrypted."""
        return self.is_wanted and (self._never_plain or self._plain_until_s.get(address, 0.0) <= time.monotonic())

    def may_repeat_plain(self, address: str) -> bool:
        """Record that a peer appears not to support encryption. Return True if a plaintext retry is allowed."""
        if self._never_plain:
            return False
        self._plain_until_s[address] = time.monotonic() + _PLAIN_FOR_S
        return True

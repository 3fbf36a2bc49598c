"""What proves a node to others: the cluster's secrets and certificates; and which connections are encrypted."""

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
"""How long a node that does not know encryption is called without it, before it is tried again."""


class Mode(enum.StrEnum):
    """Setting of a node, for the connections that it opens. It accepts both kinds."""

    AUTO = "auto"
    """Encrypted beyond loopback, but to nodes that do not know it."""
    ALWAYS = "always"
    NEVER = "never"


class LinkSecurity:
    """The secrets and the encryption of one node; several threads use it.

    ``secrets``: the first one proves this node, each is accepted. There are several only while the secret is changed.
    """

    def __init__(
        self,
        *secrets: bytes,
        mode: Mode = Mode.AUTO,
        on_loopback: bool = True,
        files: CertificateFiles | None = None,
        only_digest: str = "",
    ) -> None:
        """``on_loopback``: only programs of this machine reach this node. ``files``: certificates to use.

        ``only_digest``: of the certificate of the only node to talk to, for a node that has no secret yet.
        """
        self._only_digest = only_digest
        self._files = files
        self.secrets = tuple(filter(None, secrets))
        self._wanted = mode is Mode.ALWAYS or (mode is Mode.AUTO and not on_loopback)
        self._never_plain = mode is Mode.ALWAYS
        self._plain_until_s: dict[str, float] = {}
        self._contexts: NodeContexts | None = None
        self._loading = threading.Lock()

    @property
    def secret(self) -> bytes:
        """The secret that proves this node; empty where it has none."""
        return self.secrets[0] if self.secrets else b""

    @property
    def is_wanted(self) -> bool:
        """Whether this node encrypts the connections that it opens to nodes that know encryption."""
        return self._wanted and bool(self.secrets or self._files or self._only_digest)

    @property
    def has_certificate_files(self) -> bool:
        """Whether the certificates are the administrator's, so that a TLS failure is unrelated to the secret."""
        return self._files is not None

    def follow(self, feature_level: int) -> None:
        """Take the feature level of the metadata: where every node knows encryption, none is called without it."""
        if feature_level >= 2:
            self._never_plain = True

    def use(self, *secrets: bytes) -> None:
        """Prove the first of these secrets from now on, and accept a proof of any."""
        self.secrets = secrets
        self.renew()

    def renew(self) -> None:
        """Read certificates again for new connections. Raises ConfigError; the old ones stay in use then."""
        with self._loading:
            if self._contexts is not None:
                self._contexts = self._load()

    def _load(self) -> NodeContexts | None:
        if self._only_digest:
            return node_certificates.from_digest(self._only_digest)
        if self._files is not None:
            return node_certificates.from_files(self._files)
        return node_certificates.from_secrets(self.secrets) if self.secrets else None

    async def contexts(self) -> NodeContexts | None:
        """The TLS contexts; None where this node has neither secret nor certificates. Raises ConfigError."""
        return self._contexts or await asyncio.to_thread(self._loaded)

    def _loaded(self) -> NodeContexts | None:
        with self._loading:
            self._contexts = self._contexts or self._load()
            return self._contexts

    def encrypts(self, address: str) -> bool:
        """Whether the next connection to a node is to be encrypted."""
        return self.is_wanted and (self._never_plain or self._plain_until_s.get(address, 0.0) <= time.monotonic())

    def may_repeat_plain(self, address: str) -> bool:
        """Note that a node seems not to know encryption; whether it may be called without."""
        if self._never_plain:
            return False
        self._plain_until_s[address] = time.monotonic() + _PLAIN_FOR_S
        return True

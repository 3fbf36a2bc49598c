"""TLS contexts for node-to-node connections, from the cluster secret or the administrator's certificates.

Every node derives the same certificate authority from the secret, so there is nothing to distribute or renew. Each node
signs a certificate for its own key, which exists only in process memory. These certificates never expire, because a
host with a wrong clock must still reach its cluster; changing the secret invalidates them all.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import ssl
import tempfile
from datetime import UTC, datetime
from functools import lru_cache
from typing import TYPE_CHECKING, NamedTuple

from dsdbd.errors import ConfigError

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from pathlib import Path

    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
    from cryptography.x509 import Certificate

ANY_DIGEST = "*"
"""In place of a digest, accepts any certificate: the connection is encrypted, but the peer is not authenticated."""
_NOT_VALID_BEFORE = datetime(1970, 1, 1, tzinfo=UTC)
_NEVER = datetime(9999, 12, 31, 23, 59, 59, tzinfo=UTC)
"""The expiry date that marks a certificate as never expiring (RFC 5280, section 4.1.2.5)."""


class CertificateFiles(NamedTuple):
    """The paths of the certificates that the administrator has supplied.

    ``key`` is None if ``certificate`` also contains the key. ``authority`` is None to use the system's trust store.
    """

    certificate: Path
    key: Path | None
    authority: Path | None


class NodeContexts(NamedTuple):
    """The server and client TLS contexts for node-to-node connections.

    ``digest`` is the digest of the certificate that ``server`` presents. ``checks_names`` is True if a certificate must
    match the dialed host name. ``wanted_digest`` pins the peer's certificate, and the caller must verify it.
    """

    server: ssl.SSLContext
    client: ssl.SSLContext
    digest: str = ""
    checks_names: bool = False
    wanted_digest: str = ""


def from_secrets(secrets: Sequence[bytes]) -> NodeContexts:
    """Return TLS contexts that authenticate with the first of the cluster ``secrets`` and accept any of them."""
    server, client = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    client.check_hostname = False  # any holder of the secret is trusted under any host name
    for context in (server, client):
        context.minimum_version = ssl.TLSVersion.TLSv1_3
    authorities = [_authority(secret) for secret in secrets]
    for _, certificate in authorities:
        client.load_verify_locations(cadata=_der(certificate))
    pem, digest = _node_certificate(authorities[0][0])
    with _as_file(pem) as path:
        server.load_cert_chain(path)
    return NodeContexts(server, client, digest)


def from_files(files: CertificateFiles) -> NodeContexts:
    """Return TLS contexts that use the administrator's certificates. Raises ConfigError."""
    server, client = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    try:
        server.load_cert_chain(files.certificate, files.key)
        if files.authority is None:
            client.load_default_certs()
        else:
            client.load_verify_locations(files.authority)
        digest = _first_digest(files.certificate)
    except (ssl.SSLError, ValueError) as error:
        named = ", ".join(str(path) for path in files if path is not None)
        raise ConfigError(
            f"cannot use the certificates for connections between nodes: {named} must contain the node's "
            "certificate chain, its private key and the CA certificate in PEM format; OpenSSL reports "
            f"{getattr(error, 'reason', None) or error}"
        ) from error
    except OSError as error:
        named = ", ".join(str(path) for path in files if path is not None and not os.access(path, os.R_OK))
        raise ConfigError(f"cannot read {named or 'the certificates between nodes'}: {error.strerror}") from error
    return NodeContexts(server, client, digest, checks_names=True)


def from_digest(digest: str) -> NodeContexts:
    """Return TLS contexts for connecting to a node whose certificate is known only by its digest."""
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    client.check_hostname, client.verify_mode = False, ssl.CERT_NONE
    client.minimum_version = ssl.TLSVersion.TLSv1_3
    return NodeContexts(
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), client, wanted_digest="" if digest == ANY_DIGEST else digest
    )


def digest_of(certificate: bytes) -> str:
    """Return the hexadecimal SHA-256 digest of a DER certificate."""
    return hashlib.sha256(certificate).hexdigest()


@lru_cache(maxsize=16)
def _authority_key(secret: bytes) -> Ed25519PrivateKey:
    """Derive the certificate authority's key. It is cached, because secret rotation rebuilds contexts repeatedly."""
    # Imported lazily, because a node that listens only on loopback needs no certificate.
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

    # Any client can see the public key and use it to test guesses of the secret, so key derivation must be expensive.
    seed = hashlib.scrypt(secret, salt=b"dsdb-authority-1", n=1 << 13, r=8, p=1, dklen=32)
    return Ed25519PrivateKey.from_private_bytes(seed)


def _authority(secret: bytes) -> tuple[Ed25519PrivateKey, Certificate]:
    """Return the authority's key and certificate, which are identical on every node (Ed25519 is deterministic)."""
    key = _authority_key(secret)
    return key, _sign(key, key, serial=1, is_authority=True)


def _authority_name(key: Ed25519PrivateKey) -> str:
    """Return a name that is unique to the authority, because OpenSSL looks up a certificate's issuer by name."""
    return f"DSDB cluster {_public_key(key)[:16]}"


def _public_key(key: Ed25519PrivateKey) -> str:
    from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

    return key.public_key().public_bytes(Encoding.Raw, PublicFormat.Raw).hex()


def _first_digest(pem: Path) -> str:
    text = pem.read_text(encoding="ascii", errors="ignore")
    begin, end = text.index(ssl.PEM_HEADER), text.index(ssl.PEM_FOOTER) + len(ssl.PEM_FOOTER)
    return digest_of(ssl.PEM_cert_to_DER_cert(text[begin:end]))


def _node_certificate(authority_key: Ed25519PrivateKey) -> tuple[bytes, str]:
    """Generate a private key and certificate; return both as PEM, and the certificate's digest."""
    from cryptography import x509
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

    key = Ed25519PrivateKey.generate()
    certificate = _sign(key, authority_key, serial=x509.random_serial_number(), is_authority=False)
    private = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    return private + certificate.public_bytes(Encoding.PEM), digest_of(certificate.public_bytes(Encoding.DER))


def _sign(key: Ed25519PrivateKey, by: Ed25519PrivateKey, *, serial: int, is_authority: bool) -> Certificate:
    from cryptography import x509
    from cryptography.x509.oid import NameOID

    def name(text: str) -> x509.Name:
        return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])

    return (
        x509.CertificateBuilder()
        .subject_name(name(_authority_name(by) if is_authority else "DSDB node"))
        .issuer_name(name(_authority_name(by)))
        .public_key(key.public_key())
        .serial_number(serial)
        .not_valid_before(_NOT_VALID_BEFORE)
        .not_valid_after(_NEVER)
        .add_extension(x509.BasicConstraints(ca=is_authority, path_length=None), critical=True)
        .sign(by, None)
    )


def _der(certificate: Certificate) -> bytes:
    from cryptography.hazmat.primitives.serialization import Encoding

    return certificate.public_bytes(Encoding.DER)


@contextlib.contextmanager
def _as_file(content: bytes) -> Iterator[str]:
    """Yield the path of a temporary file containing ``content``; OpenSSL loads private keys only from files."""
    if hasattr(os, "memfd_create"):
        descriptor = os.memfd_create("certificate")
        try:
            os.write(descriptor, content)
            yield f"/proc/self/fd/{descriptor}"
        finally:
            os.close(descriptor)
        return
    with tempfile.NamedTemporaryFile() as file:
        file.write(content)
        file.flush()
        yield file.name

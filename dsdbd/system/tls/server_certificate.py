"""Loads a listener's TLS certificate and reads its expiry time."""

from __future__ import annotations

import ssl
from typing import TYPE_CHECKING

from dsdbd.errors import ConfigError

if TYPE_CHECKING:
    from pathlib import Path


def server_tls(certificate: Path, key: Path | None) -> ssl.SSLContext:
    """Return a server TLS context for a certificate chain and its private key. Raises ConfigError.

    If ``key`` is None, the key is read from the certificate file.
    """
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    try:
        context.load_cert_chain(certificate, key)
    except ssl.SSLError as error:
        files = f"{certificate} and {key}" if key else f"{certificate}"
        raise ConfigError(
            f"cannot use the certificate: {files} must contain the certificate chain and its private key in PEM "
            f"format; OpenSSL reports {error.reason or error}"
        ) from error
    except OSError as error:
        raise ConfigError(f"cannot read the certificate {certificate} or its key: {error.strerror}") from error
    return context


def valid_until_s(pem: Path) -> int:
    """Return the expiry of the first certificate in a PEM file, in Unix seconds. Raises OSError, ValueError."""
    # Imported lazily, because most nodes have no certificate.
    from cryptography import x509

    return int(x509.load_pem_x509_certificate(pem.read_bytes()).not_valid_after_utc.timestamp())

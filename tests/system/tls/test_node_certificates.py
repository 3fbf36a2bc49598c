"""Tests of certificate authentication between nodes, using in-memory handshakes."""

from __future__ import annotations

import ssl
from typing import TYPE_CHECKING

import pytest

from dsdbd.errors import ConfigError
from dsdbd.system.tls.node_certificates import (
    CertificateFiles,
    NodeContexts,
    digest_of,
    from_files,
    from_secrets,
)
from tests.helpers.certificates import make_certificate

if TYPE_CHECKING:
    from pathlib import Path

OLD, NEW = b"the secret that the cluster had", b"the secret that it gets"


def shake_hands(server: NodeContexts, client: NodeContexts, name: str = "") -> bytes:
    """Perform a handshake and return the certificate that the client accepted. Raises ssl.SSLError."""
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = (
        client.client.wrap_bio(to_client, to_server, server_hostname=name or None),
        server.server.wrap_bio(to_server, to_client, server_side=True),
    )
    waiting = {*ends}
    while waiting:
        for end in ends:
            try:
                end.do_handshake()
                waiting.discard(end)
            except ssl.SSLWantReadError:
                pass
    certificate = ends[0].getpeercert(binary_form=True)
    assert certificate is not None
    return certificate


@pytest.mark.slow
def test_nodes_with_same_secret_authenticate_each_other() -> None:
    server = from_secrets([OLD])
    certificate = shake_hands(server, from_secrets([OLD]))
    assert digest_of(certificate) == server.digest != from_secrets([OLD]).digest
    with pytest.raises(ssl.SSLCertVerificationError):
        shake_hands(from_secrets([OLD]), from_secrets([NEW]))


def test_node_accepts_several_secrets_and_presents_first() -> None:
    both = from_secrets([NEW, OLD])
    shake_hands(from_secrets([OLD]), both)
    shake_hands(both, from_secrets([NEW]))
    with pytest.raises(ssl.SSLCertVerificationError):
        shake_hands(both, from_secrets([OLD]))


def test_configured_certificate_must_match_host_and_authority(tmp_path: Path) -> None:
    pem, other = tmp_path / "node.pem", tmp_path / "other.pem"
    make_certificate(pem)
    make_certificate(other)
    contexts = from_files(CertificateFiles(pem, None, pem))
    assert digest_of(shake_hands(contexts, contexts, "127.0.0.1")) == contexts.digest
    with pytest.raises(ssl.SSLCertVerificationError, match="Hostname mismatch"):
        shake_hands(contexts, contexts, "influx2")
    with pytest.raises(ssl.SSLCertVerificationError):
        shake_hands(contexts, from_files(CertificateFiles(other, None, other)), "127.0.0.1")


def test_unusable_certificate_files_are_reported(tmp_path: Path) -> None:
    missing, empty = tmp_path / "missing.pem", tmp_path / "empty.pem"
    empty.touch()
    with pytest.raises(ConfigError, match=r"cannot read .*missing\.pem: No such file"):
        from_files(CertificateFiles(missing, None, empty))
    with pytest.raises(ConfigError, match=r"empty\.pem must contain"):
        from_files(CertificateFiles(empty, None, None))

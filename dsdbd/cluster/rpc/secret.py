"""Locates the cluster secret, and decides when a node may run without one.

Nodes on different hosts all need the same secret. A cluster on loopback needs none if authentication is disabled. The
bootstrapping node generates a secret, which the other nodes request from a member or receive from the operator. On
loopback, where a proxy can make remote clients look local, they copy the file automatically.
"""

from __future__ import annotations

import hashlib
import ipaddress
import os
import re
import secrets
import socket
from typing import TYPE_CHECKING

from dsdbd.config import is_container_secret, restrict_access_command, split_address
from dsdbd.config.schema.sections import SECRET_VARIABLE
from dsdbd.errors import SecretError
from dsdbd.system.disk.durable_files import write_atomic
from dsdbd.system.disk.file_system import MODES, lacking
from dsdbd.system.tls.link_security import LinkSecurity, Mode
from dsdbd.system.tls.node_certificates import CertificateFiles
from dsdbd.text.typed_text import first_invisible, to_utf8

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from pathlib import Path

    from dsdbd.config import Config

FILE_NAME = "cluster.secret"
_ACCEPTED_NAME = "cluster.secret.accepted"
"""The file with the additional secrets that are accepted during a secret rotation."""
_GENERATED_NAME = "cluster.secret.generated"
"""The file with the hashes of the secrets for which ``is_generated`` is true."""
_HEX_SECRET = re.compile(rb"hex:((?:[0-9a-f]{2})+)")
_MIN_BYTES = 16


def is_loopback(host: str) -> bool:
    """Return True if a bind host is reachable only from this host; False for an empty host or a wildcard."""
    if host in ("", "0.0.0.0", "::"):  # noqa: S104 - compared, not bound
        return False
    try:
        found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except OSError:
        return False
    return all(ipaddress.ip_address(str(entry[4][0]).split("%")[0]).is_loopback for entry in found)


def is_on_loopback(config: Config) -> bool:
    """Return True if all node-to-node listeners are bound to loopback, and none is advertised to other hosts."""
    bound = [split_address(one)[0] for one in (config.bind_address, config.meta.http_bind_address)]
    advertised = [
        split_address(one)[0] for one in (config.advertise_address, config.meta.http_advertise_address) if one
    ]
    return all(map(is_loopback, (*bound, *filter(None, advertised))))


def link_security(config: Config, secret: bytes) -> LinkSecurity:
    """Return the secrets and TLS settings with which this node authenticates and connects to peers."""
    cluster, files = config.cluster, None
    if cluster.encryption_certificate is not None:
        files = CertificateFiles(
            cluster.encryption_certificate, cluster.encryption_private_key, cluster.encryption_authority
        )
    accepted = [one for one in _accepted_secrets(config) if one != secret]
    return LinkSecurity(
        secret, *accepted, mode=Mode(cluster.encryption), on_loopback=is_on_loopback(config), files=files
    )


def own_secret_file(config: Config) -> str:
    """Return the path of the cluster secret file that other nodes on this host may copy.

    Returns "" if the operator supplies the secret.
    """
    mine = not config.secret_source and is_on_loopback(config)
    return str(config.meta.dir / FILE_NAME) if mine else ""


def read_secret(path: Path, *, is_own: bool = False) -> bytes:
    """Read a secret and strip whitespace. Raises SecretError if it is missing, short or world-readable.

    The node's own file may be world-readable on a file system without modes, about which the node warns at startup.
    """
    try:
        secret = path.read_bytes().strip()
        mode = path.stat().st_mode
    except OSError as error:
        raise SecretError(
            f"cannot read the cluster secret {path}: {error.strerror}. Mount it, or copy it from a member."
        ) from error
    check_secret(secret, path, 0 if is_own and mode & 0o007 and lacking(path.parent, [MODES]) else mode)
    return secret


def is_torn(path: Path) -> bool:
    """Return True if a secret file is empty or zeroed, or is a generated secret that was cut off. Raises OSError."""
    data = path.read_bytes()
    was_generated = path.with_name(_GENERATED_NAME).exists() and not is_generated(path.parent, data.strip())
    return not data.strip(b"\0") or (was_generated and re.fullmatch(rb"[0-9a-f]{1,63}\0*", data) is not None)


def check_secret(secret: bytes, path: Path, mode: int) -> None:
    """Raise SecretError if the secret is too short, or if ``mode`` lets every user read its file."""
    if mode & 0o007 and not is_container_secret(path):
        remedy = f"run: {restrict_access_command(path)}"
        if lacking(path.parent, [MODES]):
            remedy = "its file system has no modes, so move the file, or mount it with file_mode=0600 or umask=077"
        raise SecretError(f"the cluster secret {path} is readable by every user on this host; {remedy}")
    _check_length(secret, str(path))


def _check_length(secret: bytes, source: str) -> None:
    if len(secret) < _MIN_BYTES:
        raise SecretError(f"the cluster secret {source} is {len(secret)} bytes; it must be at least {_MIN_BYTES}")


def secret_encoding_warning(configured: Path | None, meta_dir: Path) -> str:
    """Return a warning if the secret file has an unusual encoding or invisible characters, otherwise "".

    The secret is still used unchanged, so nodes with identical files accept each other.
    """
    path = configured or meta_dir / FILE_NAME
    if not path.is_file():
        return ""
    secret = path.read_bytes().strip()
    try:
        text = to_utf8(secret)
        hidden = first_invisible(secret.decode() if text == secret else "")
    except ValueError:
        return ""  # random bytes
    if text == secret and not hidden:
        return ""
    oddity = f"contains an invisible character, {hidden}," if hidden else "has a byte-order mark or is UTF-16"
    return (
        f"the cluster secret {path} {oddity} and may therefore not match the secret of the other nodes: save it "
        "as plain text (ASCII), or copy the file itself from a member"
    )


def resolve_secret(config: Config, founds: Callable[[], bool], *, applies: bool = False, refusal: str = "") -> bytes:
    """Return the cluster secret, generating one in the metadata directory if this node bootstraps the cluster.

    A node on loopback without a secret file gets an empty secret, unless it bootstraps a cluster (``founds``) with
    authentication enabled. On other addresses, a node that bootstraps or is the only member generates
    a secret. A node that ``applies`` to a member for the secret gets a provisional one, which is not stored. Any other
    node must be given one, and ``refusal`` is the reason why it does not apply. Raises SecretError.
    """
    if config.cluster_secret:
        secret = os.fsencode(config.cluster_secret).strip()
        _check_length(secret, f"in {SECRET_VARIABLE}")
        return secret
    if config.meta.cluster_secret_file is not None:
        return read_secret(config.meta.cluster_secret_file)
    meta_dir, on_loopback = config.meta.dir, is_on_loopback(config)
    own = meta_dir / FILE_NAME
    if own.exists():
        return read_secret(own, is_own=True)
    if on_loopback and not (config.http.enabled and config.http.auth_enabled and founds()):
        return b""
    if applies:
        return secrets.token_hex(32).encode()
    if not on_loopback and not founds():
        raise missing_secret(config, refusal and f"it does not request one, because {refusal}")
    secret = secrets.token_hex(32).encode()
    store_generated(meta_dir, secret)
    return secret


def missing_secret(config: Config, reason: str) -> SecretError:
    """Return the error for a node that cannot obtain the cluster secret, with the ways to provide it."""
    cluster_file = None if config.cluster_file is None else config.cluster_file.path
    line = '"secret": "…"' if cluster_file and cluster_file.suffix == ".json" else 'secret = "…"'
    member = f"a member, such as {split_address(config.join[0])[0]}" if config.join else "a member"
    first = (
        f"Add {line} to {cluster_file}, with the same value on every host, or copy"
        if cluster_file
        else f'Run "dsdb node invite" on {member}, and start this node with the flags that the command prints. '
        "Alternatively, copy"
    )
    return SecretError(
        f"this node communicates with other nodes but has no cluster secret{reason and ', and '}{reason}. {first} "
        f"{FILE_NAME} from the metadata directory of a member to {config.meta.dir / FILE_NAME} (mode 0600), or set its "
        f"path in [meta] cluster-secret-file. In a container, set {SECRET_VARIABLE} or {SECRET_VARIABLE}_FILE on every "
        "node."
    )


def store_generated(meta_dir: Path, secret: bytes) -> None:
    """Store a secret that this node has generated. After a crash in between, the node generates another one."""
    mark_generated(meta_dir, [secret])
    store_secret(meta_dir, secret)


def mark_generated(meta_dir: Path, secrets: Sequence[bytes]) -> None:
    """Record that this node's cluster has generated exactly these secrets."""
    write_atomic(meta_dir / _GENERATED_NAME, b"".join(map(_fingerprint, secrets)), mode=0o600)


def is_generated(meta_dir: Path, secret: bytes) -> bool:
    """Return True if this node has generated the secret, or one that was renewed to it.

    Any other secret was supplied by the operator or by another node, and may also protect another cluster.
    """
    try:
        return _fingerprint(secret) in (meta_dir / _GENERATED_NAME).read_bytes()
    except OSError:
        return False


def _fingerprint(secret: bytes) -> bytes:
    return hashlib.sha256(secret).hexdigest().encode() + b"\n"


def store_secret(meta_dir: Path, secret: bytes) -> None:
    """Store this node's secret in a file that only its owner can read."""
    write_atomic(meta_dir / FILE_NAME, secret + b"\n", mode=0o600)


def store_secrets(meta_dir: Path, secrets: Sequence[bytes]) -> None:
    """Store the first of ``secrets`` as this node's cluster secret, and accept any of them from peers.

    After a crash partway through, the node accepts all of the secrets.
    """
    accepted = meta_dir / _ACCEPTED_NAME
    write_atomic(accepted, b"".join(_accepted_line(secret) for secret in secrets), mode=0o600)
    store_secret(meta_dir, secrets[0])
    if len(secrets) == 1:
        accepted.unlink()


def _accepted_line(secret: bytes) -> bytes:
    """Format a secret for the file of accepted secrets, hex-encoding it if it has whitespace or looks hex-encoded."""
    is_plain = len(secret.split()) == 1 and not _HEX_SECRET.fullmatch(secret)
    return (secret if is_plain else b"hex:" + secret.hex().encode()) + b"\n"


def _accepted_secrets(config: Config) -> list[bytes]:
    try:
        words = (config.meta.dir / _ACCEPTED_NAME).read_bytes().split()
    except FileNotFoundError:
        return []
    found = [bytes.fromhex(match[1].decode()) if (match := _HEX_SECRET.fullmatch(word)) else word for word in words]
    # Version 0.2.0 did not encode whitespace, and the single words of a passphrase must not be accepted.
    return [secret for secret in found if len(secret) >= _MIN_BYTES]


def copy_secret(source: Path, meta_dir: Path) -> bytes:
    """Copy the secret of a member on the same host into ``meta_dir``. Raises SecretError on failure."""
    secret = read_secret(source)
    try:
        store_secret(meta_dir, secret)
    except OSError as error:
        raise SecretError(f"cannot write {meta_dir / FILE_NAME}: {error.strerror}") from error
    return secret

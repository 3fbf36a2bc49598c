"""Finds the cluster secret, and decides when a node may run without one.

Between machines every node needs the same secret; a cluster on loopback may do without where clients need no user. The
founder of a cluster creates one, so that the operator only has to copy a file. On loopback, where a proxy may make
strangers look like local programs, other nodes copy it themselves.
"""

from __future__ import annotations

import ipaddress
import re
import secrets
import socket
from typing import TYPE_CHECKING

from dsdbd.config import hiding_command, split_address
from dsdbd.errors import SecretError
from dsdbd.system.durable_files import write_atomic
from dsdbd.system.tls.link_security import LinkSecurity, Mode
from dsdbd.system.tls.node_certificates import CertificateFiles
from dsdbd.text.typed_text import first_invisible, to_utf8

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from pathlib import Path

    from dsdbd.config import Config

FILE_NAME = "cluster.secret"
_ACCEPTED_NAME = "cluster.secret.accepted"
"""Further secrets, while the cluster changes its secret."""
_HEX_SECRET = re.compile(rb"hex:((?:[0-9a-f]{2})+)")
_MIN_BYTES = 16


def is_loopback(host: str) -> bool:
    """Whether an address to bind reaches this machine only; an empty host and a wildcard do not."""
    if host in ("", "0.0.0.0", "::"):  # noqa: S104 - compared, not bound
        return False
    try:
        found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except OSError:
        return False
    return all(ipaddress.ip_address(str(entry[4][0]).split("%")[0]).is_loopback for entry in found)


def is_on_loopback(config: Config) -> bool:
    """Whether only programs of this machine reach the addresses for nodes."""
    return all(is_loopback(split_address(one)[0]) for one in (config.bind_address, config.meta.http_bind_address))


def link_security(config: Config, secret: bytes) -> LinkSecurity:
    """What proves this node to others, and how it connects to them."""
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
    """The secret that other nodes on loopback may copy; empty where it is the operator's to give."""
    mine = config.meta.cluster_secret_file is None and is_on_loopback(config)
    return str(config.meta.dir / FILE_NAME) if mine else ""


def read_secret(path: Path) -> bytes:
    """The secret in a file, without surrounding blanks; raises SecretError when it is missing, short or open to all."""
    try:
        secret = path.read_bytes().strip()
        mode = path.stat().st_mode
    except OSError as error:
        raise SecretError(f"cannot read the cluster secret {path}: {error.strerror}. Copy it from a member.") from error
    check_secret(secret, path, mode)
    return secret


def check_secret(secret: bytes, path: Path, mode: int) -> None:
    """Raise SecretError if the secret is too short, or if ``mode`` lets every user read its file."""
    if mode & 0o007:
        raise SecretError(
            f"the cluster secret {path} can be read by every user of this machine; run: {hiding_command(path)}"
        )
    if len(secret) < _MIN_BYTES:
        raise SecretError(f"the cluster secret {path} has {len(secret)} bytes; it needs at least {_MIN_BYTES}")


def odd_secret(configured: Path | None, meta_dir: Path) -> str:
    """A sentence about a secret that an editor has saved in another way than it was; empty for one in plain text.

    It is used as it is: nodes that all have the very same file agree.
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
    oddity = f"has a character that nobody sees, {hidden}," if hidden else "has a byte-order mark or is UTF-16"
    return (
        f"the cluster secret {path} {oddity} and differs from the same letters in plain text: save it as plain text "
        "(ASCII), or copy the file itself from a member"
    )


def resolve_secret(
    *,
    configured: Path | None,
    meta_dir: Path,
    on_loopback: bool,
    founds: Callable[[], bool],
    asks_users: bool,
    cluster_file: Path | None = None,
) -> bytes:
    """The secret to use; empty where all addresses are loopback, unless this node ``asks_users`` and founds a cluster.

    A node that ``founds`` a cluster on other addresses, or is its whole cluster until now, gets a new one in
    ``meta_dir``: nobody else has one that it could copy. Any other must be given it. Raises SecretError.
    """
    if configured is not None:
        return read_secret(configured)
    own = meta_dir / FILE_NAME
    if own.exists():
        return read_secret(own)
    if on_loopback and not (asks_users and founds()):
        return b""
    if not on_loopback and not founds():
        line = '"secret": "…"' if cluster_file and cluster_file.suffix == ".json" else 'secret = "…"'
        first = f"Write {line} into {cluster_file}, the same on every machine, or copy" if cluster_file else "Copy"
        raise SecretError(
            f"this node talks to others over the network but has no cluster secret. {first} {FILE_NAME} from the "
            f"metadata directory of a member to {own} (mode 0600), or name it in [meta] cluster-secret-file."
        )
    secret = secrets.token_hex(32).encode()
    store_secret(meta_dir, secret)
    return secret


def store_secret(meta_dir: Path, secret: bytes) -> None:
    """Store the secret of this node, readable by its user only."""
    write_atomic(meta_dir / FILE_NAME, secret + b"\n", mode=0o600)


def store_secrets(meta_dir: Path, secrets: Sequence[bytes]) -> None:
    """Store the secret of this node, the first one, and those that it accepts from others.

    A crash in the middle leaves a node that accepts all of them.
    """
    accepted = meta_dir / _ACCEPTED_NAME
    write_atomic(accepted, b"".join(_accepted_line(secret) for secret in secrets), mode=0o600)
    store_secret(meta_dir, secrets[0])
    if len(secrets) == 1:
        accepted.unlink()


def _accepted_line(secret: bytes) -> bytes:
    """Return a secret as one token. It is hex-encoded if it contains whitespace or looks hex-encoded."""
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
    """Take the secret of a member of this machine into ``meta_dir``. Raises SecretError where this user may not."""
    secret = read_secret(source)
    try:
        store_secret(meta_dir, secret)
    except OSError as error:
        raise SecretError(f"cannot write {meta_dir / FILE_NAME}: {error.strerror}") from error
    return secret

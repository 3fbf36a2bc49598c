"""Verifies signed collectd packets and decrypts encrypted ones, using the senders' passwords."""

from __future__ import annotations

import hashlib
import hmac
from enum import IntEnum
from typing import TYPE_CHECKING

import structlog

from dsdbd.errors import ConfigError
from dsdbd.inputs.collectd.packet import ENCRYPTED, HEAD, SIGNATURE, BadPacket, part_end

if TYPE_CHECKING:
    from collections.abc import Mapping
    from pathlib import Path

log = structlog.get_logger("input")
_HMAC_BYTES = 32
_VECTOR_BYTES = 16
_SUM_BYTES = 20


class SecurityLevel(IntEnum):
    """The minimum protection that a packet must have, as configured by ``security-level``."""

    NONE = 0
    SIGN = 1
    ENCRYPT = 2


class AuthFile:
    """collectd's password file, which has one ``user: password`` line per sender and is reloaded when it changes."""

    def __init__(self, path: Path | None, min_level: SecurityLevel) -> None:
        """Load the file. Raises ConfigError if the security level requires passwords and none can be read."""
        self._path = path
        self._changed_ns = 0
        self._passwords: dict[bytes, bytes] = {}
        if not self.passwords() and min_level is not SecurityLevel.NONE:
            raise ConfigError(
                f"[[collectd]] has security-level {min_level.name.lower()}, but no password can be read from its "
                f'auth-file {path or ""}: add a "user: password" line for each sender, and make the file '
                "readable by dsdbd"
            )

    def passwords(self) -> Mapping[bytes, bytes]:
        """Return the password of each user. If the file cannot be read, return the passwords loaded previously."""
        if self._path is not None:
            try:
                changed_ns = self._path.stat().st_mtime_ns
                if changed_ns != self._changed_ns:
                    self._passwords = parse_passwords(self._path.read_bytes())
                    self._changed_ns = changed_ns
            except OSError as error:
                log.debug("auth-file of collectd cannot be read", file=str(self._path), error=error.strerror)
        return self._passwords


def parse_passwords(table: bytes) -> dict[bytes, bytes]:
    """Parse an auth file into passwords by user, ignoring lines that start with ``#`` or have no colon."""
    pairs = (line.partition(b":") for line in table.splitlines() if b":" in line and not line.lstrip().startswith(b"#"))
    return {user.strip(): password.strip() for user, _, password in pairs}


def open_packet(packet: bytes, auth: AuthFile, min_level: SecurityLevel) -> bytes:
    """Verify or decrypt a collectd packet, and return its payload.

    Raises BadPacket if the packet is invalid or its security level is below ``min_level``.
    """
    kind, end = part_end(packet, 0)
    if kind == ENCRYPTED:
        if end != len(packet):
            raise BadPacket("the packet has trailing data after its encrypted part")
        return _decrypted(packet, auth.passwords())
    if min_level is SecurityLevel.ENCRYPT:
        raise BadPacket("the packet is not encrypted, but security-level is encrypt")
    if kind == SIGNATURE:
        passwords = auth.passwords()
        # Like collectd, accept a signed packet without verifying it if no passwords are configured.
        if passwords or min_level is SecurityLevel.SIGN:
            _check_signature(packet, end, passwords)
        return packet[end:]
    if min_level is SecurityLevel.SIGN:
        raise BadPacket("the packet is not signed, but security-level is sign")
    return packet


def _password(user: bytes, passwords: Mapping[bytes, bytes]) -> bytes:
    password = passwords.get(user)
    if password is None:
        raise BadPacket(f"user {user[:40].decode(errors='replace')!r} not found in auth-file")
    return password


def _check_signature(packet: bytes, end: int, passwords: Mapping[bytes, bytes]) -> None:
    signed = HEAD.size + _HMAC_BYTES
    if end <= signed:
        raise BadPacket("the packet's signature has no user name")
    password = _password(packet[signed:end], passwords)
    if not hmac.compare_digest(hmac.digest(password, packet[signed:], "sha256"), packet[HEAD.size : signed]):
        raise BadPacket("invalid signature: the password is wrong or the packet was altered")


def _decrypted(packet: bytes, passwords: Mapping[bytes, bytes]) -> bytes:
    name = HEAD.size + 2
    vector = name + int.from_bytes(packet[HEAD.size : name], "big")
    start = vector + _VECTOR_BYTES
    if start + _SUM_BYTES > len(packet):
        raise BadPacket("the packet's encrypted part is too short")
    key = hashlib.sha256(_password(packet[name:vector], passwords)).digest()
    content = _xor_stream(packet[start:], key, packet[vector:start])
    parts = content[_SUM_BYTES:]
    if not hmac.compare_digest(hashlib.sha1(parts, usedforsecurity=False).digest(), content[:_SUM_BYTES]):
        raise BadPacket("the packet cannot be decrypted: the password is wrong or the packet was altered")
    return parts


def _xor_stream(data: bytes, key: bytes, vector: bytes) -> bytes:
    """Apply AES in OFB mode, implemented as CBC over zeros because the library is about to remove OFB."""
    from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

    zeros = bytes(-(-len(data) // _VECTOR_BYTES) * _VECTOR_BYTES)
    stream = Cipher(algorithms.AES(key), modes.CBC(vector)).encryptor().update(zeros)[: len(data)]
    return (int.from_bytes(data, "big") ^ int.from_bytes(stream, "big")).to_bytes(len(data), "big")

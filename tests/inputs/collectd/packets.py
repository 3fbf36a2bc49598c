"""Builders for collectd packets, following the collectd manual."""

from __future__ import annotations

import hashlib
import hmac
import struct

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

COUNTER, GAUGE, DERIVE, ABSOLUTE = range(4)
NOON_S = 1_797_636_100
_FORMATS = {COUNTER: ">Q", GAUGE: "<d", DERIVE: ">q", ABSOLUTE: ">Q"}


def part(kind: int, body: bytes) -> bytes:
    return struct.pack(">HH", kind, len(body) + 4) + body


def text(kind: int, value: str) -> bytes:
    return part(kind, value.encode() + b"\0")


def number(kind: int, value: int) -> bytes:
    return part(kind, struct.pack(">Q", value))


def values(*pairs: tuple[int, float]) -> bytes:
    kinds = bytes(kind for kind, _ in pairs)
    cells = b"".join(struct.pack(_FORMATS[kind], value) for kind, value in pairs)
    return part(6, struct.pack(">H", len(pairs)) + kinds + cells)


def packet(
    plugin: str = "p",
    *pairs: tuple[int, float],
    type_: str = "gauge",
    host: str = "web1",
    instance: str = "",
    type_instance: str = "",
    time: int = NOON_S << 30,
) -> bytes:
    """Build a packet with the values of one plugin. The default is a single gauge of 1.5."""
    names = text(2, plugin) + text(3, instance) + text(4, type_) + text(5, type_instance)
    return text(0, host) + number(8, time) + number(9, 10 << 30) + names + values(*pairs or ((GAUGE, 1.5),))


def signed(user: str, password: str, parts: bytes) -> bytes:
    name = user.encode()
    return part(0x0200, hmac.new(password.encode(), name + parts, hashlib.sha256).digest() + name) + parts


def encrypted(user: str, password: str, parts: bytes, vector: bytes = bytes(range(16))) -> bytes:
    name = user.encode()
    content = hashlib.sha1(parts).digest() + parts
    block = Cipher(algorithms.AES(hashlib.sha256(password.encode()).digest()), modes.ECB()).encryptor()
    stream, last = b"", vector
    while len(stream) < len(content):
        last = block.update(last)
        stream += last
    body = bytes(a ^ b for a, b in zip(content, stream, strict=False))
    return part(0x0210, struct.pack(">H", len(name)) + name + vector + body)

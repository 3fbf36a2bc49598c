"""Parses a collectd packet, which is a sequence of parts that each have a type and a length.

A string or time part applies to all following values, until the next part of the same type.
"""

from __future__ import annotations

import struct
from typing import Final, NamedTuple

HOST, TIME, PLUGIN, PLUGIN_INSTANCE, TYPE, TYPE_INSTANCE, VALUES, PRECISE_TIME = 0, 1, 2, 3, 4, 5, 6, 8
SIGNATURE, ENCRYPTED = 0x0200, 0x0210
HEAD = struct.Struct(">HH")
"""The header of each part of a collectd packet: the part's type and its length, which includes these four bytes."""

_TEXTS = frozenset((HOST, PLUGIN, PLUGIN_INSTANCE, TYPE, TYPE_INSTANCE))
_MAX_TEXT_BYTES: Final = 255
"""The maximum length of a name in a packet.

collectd limits names to 127 bytes. Names are repeated for every value in a packet, so they must be short.
"""
_BYTES_PER_VALUE = 35
_UNSIGNED = struct.Struct(">Q")
_VALUE_KINDS = {0: _UNSIGNED, 1: struct.Struct("<d"), 2: struct.Struct(">q"), 3: _UNSIGNED}
"""The binary format of each value type: counter, gauge, derive and absolute."""


class BadPacket(Exception):
    """A collectd packet is malformed or fails its security check. The only argument is the reason."""


class ValueList(NamedTuple):
    """The values that a collectd plugin collected in one reading. ``time_ns`` is 0 if the packet has no timestamp."""

    host: str
    plugin: str
    plugin_instance: str
    type: str
    type_instance: str
    time_ns: int
    values: tuple[float, ...]


def estimate_values(packet: bytes) -> int:
    """Estimate the number of values in a packet from its size, without parsing it."""
    return len(packet) // _BYTES_PER_VALUE + 1


def part_end(packet: bytes, start: int) -> tuple[int, int]:
    """Return the type and end offset of the collectd packet part that starts at ``start``. Raises BadPacket."""
    if start + HEAD.size > len(packet):
        raise BadPacket("the packet is truncated in a part header")
    kind, length = HEAD.unpack_from(packet, start)
    if length <= HEAD.size or start + length > len(packet):
        raise BadPacket(f"a part declares {length} bytes, but {len(packet) - start} remain in the packet")
    return kind, start + length


def read_packet(packet: bytes) -> list[ValueList]:
    """Return the value lists in a decrypted packet, skipping unknown parts and notifications. Raises BadPacket."""
    texts = dict.fromkeys(_TEXTS, "")
    time_ns = 0
    found = []
    at = 0
    while at < len(packet):
        kind, end = part_end(packet, at)
        body = packet[at + HEAD.size : end]
        at = end
        if kind == VALUES:
            names = texts[HOST], texts[PLUGIN], texts[PLUGIN_INSTANCE], texts[TYPE], texts[TYPE_INSTANCE]
            found.append(ValueList(*names, time_ns, _values(body)))
        elif kind in _TEXTS:
            texts[kind] = _text(body)
        elif kind in (TIME, PRECISE_TIME):
            time_ns = _time(body, precise=kind == PRECISE_TIME)
        elif kind in (SIGNATURE, ENCRYPTED):
            raise BadPacket("a signed or encrypted part is not at the start of the packet")
    return found


def _text(body: bytes) -> str:
    if body[-1] or len(body) > _MAX_TEXT_BYTES:
        raise BadPacket("a name is not null-terminated or is too long")
    return body[:-1].decode(errors="replace")


def _time(body: bytes, *, precise: bool) -> int:
    if len(body) != _UNSIGNED.size:
        raise BadPacket("a timestamp is not 64 bits long")
    time = int.from_bytes(body, "big")
    if not precise:
        return time * 10**9
    # High-resolution timestamps are in units of 2^-30 s. Round them as collectd and InfluxDB do.
    return (time >> 30) * 10**9 + ((time & (1 << 30) - 1) * 10**9 + (1 << 29) >> 30)


def _values(body: bytes) -> tuple[float, ...]:
    """Parse the values in a collectd packet: a 16-bit count, an 8-bit type per value, and then the 64-bit values."""
    count = int.from_bytes(body[:2], "big")
    first = 2 + count
    if len(body) != first + 8 * count:
        raise BadPacket(f"the length of a part does not match its {count} values")
    try:
        return tuple(
            float(_VALUE_KINDS[body[2 + place]].unpack_from(body, first + 8 * place)[0]) for place in range(count)
        )
    except KeyError as error:
        raise BadPacket(f"a value has the unknown type {error}") from None

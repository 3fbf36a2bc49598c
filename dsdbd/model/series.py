r"""Series, each identified by a measurement and a set of tags.

A series key is the part of a line protocol line before the first unescaped space, with the tags sorted by key and
encoded as UTF-8, such as ``cpu,host=a,region=eu\ west``. Points carry their series keys in this form, and a key is only
parsed when its series is first seen.
"""

from __future__ import annotations

import hashlib
import re
from typing import NamedTuple

from dsdbd.errors import CorruptData
from dsdbd.model.memo import Memo

_COMMA = re.compile(r"(?<!\\),")
_EQUALS = re.compile(r"(?<!\\)=")


class Series(NamedTuple):
    """A measurement and its tags. ``tags`` is sorted by key and has no empty values, so equal series compare equal."""

    measurement: str
    tags: tuple[tuple[str, str], ...]

    def key(self) -> bytes:
        r"""Return the canonical series key as escaped UTF-8, such as ``cpu,host=a,region=eu\ west``."""
        parts = [_escape(self.measurement)]
        parts += [f"{_escape_tag(key)}={_escape_tag(value)}" for key, value in self.tags]
        return ",".join(parts).encode()

    def tag(self, key: str) -> str:
        """Return the value of a tag, or an empty string if it is absent, which is how InfluxQL compares absent tags."""
        for name, value in self.tags:
            if name == key:
                return value
        return ""


def parse_key(key: bytes) -> Series:
    """Parse a canonical series key. Raises CorruptData if the key is invalid."""
    try:
        text = key.decode()
        if "\\" not in text:
            measurement, *pairs = text.split(",")
            tags = [(name, value) for name, _, value in (pair.partition("=") for pair in pairs)]
        else:
            measurement, *pairs = _COMMA.split(text)
            measurement = measurement.replace("\\,", ",").replace("\\ ", " ")
            tags = []
            for pair in pairs:
                name, value = _EQUALS.split(pair, maxsplit=1)
                tags.append((unescape_tag(name), unescape_tag(value)))
    except ValueError as error:
        raise CorruptData(f"{key[:200]!r} is not a valid series key: {error}") from error
    if not all(name and value for name, value in tags):
        raise CorruptData(f"{key[:200]!r} is not a valid series key: a tag has an empty name or value")
    return Series(measurement, tuple(tags))


def _escape(text: str) -> str:
    return text.replace(",", "\\,").replace(" ", "\\ ")  # much faster than str.translate


def _escape_tag(text: str) -> str:
    return _escape(text).replace("=", "\\=")


def stable_hash(key: bytes) -> int:
    """Return the stable 64-bit hash that assigns a series to a shard (BLAKE2b, little-endian).

    The hash determines where points are stored, so it must never change between releases. A test pins sample values.
    """
    return int.from_bytes(hashlib.blake2b(key, digest_size=8).digest(), "little")


series_hash = Memo(stable_hash, lambda key, _: len(key)).__getitem__
"""A cached function that returns the stable 64-bit hash by which a series key is assigned to a shard."""


def unescape_tag(text: str) -> str:
    """Remove the line protocol escapes of a tag key, tag value or field key."""
    if "\\" not in text:
        return text
    return text.replace("\\,", ",").replace("\\ ", " ").replace("\\=", "=")

r"""A series: a measurement and its tags.

Its key is the line protocol text before the first unescaped space, tags sorted by their keys: UTF-8 bytes such as
``cpu,host=a,region=eu\ west``. Keys travel with points; they are parsed once, where a series is new.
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
    """Measurement and tags; ``tags`` is sorted by key and holds no empty value, so equal series are equal tuples."""

    measurement: str
    tags: tuple[tuple[str, str], ...]

    def key(self) -> bytes:
        r"""Canonical escaped text in UTF-8, e.g. ``cpu,host=a,region=eu\ west``."""
        parts = [_escape(self.measurement)]
        parts += [f"{_escape_tag(key)}={_escape_tag(value)}" for key, value in self.tags]
        return ",".join(parts).encode()

    def tag(self, key: str) -> str:
        """Value of a tag; empty where the series does not have it, as InfluxQL compares absent tags."""
        for name, value in self.tags:
            if name == key:
                return value
        return ""


def parse_key(key: bytes) -> Series:
    """Parse a canonical key; raises CorruptData for other bytes."""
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
                tags.append((_unescape_tag(name), _unescape_tag(value)))
    except ValueError as error:
        raise CorruptData(f"{key[:200]!r} is not the key of a series: {error}") from error
    if not all(name and value for name, value in tags):
        raise CorruptData(f"{key[:200]!r} is not the key of a series: a tag lacks its name or value")
    return Series(measurement, tuple(tags))


def _escape(text: str) -> str:
    return text.replace(",", "\\,").replace(" ", "\\ ")  # many times as fast as str.translate


def _escape_tag(text: str) -> str:
    return _escape(text).replace("=", "\\=")


def _unescape_tag(text: str) -> str:
    return text.replace("\\,", ",").replace("\\ ", " ").replace("\\=", "=")


def _series_hash(key: bytes) -> int:
    """Stable 64-bit hash of a series key that places the series on a shard (BLAKE2b, little endian).

    The value decides where points live, so it must never change between versions; a test pins examples.
    """
    return int.from_bytes(hashlib.blake2b(key, digest_size=8).digest(), "little")


series_hash = Memo(_series_hash, lambda key, _: len(key)).__getitem__
"""The cached form of ``_series_hash``."""

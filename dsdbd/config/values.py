"""Parses and formats the durations, sizes and addresses used in the configuration. This module performs no I/O.

Every ValueError message has the form "reason; suggested fix", so that the caller can prefix the file, section and key.
"""

from __future__ import annotations

import ipaddress
import re
from fractions import Fraction

from dsdbd.text.redaction import redact
from dsdbd.text.scanning import match_token
from dsdbd.text.times import duration_text

NANOSECONDS = 1_000_000_000
MAX_DURATION_NS = 292 * 365 * 86_400 * NANOSECONDS
"""The maximum duration, 292 years of 365 days. This is Go's limit, so Go programs can parse DSDB's durations."""
MAX_SIZE_BYTES = (1 << 63) - 1
MAX_JOIN_ADDRESSES = 100
"""The maximum number of addresses in the ``join`` setting.

One reachable cluster member is enough, so a longer list must be an error.
"""
DEFAULT_JOIN_PORT = 8091
_UNITS_NS = {
    "ns": 1,
    "us": 1_000,
    "µs": 1_000,
    "μs": 1_000,
    "ms": 1_000_000,
    "s": NANOSECONDS,
    "m": 60 * NANOSECONDS,
    "h": 3_600 * NANOSECONDS,
    "d": 86_400 * NANOSECONDS,
    "w": 604_800 * NANOSECONDS,
}
_UNIT_WORDS = {
    "ns": "nanosecond nanoseconds",
    "us": "microsecond microseconds",
    "ms": "millisecond milliseconds",
    "s": "sec secs second seconds",
    "m": "min mins minute minutes",
    "h": "hr hrs hour hours",
    "d": "day days",
    "w": "week weeks",
}
_UNITS_NS |= {word: _UNITS_NS[unit] for unit, words in _UNIT_WORDS.items() for word in words.split()}
_DURATION_PART = re.compile(r"([0-9]+(?:\.[0-9]*)?|\.[0-9]+)\s*([A-Za-zµμ]+)\s*", re.ASCII)
_SIZE = re.compile(r"([0-9]{1,20}(?:\.[0-9]{1,9})?)\s*(?:([kmgt])i?b?|b|bytes?|)", re.ASCII | re.IGNORECASE)
_SIZE_SHIFT = {None: 0, "k": 10, "m": 20, "g": 30, "t": 40}
_HOST = re.compile(
    r"(?=.{1,253}\Z)[A-Za-z0-9_](?:[A-Za-z0-9_-]{0,62})(?:\.[A-Za-z0-9_][A-Za-z0-9_-]{0,62})*\.?", re.ASCII
)
_SCHEME = re.compile(r"^http://([^/@]*)/?$", re.IGNORECASE)
_IPV6_IN_BRACKETS = re.compile(r"\[[^\[\]:]*+:[^\[\]:]*+:[^\[\]]*+\]")
_BAD_DURATION = 'not a duration; use a number with a unit, for example "500ms", "10s", "1m30s", "168h" or "7d"'
_BAD_SIZE = 'not a size; use a whole number of bytes, or a string with k, m or g, for example "25m"'


def parse_duration(text: str) -> float:
    """Parse a Go duration into seconds, also accepting days, weeks, spaces and spelled-out units.

    Raises ValueError if the duration is invalid.
    """
    total = Fraction(0)
    position = 0
    if text in ("0", "+0", "-0"):
        return 0.0
    if text.startswith("-"):
        raise ValueError('a duration cannot be negative; use "0s" or more')
    body = text.removeprefix("+")
    while position < len(body):
        part = match_token(_DURATION_PART, body, position)
        # Do not lowercase a capital M, which could mean minutes or months.
        unit_ns = _UNITS_NS.get(part[2] if part[2] == "M" else part[2].lower()) if part else None
        if part is None or unit_ns is None or len(part[1]) > 40:
            raise ValueError(_BAD_DURATION)
        total += Fraction(part[1].rstrip(".")) * unit_ns
        position = part.end()
    if not body:
        raise ValueError(_BAD_DURATION)
    if total > MAX_DURATION_NS:
        raise ValueError("duration too long; the maximum is 292 years")
    # Truncate to whole nanoseconds, as Go does, so that the value survives formatting and parsing.
    return int(total) / NANOSECONDS


def format_duration(seconds: float) -> str:
    """Format a duration as Go does: ``1m0s``, ``500ms``, ``168h0m0s``."""
    return duration_text(round(Fraction(seconds) * NANOSECONDS))


def parse_size(value: int | str) -> int:
    """Parse a size in bytes, with an optional k, m, g or t suffix (powers of 1024). Raises ValueError."""
    if isinstance(value, str):
        match = _SIZE.fullmatch(value)
        if match is None:
            raise ValueError(_BAD_SIZE)
        number = Fraction(match[1]) * (1 << _SIZE_SHIFT[match[2] and match[2].lower()])
        if match[2] is None and number.denominator > 1:
            raise ValueError(_BAD_SIZE)
        value = int(number)
    if value < 0:
        raise ValueError("a size cannot be negative; use 0 or more bytes")
    if value > MAX_SIZE_BYTES:
        raise ValueError(f"size too large; the maximum is {MAX_SIZE_BYTES} bytes")
    return value


def parse_host(text: str) -> str:
    """Parse a host name or IP address, which may be empty. Raises ValueError if it is invalid."""
    host = _SCHEME.sub(r"\1", text)
    return check_host(host) if host else ""


def check_host(host: str) -> str:
    """Return ``host`` without brackets. Raises ValueError unless it is a valid host name or IP address."""
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
        if ":" not in host:
            raise ValueError("square brackets are for IPv6 addresses only; remove them")
    if ":" in host:
        try:
            return str(ipaddress.IPv6Address(host))
        except ValueError:
            if host.count(":") == 1:
                raise ValueError("expected a host without a port; remove the port") from None
            raise ValueError('not an IPv6 address; use the form "2001:db8::1"') from None
    if re.fullmatch(r"[0-9.]+", host):
        try:
            return str(ipaddress.IPv4Address(host))
        except ValueError:
            raise ValueError("not an IPv4 address; use four numbers from 0 to 255") from None
    if _HOST.fullmatch(host) is None:
        raise ValueError("not a host name or IP address; use letters, digits, dots and hyphens")
    return host


def split_address(address: str) -> tuple[str, int]:
    """Split ``host:port`` into host and port. Raises ValueError if the address is invalid.

    An empty host means all interfaces. IPv6 addresses are returned without brackets.
    """
    if "://" in address:
        raise ValueError('an address must not have a scheme; use "host:port"')
    host, colon, port_text = address.rpartition(":")
    if not colon or address.endswith("]"):
        raise ValueError('no port; use "host:port" or ":port"')
    if ":" in host and not (host.startswith("[") and host.endswith("]")):
        if re.search(r"[^0-9a-fA-F:.%]", host):
            raise ValueError('more than one port; use "host:port"')
        raise ValueError('an IPv6 address needs square brackets; use "[::1]:8088"')
    if not (port_text.isascii() and port_text.isdigit()) or not 1 <= int(port_text[:6]) <= 65535:
        raise ValueError("not a port; use a number from 1 to 65535")
    return (check_host(host) if host else ""), int(port_text)


def join_address(host: str, port: int) -> str:
    """Return ``host:port``, with brackets around an IPv6 address."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _without_spaces_around_colons(text: str) -> str:
    return ":".join(part.strip() for part in text.split(":"))


def parse_address(text: str) -> str:
    """Normalize a bind address given as ``host:port``, ``:port``, ``port`` or ``[::1]:port``.

    Raises ValueError if the address is invalid.
    """
    address = _without_spaces_around_colons(_SCHEME.sub(r"\1", text.strip()))
    if address.isascii() and address.isdigit():
        address = f":{address}"
    return join_address(*split_address(address.removeprefix("*")))


def parse_join(text: str) -> tuple[str, ...]:
    """Parse a join list into unique addresses, in order. The default port is 8091. Raises ValueError.

    Addresses may be separated by commas, semicolons or whitespace.
    """
    if any(_IPV6_IN_BRACKETS.fullmatch(part) is None for part in re.findall(r"\[[^]]*\]?|\]", text)):
        raise ValueError(
            "square brackets only mark optional parts in the documentation; remove them, as in dsdb1:8091,dsdb2:8091"
        )
    text = _without_spaces_around_colons(re.sub(r"^--?join[\s=]+", "", text))
    entries = [entry for entry in re.split(r"[,;\s]+", text) if entry]
    addresses: dict[str, None] = {}
    for entry in entries:
        try:
            addresses[_parse_join_entry(entry)] = None
        except ValueError as error:
            raise ValueError(f'"{redact(entry)}": {error}' if len(entries) > 1 else str(error)) from None
    if len(addresses) > MAX_JOIN_ADDRESSES:
        raise ValueError(
            f"more than {MAX_JOIN_ADDRESSES} addresses; list only a few members, because one reachable member is enough"
        )
    return tuple(addresses)


def _parse_join_entry(entry: str) -> str:
    entry = _SCHEME.sub(r"\1", entry)
    has_port = ":" in entry.rpartition("]")[2]
    host, port = split_address(entry if has_port else f"{entry}:{DEFAULT_JOIN_PORT}")
    if not host:
        raise ValueError("no host; specify the host name of a member, for example dsdb1:8091")
    return join_address(host, port)

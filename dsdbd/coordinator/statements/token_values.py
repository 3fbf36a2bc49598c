"""Generates, checks and hashes the values of API tokens. Performs no I/O.

A value is long enough to resist guessing, so one unsalted digest protects it. That also allows a lookup by value.
"""

from __future__ import annotations

import base64
import hashlib
import re
import secrets
from typing import TYPE_CHECKING

from dsdbd.errors import RequestError
from dsdbd.limits import MAX_TOKEN_CHARS, MIN_TOKEN_CHARS

if TYPE_CHECKING:
    from collections.abc import Mapping

    from dsdbd.meta.state import Token

_INFLUXDB_HASH = re.compile(r"\$influxdb2-(?:(sha256)\$([\w-]{43}=)|(sha512)\$([\w-]{86}==))", re.ASCII)


def new_value() -> str:
    """Return a random value with 256 bits. ``redaction`` recognizes its form."""
    return f"dsdb_{secrets.token_urlsafe(32)}"


def hash_of_value(value: str) -> str:
    """Return the stored form of a new token's value. Raises RequestError if the value is not suitable."""
    if not MIN_TOKEN_CHARS <= len(value) <= MAX_TOKEN_CHARS:
        raise RequestError(
            f"the value of a token must have {MIN_TOKEN_CHARS} to {MAX_TOKEN_CHARS} characters; choose another value, "
            "or omit it to get a random one"
        )
    if not (value.isascii() and value.isprintable()) or " " in value:
        raise RequestError("the value of a token is sent in a header, so it must be printable ASCII without spaces")
    return f"sha256${hashlib.sha256(value.encode()).hexdigest()}"


def imported_hash(given: str) -> str:
    """Return the stored form of a hash from InfluxDB 2.x. Raises RequestError."""
    found = _INFLUXDB_HASH.fullmatch(given)
    if found is None:
        raise RequestError("the hash of a token must be in the form of InfluxDB 2.x, such as $influxdb2-sha256$…")
    algorithm, digest = filter(None, found.groups())
    return f"{algorithm}${base64.urlsafe_b64decode(digest).hex()}"


def has_password(token: Token) -> bool:
    """Return True for a v1 authorization of InfluxDB 2.x, which clients send as a name and a password."""
    return not token.hash.startswith(("sha256$", "sha512$"))


class TokenIndex:
    """Finds tokens by their values."""

    def __init__(self, tokens: Mapping[str, Token]) -> None:
        self.tokens = tokens
        self._sha256, self._sha512 = (
            {bytes.fromhex(one.hash[len(prefix) :]): one for one in tokens.values() if one.hash.startswith(prefix)}
            for prefix in ("sha256$", "sha512$")
        )

    def find(self, value: str) -> Token | None:
        """Return the token with this value, whatever its status."""
        if not (self.tokens and value):
            return None
        encoded = value.encode(errors="surrogatepass")
        found = self._sha256.get(hashlib.sha256(encoded).digest())
        return self._sha512.get(hashlib.sha512(encoded).digest()) if found is None and self._sha512 else found

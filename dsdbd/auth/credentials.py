"""Parses the credentials of a request: a user name and password, or a bearer token. Performs no I/O."""

from __future__ import annotations

import base64
import binascii
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Protocol

from dsdbd.errors import Unauthenticated

if TYPE_CHECKING:
    from collections.abc import Mapping

_UNREADABLE = "unable to parse authentication credentials"
LOGIN_HINT = "send a user's name and password as the token, in the form user:password"
"""The hint that tells InfluxDB 2.x and 3 clients which credentials to send instead of an API token."""


@dataclass(frozen=True, slots=True)
class UserPassword:
    """A user name and password, from URL parameters or from a ``Basic`` or ``Token`` Authorization header."""

    name: str
    password: str = field(repr=False)


@dataclass(frozen=True, slots=True)
class BearerToken:
    """A JSON Web Token that has not been verified yet."""

    text: str = field(repr=False)


Credentials = UserPassword | BearerToken


class HasCredentials(Protocol):
    """A request whose credentials are decoded on demand."""

    @property
    def credentials(self) -> Credentials | None:
        """The credentials, or None if they are missing or invalid."""


def credentials_of(params: Mapping[str, str], authorization: str) -> Credentials:
    """Return the credentials from a request's parameters or its Authorization header.

    ``u`` and ``p`` take precedence if both are set. InfluxDB 2.x clients send ``Token user:password``, and InfluxDB 3
    clients send ``Bearer user:password``; a JSON Web Token never contains a colon. Raises Unauthenticated with InfluxDB
    1.x's message and, for a token, a hint about the expected format.
    """
    name, password = params.get("u", ""), params.get("p", "")
    if name and password:
        return UserPassword(name, password)
    scheme, _, rest = authorization.partition(" ")
    scheme = scheme.lower()
    if scheme == "bearer" and rest and ":" not in rest and " " not in rest:
        return BearerToken(rest)
    if scheme == "basic":
        try:
            rest = base64.b64decode(rest, validate=True).decode()
        except (binascii.Error, UnicodeDecodeError) as error:
            raise Unauthenticated(_UNREADABLE) from error
    elif scheme not in ("token", "bearer"):
        raise Unauthenticated(_UNREADABLE)
    name, colon, password = rest.partition(":")
    if not colon:
        raise Unauthenticated(_UNREADABLE if scheme == "basic" else f"{_UNREADABLE}: {LOGIN_HINT}")
    if not name:
        raise Unauthenticated("username required")
    return UserPassword(name, password)

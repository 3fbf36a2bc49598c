"""Parses the node addresses that users pass to ``connect``."""

from __future__ import annotations

import re
from typing import NamedTuple
from urllib.parse import unquote, urlsplit

DEFAULT_PORT = 8088


class Address(NamedTuple):
    """A node's address, with the user, password and database from its URL. Parts that are omitted are empty."""

    host: str
    port: int = DEFAULT_PORT
    uses_tls: bool = False
    user: str = ""
    password: str = ""
    database: str = ""

    @property
    def url(self) -> str:
        """The node's URL, without the user, password and database."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{'https' if self.uses_tls else 'http'}://{host}:{self.port}"


def read_address(text: str) -> Address:
    """Parse ``host``, ``host:port`` or ``https://user:password@host:port/database``.

    Raises ValueError if the address is invalid.
    """
    is_bare_ipv6 = text.count(":") > 1 and not set(text) & set("[]@/")
    url = text if "://" in text else f"http://[{text}]" if is_bare_ipv6 else f"http://{text}"
    try:
        parts = urlsplit(url)
        port = parts.port or DEFAULT_PORT
    except ValueError as error:
        # The error quotes the invalid port, which is a part of the password if that has an unencoded slash.
        reason = "encode / ? # @ : in a password as %2F %3F %23 %40 %3A" if "@" in text else error
        raise ValueError(f"invalid node address: {_without_password(text)} ({reason})") from None
    is_node = parts.scheme in ("http", "https") and re.fullmatch(r"[^\s\x00-\x1f]+", parts.hostname or "")
    if not is_node or parts.query or parts.fragment:
        raise ValueError(
            f"invalid node address: {_without_password(text)}. Use host, host:port or "
            "https://user:password@host:port/database; encode / ? # @ : in a name or password as %2F %3F %23 %40 "
            "%3A."
        )
    return Address(
        parts.hostname or "",
        port,
        parts.scheme == "https",
        unquote(parts.username or ""),
        unquote(parts.password or ""),
        unquote(parts.path.strip("/")),
    )


def _without_password(text: str) -> str:
    before, at, host = text.rpartition("@")
    return f"…@{host}" if at and before else text

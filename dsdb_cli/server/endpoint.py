"""Server addresses, and parsing of the forms in which users enter them."""

from __future__ import annotations

from dataclasses import dataclass

DEFAULT_PORT = 8088
FALLBACK_PORT = 8086
"""The default port of InfluxDB 1.x."""
Address = tuple[str, int | None]
"""A host, and its port if one was given."""


@dataclass(frozen=True, slots=True)
class Endpoint:
    """The host, port and TLS options of a server. ``host`` may also be the path of a Unix domain socket."""

    host: str
    port: int
    use_ssl: bool = False
    unsafe_ssl: bool = False

    @property
    def is_socket(self) -> bool:
        """Whether ``host`` is the path of a socket."""
        return self.host.startswith("/")

    @property
    def address(self) -> str:
        """``host:port``, with brackets around an IPv6 address."""
        if self.is_socket:
            return self.host
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    @property
    def url(self) -> str:
        """``http://host:port`` or ``https://host:port``."""
        return f"{'https' if self.use_ssl else 'http'}://{self.address}"


def split_hosts(text: str) -> tuple[list[Address], bool]:
    """Return the addresses in a comma-separated list, and whether any is an https URL. Raises ValueError."""
    entries = [text] if text.startswith("/") else [entry.strip() for entry in text.split(",")]
    if len(entries) > 1 and not all(entries):
        raise ValueError("the list has an empty entry")
    addresses = []
    for entry in entries:
        is_url = entry.startswith(("http://", "https://"))
        try:
            host, port = split_address(entry.partition("://")[2].rstrip("/") if is_url else entry)
        except ValueError as error:
            raise ValueError("the port must be a number from 1 to 65535") from error
        addresses.append((host or "localhost", port))
    return addresses, any(entry.startswith("https://") for entry in entries)


def split_address(text: str) -> Address:
    """Split ``host``, ``host:port``, ``:port``, ``[::1]:port`` or a bare IPv6 address into host and port.

    A missing host is an empty string and a missing port is None. Raises ValueError unless the port is a number from 1
    to 65535.
    """
    host, port_text = text, ""
    if text.startswith("["):
        host, _, rest = text[1:].partition("]")
        port_text = rest.removeprefix(":")
    elif text.count(":") == 1:
        host, _, port_text = text.partition(":")
    if not port_text:
        return host, None
    port = int(port_text)
    if not 1 <= port <= 65535:
        raise ValueError(port_text)
    return host, port

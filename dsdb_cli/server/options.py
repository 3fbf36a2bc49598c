"""The connection and authentication flags, shared by the shell and every command that connects to a server."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from dsdb_cli.errors import UsageError
from dsdb_cli.flags import Kind, Parsed
from dsdb_cli.server.client import Credentials
from dsdb_cli.server.endpoint import split_address

SERVER_FLAGS: Mapping[str, Kind] = {
    "host": Kind.TEXT,
    "port": Kind.INTEGER,
    "username": Kind.TEXT,
    "password": Kind.TEXT,
    "ssl": Kind.SWITCH,
    "unsafeSsl": Kind.SWITCH,
    "format": Kind.TEXT,
    "h": Kind.SWITCH,
    "help": Kind.SWITCH,
}


@dataclass(frozen=True, slots=True)
class ServerOptions:
    """The server to connect to, and the credentials.

    If ``port`` is None, the default ports are tried. ``ask_password`` is True if ``-password`` was given an empty
    value.
    """

    host: str
    port: int | None
    use_ssl: bool
    unsafe_ssl: bool
    credentials: Credentials
    ask_password: bool


def reject_arguments(parsed: Parsed) -> None:
    """Raise UsageError if any arguments follow the flags."""
    if parsed.rest:
        raise UsageError(f"unknown arguments: {' '.join(parsed.rest)}. To run a statement, use -execute.")


def text_or_json(parsed: Parsed, command: str) -> str:
    """Return the value of ``-format``. Raises UsageError unless the value is text or json."""
    output_format = parsed.text("format", "text")
    if output_format not in ("text", "json"):
        raise UsageError(f'invalid value "{output_format}" for flag -format: {command} supports only text or json')
    return output_format


def server_options(parsed: Parsed, environ: Mapping[str, str]) -> ServerOptions:
    """Return the connection options. Credentials are read from flags, then DSDB_ variables, then INFLUX_ variables."""
    host_text = parsed.text("host")
    scheme, separator, rest = host_text.partition("://")
    if separator and scheme in ("http", "https"):
        host_text = rest.rstrip("/")
    try:
        host, port = split_address(host_text)
    except ValueError as error:
        raise UsageError(
            f'invalid value "{host_text}" for flag -host: the port must be a number from 1 to 65535'
        ) from error
    if "port" in parsed.values:
        given = parsed.integer("port")
        if not 1 <= given <= 65535:
            raise UsageError(f'invalid value "{given}" for flag -port: must be a number from 1 to 65535')
        if port is not None and port != given:
            raise UsageError(f"-host {host_text} and -port {given} specify different ports: omit one of them")
        port = given
    username = parsed.text("username") or environ.get("DSDB_USERNAME") or environ.get("INFLUX_USERNAME") or ""
    from_environment = environ.get("DSDB_PASSWORD") or environ.get("INFLUX_PASSWORD") or ""
    return ServerOptions(
        host=host or "localhost",
        port=port,
        use_ssl=parsed.switch("ssl") or (scheme == "https" and bool(separator)),
        unsafe_ssl=parsed.switch("unsafeSsl"),
        credentials=Credentials(username, parsed.text("password", from_environment)),
        ask_password="password" in parsed.values and not parsed.text("password"),
    )

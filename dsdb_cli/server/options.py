"""The connection and authentication flags, shared by the shell and every command that connects to a server."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from dsdb_cli.errors import UsageError
from dsdb_cli.server.client import Credentials
from dsdb_cli.server.endpoint import Address, split_hosts
from dsdbd.system.installation.password_file import NotAPassword, read_password_file
from dsdbd.text.flags import Kind, Parsed
from dsdbd.text.typed_text import TextError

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
    value. ``other_hosts`` are the hosts to fail over to.
    """

    host: str
    port: int | None
    use_ssl: bool
    unsafe_ssl: bool
    credentials: Credentials
    ask_password: bool
    other_hosts: tuple[Address, ...] = ()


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
    given = parsed.integer("port") if "port" in parsed.values else None
    if given is not None and not 1 <= given <= 65535:
        raise UsageError(f'invalid value "{given}" for flag -port: must be a number from 1 to 65535')
    host_text = parsed.text("host")
    try:
        addresses, has_https = split_hosts(host_text)
    except ValueError as error:
        raise UsageError(f'invalid value "{host_text}" for flag -host: {error}') from error
    (host, port), *others = ((host, port or given) for host, port in addresses)
    if not others and given not in (None, port):
        raise UsageError(f"-host {host_text} and -port {given} specify different ports: omit one of them")
    username = parsed.text("username") or environ.get("DSDB_USERNAME") or environ.get("INFLUX_USERNAME") or ""
    return ServerOptions(
        host=host,
        port=port,
        other_hosts=tuple(others),
        use_ssl=parsed.switch("ssl") or has_https,
        unsafe_ssl=parsed.switch("unsafeSsl"),
        credentials=Credentials(username, _password(parsed, environ, username)),
        ask_password="password" in parsed.values and not parsed.text("password"),
    )


def _password(parsed: Parsed, environ: Mapping[str, str], username: str) -> str:
    if "password" in parsed.values or environ.get("DSDB_PASSWORD"):
        return parsed.text("password", environ.get("DSDB_PASSWORD", ""))
    path = environ.get("DSDB_PASSWORD_FILE")
    if not path or not username or any(map(parsed.switch, ("h", "help", "version"))):
        return environ.get("INFLUX_PASSWORD", "")
    try:
        return read_password_file(path, is_new=False)
    except OSError as error:
        raise UsageError(
            f"cannot read the password from {path}: {error.strerror}. Correct or unset DSDB_PASSWORD_FILE."
        ) from error
    except TextError as error:
        raise UsageError(f"cannot read the password from {path}: {error.cause}") from error
    except NotAPassword as error:
        problem = "empty" if error.is_empty else "too large for a password"
        raise UsageError(
            f"{path} is {problem}. Set DSDB_PASSWORD_FILE to a file that contains only the password."
        ) from error

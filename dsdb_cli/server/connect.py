"""Connects to the server given on the command line: prompts for the password, finds the port, and pings the server."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator, Sequence
from dataclasses import replace

from dsdb_cli.errors import BadResponse, ConnectionFailed, NeedsTls, ShellError
from dsdb_cli.server.client import Client, Credentials
from dsdb_cli.server.endpoint import DEFAULT_PORT, FALLBACK_PORT, Address, Endpoint
from dsdb_cli.server.options import ServerOptions

_START_SERVER_HINT = "To start a server, use 'dsdb run' or 'dsdbd'; plain 'dsdb' is the shell."


def open_client(server: ServerOptions, *, hint: bool = False) -> tuple[Client, str]:
    """Return a connected client and the server's version. Raises ConnectionFailed or BadResponse.

    If ``hint`` is True and there is no terminal, the error explains how to start a server, because a plain `dsdb` in a
    script may have been intended to start the daemon.
    """
    credentials = server.credentials
    if server.ask_password:
        credentials = Credentials(credentials.username, prompt_user("password: ", True))
    try:
        return connect(
            server.host,
            server.port,
            use_ssl=server.use_ssl,
            unsafe_ssl=server.unsafe_ssl,
            credentials=credentials,
            other_hosts=server.other_hosts,
        )
    except (ConnectionFailed, BadResponse) as error:
        if hint and not (sys.stdin.isatty() and sys.stdout.isatty()):
            raise type(error)(f"{error.message}\n{_START_SERVER_HINT}") from error
        raise


def prompt_user(prompt: str, hidden: bool) -> str:
    """Prompt for a user name or password on the terminal. Raises ShellError if the user cancels the prompt."""
    import getpass  # imported here to keep startup fast

    try:
        return getpass.getpass(prompt) if hidden else input(prompt)
    except (EOFError, KeyboardInterrupt) as error:
        raise ShellError("Input was cancelled; nothing was changed.") from error


def connect(
    host: str,
    port: int | None,
    *,
    use_ssl: bool,
    unsafe_ssl: bool,
    credentials: Credentials,
    other_hosts: Sequence[Address] = (),
) -> tuple[Client, str]:
    """Return a client for a server that responds to a ping, and the server's version.

    Without a port, the default port is tried first and then InfluxDB's port. For localhost, the local node's configured
    address is also tried. Raises ConnectionFailed or BadResponse if no server responds.

    With ``other_hosts``, the client fails over between the hosts, and only the default port is assumed.
    """
    if other_hosts:
        # These modules are imported here to keep startup fast.
        from dsdb_cli.server.failover import FailoverClient
        from dsdb_cli.server.hosts import Hosts

        addresses = ((host, port), *other_hosts)
        hosts = Hosts([Endpoint(name, number or DEFAULT_PORT, use_ssl, unsafe_ssl) for name, number in addresses])
        version = hosts.choose_first(credentials).version
        return FailoverClient(hosts, credentials), version
    failures: dict[Endpoint, ConnectionFailed | BadResponse] = {}
    reported: Endpoint | None = None
    for endpoint, is_configured in _candidates(Endpoint(host, port or DEFAULT_PORT, use_ssl, unsafe_ssl), port):
        if endpoint in failures:
            continue
        client = Client(endpoint, credentials)
        try:
            return client, client.ping()
        except (ConnectionFailed, BadResponse) as error:
            client.close()
            failures[endpoint] = error
            reported = endpoint if reported is None or is_configured else reported
    assert reported is not None
    failure = failures.pop(reported)
    if not failures or isinstance(failure, NeedsTls):
        raise failure
    others = " or ".join(f"port {other.port}" if other.host == reported.host else other.url for other in failures)
    head, newline, tail = failure.message.partition("\n")
    raise type(failure)(f"{head} (also tried {others}){newline}{tail}")


def _candidates(first: Endpoint, port: int | None) -> Iterator[tuple[Endpoint, bool]]:
    """Yield the endpoints to try, each with a flag that is True if it is from the local node's configuration."""
    yield first, False
    if first.is_socket:
        return
    if first.host == "localhost":
        # To keep startup fast, read the configuration only if no server responds on the default port.
        from dsdb_cli.server.local_node import local_endpoints

        for local in local_endpoints(os.environ):
            if port in (None, local.port):
                yield replace(local, use_ssl=local.use_ssl or first.use_ssl, unsafe_ssl=first.unsafe_ssl), True
    if port is None:
        yield replace(first, port=FALLBACK_PORT), False

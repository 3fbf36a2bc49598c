"""Opens the connection that a command line names: asks for the password, finds the port, pings the server."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from dataclasses import replace

from dsdb_cli.errors import BadAnswer, ConnectionFailed, NeedsTls, ShellError
from dsdb_cli.server.client import Client, Credentials
from dsdb_cli.server.endpoint import DEFAULT_PORT, FALLBACK_PORT, Endpoint
from dsdb_cli.server.options import ServerOptions

_START_SERVER_HINT = "To start a server, use 'dsdb run' or 'dsdbd'; plain 'dsdb' is the shell."


def open_client(server: ServerOptions, *, hint: bool = False) -> tuple[Client, str]:
    """A connected client and the server's version. Raises ConnectionFailed or BadAnswer.

    ``hint`` adds how to start a server when the shell runs without a terminal: a plain `dsdb` in a script may have been
    meant to be the daemon.
    """
    credentials = server.credentials
    if server.ask_password:
        credentials = Credentials(credentials.username, ask("password: ", True))
    try:
        return connect(
            server.host, server.port, use_ssl=server.use_ssl, unsafe_ssl=server.unsafe_ssl, credentials=credentials
        )
    except (ConnectionFailed, BadAnswer) as error:
        if hint and not (sys.stdin.isatty() and sys.stdout.isatty()):
            raise type(error)(f"{error.message}\n{_START_SERVER_HINT}") from error
        raise


def ask(prompt: str, hidden: bool) -> str:
    """Ask for a user name or password on the terminal. Raises ShellError when the user gives no answer."""
    import getpass  # most commands ask nothing, and a shell is to start fast

    try:
        return getpass.getpass(prompt) if hidden else input(prompt)
    except (EOFError, KeyboardInterrupt) as error:
        raise ShellError("No answer was given; nothing has changed.") from error


def connect(
    host: str, port: int | None, *, use_ssl: bool, unsafe_ssl: bool, credentials: Credentials
) -> tuple[Client, str]:
    """A client whose server answered a ping, and that server's version.

    Without a port the default port is tried, then the one of InfluxDB. On localhost the node of this machine is found
    at whichever address it has. Raises ConnectionFailed or BadAnswer when no server answers.
    """
    failures: dict[Endpoint, ConnectionFailed | BadAnswer] = {}
    reported: Endpoint | None = None
    for endpoint, is_configured in _candidates(Endpoint(host, port or DEFAULT_PORT, use_ssl, unsafe_ssl), port):
        if endpoint in failures:
            continue
        client = Client(endpoint, credentials)
        try:
            return client, client.ping()
        except (ConnectionFailed, BadAnswer) as error:
            client.close()
            failures[endpoint] = error
            reported = endpoint if reported is None or is_configured else reported
    assert reported is not None
    failure = failures.pop(reported)
    if not failures or isinstance(failure, NeedsTls):
        raise failure
    others = " or ".join(f"port {other.port}" if other.host == reported.host else other.url for other in failures)
    head, newline, tail = failure.message.partition("\n")
    raise type(failure)(f"{head} (nor does {others} answer){newline}{tail}")


def _candidates(first: Endpoint, port: int | None) -> Iterator[tuple[Endpoint, bool]]:
    """Endpoints to try in order, and whether the configuration of this machine's node names the endpoint."""
    yield first, False
    if first.is_socket:
        return
    if first.host == "localhost":
        # Imported and read only where no server answers at the usual port: a shell is to start fast.
        from dsdb_cli.server.local_node import local_endpoints

        for local in local_endpoints(os.environ):
            if port in (None, local.port):
                yield replace(local, use_ssl=local.use_ssl or first.use_ssl, unsafe_ssl=first.unsafe_ssl), True
    if port is None:
        yield replace(first, port=FALLBACK_PORT), False

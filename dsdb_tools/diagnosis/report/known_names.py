"""Collects the names that `dsdb report -anonymous` replaces, grouped by kind."""

from __future__ import annotations

import socket
from collections.abc import Mapping
from typing import TYPE_CHECKING

from dsdb_cli.errors import ShellError
from dsdbd.config import split_address
from dsdbd.errors import CorruptData
from dsdbd.meta.state.meta_state import INTERNAL_DATABASE
from dsdbd.meta.stored_metadata import read_metadata

if TYPE_CHECKING:
    from pathlib import Path

    from dsdb_cli.server.client import Client

_TIMEOUT_S = 60.0


def names_of_node(client: Client) -> dict[str, set[str]]:
    """Return the host, user, database and measurement names from a running node. Raises ShellError on failure."""

    def listed(statement: str, database: str = "") -> set[str]:
        response = client.query(statement, database=database, timeout_s=_TIMEOUT_S)
        if error := response.first_error():
            raise ShellError(f"-anonymous: cannot list the names to replace: {error}")
        return set(response.first_column())

    # This statement and the following requests require administrator privileges.
    users = listed("SHOW USERS")
    databases = listed("SHOW DATABASES") - {INTERNAL_DATABASE}
    _, status = client.get_document("/cluster/status", _TIMEOUT_S)
    nodes = status.get("nodes", ()) if isinstance(status, Mapping) else ()
    return {
        "host": {socket.gethostname(), *(str(row["host"]) for row in nodes)},
        "user": users,
        "database": databases,
        "measurement": {name for database in databases for name in listed("SHOW MEASUREMENTS", database)},
    }


def stored_names(meta_dir: Path) -> dict[str, set[str]]:
    """Return the names in a stopped node's metadata. Raises ShellError if the metadata cannot be read."""
    try:
        state = read_metadata(meta_dir).state
    except OSError as error:
        raise ShellError(f"-anonymous: cannot read {error.filename}: {error.strerror}") from error
    except CorruptData as error:
        raise ShellError(f"-anonymous: the names to replace cannot be read: {error.message}") from error
    databases = [database for name, database in state.databases.items() if name != INTERNAL_DATABASE]
    policies = [policy for database in databases for policy in database.policies.values()]
    return {
        "host": {socket.gethostname(), *(split_address(node.tcp_addr)[0] for node in state.nodes)},
        "user": set(state.users),
        "database": {database.name for database in databases},
        "measurement": {name for policy in policies for name, _ in policy.schema.items()},
    }

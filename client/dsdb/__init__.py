"""The Python client for DSDB: run SQL and InfluxQL queries into data frames, and write data frames to measurements.

::

    import dsdb

    db = dsdb.connect("any-node")
    frame = db.sql("SELECT * FROM cpu WHERE time > now() - INTERVAL 1 DAY").polars()  # or .pandas(), .arrow()
    db.write(frame, "cpu_copy", tags=["host"])
"""

from __future__ import annotations

import base64
import os
import ssl

from dsdb.addresses import read_address
from dsdb.asynchronous import AsyncClient, async_form
from dsdb.client import Client
from dsdb.errors import AccessDenied, ConnectionFailed, Error, StatementError, Unavailable, WriteError
from dsdb.nodes import Nodes
from dsdb.result import Result

__all__ = [
    "AccessDenied",
    "AsyncClient",
    "Client",
    "ConnectionFailed",
    "Error",
    "Result",
    "StatementError",
    "Unavailable",
    "WriteError",
    "connect",
    "connect_async",
]
__version__ = "0.5.0"


def connect(
    *addresses: str,
    database: str = "",
    user: str = "",
    password: str = "",
    time_zone: str = "",
    timeout_s: float | None = None,
    tls: ssl.SSLContext | None = None,
) -> Client:
    """Return a client for the cluster that the given nodes belong to.

    An address is ``host``, ``host:port`` or ``https://user:password@host:port/database``. The default is the variable
    ``DSDB_URL``, or localhost. If a node is unreachable, the next node is tried. The credentials can also be set in
    ``DSDB_USERNAME`` and ``DSDB_PASSWORD``.

    ``timeout_s`` is how long to wait for data from a node, for example while it runs a query. ``tls`` is the SSL
    context that determines which certificates are trusted. No connection is opened until the first request.
    """
    nodes = [read_address(text) for text in addresses or os.environ.get("DSDB_URL", "").split() or ["localhost"]]
    first = nodes[0]
    user = user or first.user or os.environ.get("DSDB_USERNAME", "")
    password = password or first.password or os.environ.get("DSDB_PASSWORD", "")
    headers = {"User-Agent": f"dsdb-client/{__version__}"}
    if user:
        headers["Authorization"] = f"Basic {base64.b64encode(f'{user}:{password}'.encode()).decode()}"
    return Client(Nodes(nodes, headers, timeout_s, tls), database or first.database, time_zone)


connect_async = async_form(connect)

"""DSDB from Python: SQL and InfluxQL into data frames, and data frames into measurements.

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
__version__ = "0.3.0"


def connect(
    *addresses: str,
    database: str = "",
    user: str = "",
    password: str = "",
    time_zone: str = "",
    timeout_s: float | None = None,
    tls: ssl.SSLContext | None = None,
) -> Client:
    """A client of the cluster to which these nodes belong.

    An address is ``host``, ``host:port`` or ``https://user:password@host:port/database``; without one it is that of the
    variable ``DSDB_URL``, or localhost. When a node does not answer the next one is asked. User and password may also
    stand in ``DSDB_USERNAME`` and ``DSDB_PASSWORD``. ``timeout_s``: how long a node may be silent, for example while it
    works on a query. ``tls``: which certificates to trust. Nothing is sent before the first statement.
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

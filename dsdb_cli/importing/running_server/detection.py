"""Connects to a source server, and distinguishes the major versions of InfluxDB."""

from __future__ import annotations

from contextlib import closing

from dsdb_cli.importing.metrics.servers.connection import Connection
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.running_server.connection import Server
from dsdb_cli.importing.running_server.source import RunningServer
from dsdb_cli.importing.running_server.v2.source import BucketServer
from dsdb_cli.importing.source import SourceError
from dsdb_cli.server.client import PING_TIMEOUT_S, Client, Credentials
from dsdb_cli.server.connect import connect
from dsdb_cli.server.endpoint import split_address

_VERSION_3 = (
    "{} is InfluxDB 3, which cannot be imported directly. Export each table with: influxdb3 query --database DB "
    "--format parquet --output TABLE.parquet 'SELECT * FROM \"TABLE\"'. Then run: dsdb import -database DB -tags "
    "TAG1,TAG2 TABLE.parquet"
)


def connect_source(location: str, options: SourceOptions) -> RunningServer:
    """Return the source for the server at an address such as ``http://old:8086``."""
    scheme, _, rest = location.partition("://")
    login, at, address = rest.rstrip("/").rpartition("@")
    username, _, password = login.partition(":")
    try:
        host, port = split_address(address)
    except ValueError as error:
        raise SourceError(
            f"{address} is not a valid server address: the port must be a number from 1 to 65535."
        ) from error
    credentials = Credentials(username, password) if at else options.credentials
    client, version = connect(
        host, port, use_ssl=scheme == "https", unsafe_ssl=options.unsafe_ssl, credentials=credentials
    )
    major = version.removeprefix("v").partition(".")[0]
    with closing(client):
        if major == "3":
            raise SourceError(_VERSION_3.format(client.endpoint.url))
        if major == "2" or (not major.isdecimal() and _has_setup_route(client)):
            return BucketServer(client, options)
    options.buckets.reject_for(client.endpoint.url)
    return RunningServer(Server(client), options)


def reject_version_3(connection: Connection) -> None:
    """Raise SourceError if a server that refused the ping is InfluxDB 3, which requires a token for every route."""
    if b'"the request was not authenticated"' in connection.probe(PING_TIMEOUT_S)[1]:
        raise SourceError(_VERSION_3.format(connection.url))


def _has_setup_route(client: Client) -> bool:
    """Recognise a build of InfluxDB 2.x whose version is not a number, such as ``dev``."""
    _, body = client.get_document("/api/v2/setup", PING_TIMEOUT_S)
    return isinstance(body, dict) and "allowed" in body

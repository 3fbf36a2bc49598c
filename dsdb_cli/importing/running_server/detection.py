"""Connects to a source server, and distinguishes metric servers and the major versions of InfluxDB."""

from __future__ import annotations

from contextlib import closing

from dsdb_cli.errors import BadResponse, ConnectionFailed
from dsdb_cli.importing.metrics.servers.connection import Connection
from dsdb_cli.importing.metrics.servers.detection import answers_promql, open_server
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.running_server.connection import Server
from dsdb_cli.importing.running_server.source import RunningServer
from dsdb_cli.importing.running_server.v2.source import BucketServer
from dsdb_cli.importing.source import Source, SourceError
from dsdb_cli.server.client import PING_TIMEOUT_S, Client, Credentials
from dsdb_cli.server.connect import connect
from dsdb_cli.server.endpoint import split_address

_VERSION_3 = (
    "{} is InfluxDB 3, which cannot be imported directly. Export each table with: influxdb3 query --database DB "
    "--format parquet --output TABLE.parquet 'SELECT * FROM \"TABLE\"'. Then run: dsdb import -database DB -tags "
    "TAG1,TAG2 TABLE.parquet"
)


def open_url(location: str, options: SourceOptions) -> Source:
    """Return the source for the server at a URL. Raise ShellError if the server is unreachable."""
    try:
        metrics = Connection(location, options)
    except ValueError:  # The port is invalid, or an InfluxDB password has characters that a URL would escape.
        metrics = None
    if metrics is not None and metrics.has_path:
        return open_server(metrics, options)
    try:
        influxdb = connect_source(location, options)
    except (BadResponse, ConnectionFailed) as error:
        if metrics is None:
            raise
        if isinstance(error, BadResponse):
            _reject_version_3(metrics)
        try:
            return open_server(metrics, options)
        except ConnectionFailed:
            if metrics.has_port:
                raise
            raise error from None
    if metrics is not None and metrics.has_port and answers_promql(metrics):
        return open_server(metrics, options)
    options.metrics.reject_for("InfluxDB or DSDB")
    return influxdb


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


def _reject_version_3(connection: Connection) -> None:
    """Raise SourceError if a server that refused the ping is InfluxDB 3, which requires a token for every route."""
    if b'"the request was not authenticated"' in connection.probe(PING_TIMEOUT_S)[1]:
        raise SourceError(_VERSION_3.format(connection.url))


def _has_setup_route(client: Client) -> bool:
    """Recognise a build of InfluxDB 2.x whose version is not a number, such as ``dev``."""
    _, body = client.get_document("/api/v2/setup", PING_TIMEOUT_S)
    return isinstance(body, dict) and "allowed" in body

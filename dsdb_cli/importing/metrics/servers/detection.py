"""Finds out whether a URL belongs to a server with Prometheus metrics, and how to read it."""

from __future__ import annotations

from dsdb_cli.errors import BadResponse, RequestRejected
from dsdb_cli.importing.metrics.selectors import Matcher
from dsdb_cli.importing.metrics.series import MS
from dsdb_cli.importing.metrics.servers.api import Window
from dsdb_cli.importing.metrics.servers.connection import Connection
from dsdb_cli.importing.metrics.servers.export import Export
from dsdb_cli.importing.metrics.servers.query_api import QueryApi
from dsdb_cli.importing.metrics.servers.remote_read import RemoteRead
from dsdb_cli.importing.metrics.servers.source import MetricServer
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import SourceError

_NO_SERIES = (Matcher("__name__", "=", "dsdb_import_probe"),)


def answers_promql(connection: Connection) -> bool:
    """Return True if a server that responds to InfluxDB's ping only imitates it, as VictoriaMetrics does."""
    is_dsdb, text = connection.probe()
    return not is_dsdb and b'"resultType"' in text


def open_server(connection: Connection, options: SourceOptions) -> MetricServer:
    """Return a source that uses the most faithful protocol that the server supports. Raises ShellError."""
    options.buckets.reject_for(connection.url)
    root, prefix, _ = connection.url.rpartition("/prometheus/")
    if prefix and connection.probe()[0]:
        raise SourceError(
            f"{connection.url} is the Prometheus API of a DSDB server, which does not return all points as they are "
            f"stored. Import from {root} instead."
        )
    window = Window(options.now_ns // MS - 1000, options.now_ns // MS)
    for api in (RemoteRead(connection), Export(connection), QueryApi(connection)):
        try:
            list(api.read(_NO_SERIES, window))
        except (RequestRejected, BadResponse) as error:
            status = error.status if isinstance(error, RequestRejected) else 0
            # A temporary failure must not select a protocol that copies less.
            if error.retryable or status == 500 or (status in (401, 403) and isinstance(api, QueryApi)):
                raise
            cause = error.message
        else:
            return MetricServer(api, options)
    if "HTTPS" in cause and connection.url.startswith("http:"):
        raise SourceError(f"{cause} Use a URL that starts with https://.")
    raise SourceError(
        f"{connection.url} is neither DSDB nor InfluxDB 1.x, and does not have Prometheus' API. Use the URL of the "
        f"server's Grafana data source, including any path prefix. {cause}"
    )

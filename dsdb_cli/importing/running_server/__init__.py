"""Imports from a running InfluxDB or DSDB server over HTTP. Other servers are passed on to ``metrics``.

::

    detection, v2                   identify the version of InfluxDB; list the buckets of 2.x
    source                          reads databases and retention policies in turn
    plan, parallel                  split a retention policy into requests of bounded size, and run them
    overlaps                        reads every type of a field if shard groups overlap
    reader, rows                    run the statements of a request and convert their rows to line protocol
    catalog, counts                 run SHOW statements; count and sum the values of measurements
    selects                         splits a SELECT that exceeds a server limit
    connection, responses           send queries and decode their chunked responses
"""

from __future__ import annotations

from dsdb_cli.errors import BadResponse, ConnectionFailed
from dsdb_cli.importing.kinds import Input
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import Source


def recognise(found: Input) -> bool:
    """Return True if the input is a URL."""
    return found.path is None


def open_source(found: Input, options: SourceOptions) -> Source:
    """Return the source for the server at a URL. Raise ShellError if the server is unreachable."""
    # These modules import Arrow, which is slow to load.
    from dsdb_cli.importing.metrics.servers.connection import Connection
    from dsdb_cli.importing.metrics.servers.detection import answers_promql, open_server
    from dsdb_cli.importing.running_server.detection import connect_source, reject_version_3

    try:
        metrics = Connection(found.location, options)
    except ValueError:  # The port is invalid, or an InfluxDB password has characters that a URL would escape.
        metrics = None
    if metrics is not None and metrics.has_path:
        return open_server(metrics, options)
    try:
        influxdb = connect_source(found.location, options)
    except (BadResponse, ConnectionFailed) as error:
        if metrics is None:
            raise
        if isinstance(error, BadResponse):
            reject_version_3(metrics)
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

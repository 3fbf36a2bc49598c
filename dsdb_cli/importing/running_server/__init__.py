"""Copies from a running InfluxDB 1.x or DSDB over HTTP.

::

    source                          reads databases and retention policies in turn
    inventory                       lists and counts the server again, for the final verification
    plan, parallel                  divide a retention policy into requests of bounded size, and run them
    overlaps                        reads every type of a field if shard groups overlap
    reader, rows                    run the statements of a request and convert their rows to line protocol
    catalog, counts                 SHOW statements; counts and sums of measurements
    selects                         splits a SELECT that exceeds a limit of the server
    connection, answers, old_text   send queries and decode their chunked responses
"""

from __future__ import annotations

from dsdb_cli.importing.kinds import Input
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import Source


def recognise(found: Input) -> bool:
    """Whether the input is an address."""
    return found.path is None


def open_source(found: Input, options: SourceOptions) -> Source:
    """The source for the server at an address. Raises ShellError where none answers."""
    from dsdb_cli.importing.running_server.source import connect_source  # needs Arrow, which takes long to load

    return connect_source(found.location, options)

"""Reads the points of measurements in a time range as Arrow record batches."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby, pairwise
from operator import itemgetter
from typing import Any

import numpy as np

from dsdb_cli.errors import StaleResult
from dsdb_cli.exporting.catalog import Measurement, Policy
from dsdb_cli.exporting.ranges import TimeRange
from dsdb_cli.exporting.stale_results import StaleResults
from dsdb_cli.server.arrow_query import query_batches
from dsdb_cli.server.client import Client
from dsdb_cli.shell.command_parser import quote_identifier


def read_points(
    client: Client, policy: Policy, measurements: Sequence[Measurement], span: TimeRange, stale: StaleResults
) -> Iterator[Any]:
    """Return an iterator of record batches for a time range, ordered by measurement and then by time.

    All ``measurements`` must have the same columns. A batch contains the measurement name, the timestamp, the tags and
    the fields. ShellError can be raised both by this call and during iteration.
    """
    first = measurements[0]
    columns = [f"{quote_identifier(key)}::tag" for key in first.tags]
    columns += [f"{quote_identifier(key)}::field" for key, _ in first.fields]
    sources = [".".join(map(quote_identifier, (policy.database, policy.name, one.name))) for one in measurements]
    statement = (
        f"SELECT {', '.join(columns)} FROM {', '.join(sources)} "  # noqa: S608 - names are quoted
        f"WHERE time >= {span.start} AND time < {span.stop}"
    )
    warning, batches = query_batches(client, statement, consistency=stale.consistency, allow_stale=stale.are_allowed)
    try:
        stale.check(warning)
    except StaleResult:
        client.close()  # The body is unread, so the connection cannot be reused.
        raise
    return batches


def by_name(batches: Iterable[Any]) -> Iterator[tuple[str, Iterator[Any]]]:
    """Group record batches by measurement, and remove the column that contains the measurement name."""
    slices = (part for batch in batches for part in _split_by_measurement(batch))
    for name, own in groupby(slices, key=itemgetter(0)):
        yield name, map(itemgetter(1), own)


def _split_by_measurement(batch: Any) -> Iterator[tuple[str, Any]]:
    names = batch.column(0)
    codes = np.asarray(names.indices)
    bounds = [0, *(np.flatnonzero(np.diff(codes)) + 1).tolist(), len(codes)]
    rows = batch.select(range(1, batch.num_columns))
    for start, stop in pairwise(bounds):
        if start < stop:
            yield names[start].as_py(), rows.slice(start, stop - start)

"""Reads the points of measurements in a time range as Arrow record batches."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby, pairwise
from operator import itemgetter
from typing import Any

import numpy as np

from dsdb_cli.errors import RequestRejected, ShellError, StaleResult
from dsdb_cli.exporting.catalog import Measurement, Policy
from dsdb_cli.exporting.ranges import TimeRange
from dsdb_cli.exporting.stale_results import StaleResults
from dsdb_cli.server.arrow_query import query_batches
from dsdb_cli.server.causes import Cause, has_cause
from dsdb_cli.server.client import Client
from dsdb_cli.shell.command_parser import quote_identifier
from dsdbd.model.field_type import FieldType, exact_cast


def read_points(
    client: Client, policy: Policy, measurements: Sequence[Measurement], span: TimeRange, stale: StaleResults
) -> Iterator[Any]:
    """Return an iterator of record batches for a time range, ordered by measurement and then by time.

    All ``measurements`` must have the same columns. A batch contains the measurement name, the timestamp, the tags and
    the ``typed_fields``. ShellError can be raised both by this call and during iteration.
    """
    first = measurements[0]
    columns = [f"{quote_identifier(key)}::tag" for key in first.tags]
    for key, types in first.fields:
        # Unlike an ordinary cast, an exact cast is slow for many small measurements, and older servers reject it.
        casts = [exact_cast(FieldType(kind)) for kind in types] if len(types) > 1 else types
        columns += [f"{quote_identifier(key)}::{cast}" for cast in casts]
    # No marker is a boolean, so these columns add no rows.
    markers = [f"{quote_identifier(key)}::boolean" for key in first.markers]
    sources = [".".join(map(quote_identifier, (policy.database, policy.name, one.name))) for one in measurements]
    statement = (
        f"SELECT {', '.join(columns + markers)} FROM {', '.join(sources)} "  # noqa: S608 - names are quoted
        f"WHERE time >= {span.start} AND time < {span.stop}"
    )
    try:
        warning, batches = query_batches(
            client, statement, consistency=stale.consistency, allow_stale=stale.are_allowed
        )
    except RequestRejected as error:
        if not has_cause(error.message, Cause.NO_EXACT_CASTS):
            raise
        key, types = next(one for one in first.fields if len(one[1]) > 1)
        raise ShellError(
            f'The field "{key}" of {first.name} has {" and ".join(types)} values. Exporting all of them needs DSDB '
            "0.5.0 or later on every node. Upgrade the cluster, or use dsdb backup."
        ) from error
    try:
        stale.check(warning)
    except StaleResult:
        client.close()  # The body is unread, so the connection cannot be reused.
        raise
    return (batch.select(range(2 + len(columns))) for batch in batches) if markers else batches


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

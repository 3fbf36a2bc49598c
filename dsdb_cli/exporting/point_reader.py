"""Reads the points of measurements in a time range as Arrow record batches."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import groupby, pairwise, product
from operator import itemgetter
from typing import Any

import numpy as np
import pyarrow as pa

from dsdb_cli.errors import RequestRejected, ShellError, StaleResult
from dsdb_cli.exporting.catalog import ALL_TIME, Measurement, Policy
from dsdb_cli.exporting.ranges import TimeRange, rounded_up
from dsdb_cli.exporting.stale_results import StaleResults
from dsdb_cli.importing.exports.manifest import ARROW_TYPES
from dsdb_cli.server.arrow_query import query_batches
from dsdb_cli.server.causes import Cause, has_cause
from dsdb_cli.server.client import Client
from dsdb_cli.shell.command_parser import quote_identifier
from dsdbd.model.field_type import FieldType, exact_cast


def read_points(
    client: Client,
    policy: Policy,
    measurements: Sequence[Measurement],
    span: TimeRange,
    stale: StaleResults,
    warn: Callable[[str], None],
) -> Iterator[Any]:
    """Yield the record batches of a time range, ordered by measurement and then by time. Raises ShellError.

    All ``measurements`` must have the same columns. A batch contains the measurement name, the timestamp, the tags and
    the ``typed_fields``.
    """
    try:
        batches = _query(client, policy, measurements, span, stale, is_exact=True)
    except RequestRejected as error:
        if not has_cause(error.message, Cause.NO_EXACT_CASTS):
            raise
    else:
        yield from batches
        return
    # An older server returns one type of each field, which suffices if the types are in different shard groups.
    if list(policy.groups) == [ALL_TIME]:
        raise _needs_upgrade(measurements[0], "admin privileges, or DSDB 0.5.0 or later on every node")
    for one, group in product(measurements, rounded_up(policy.groups)):
        part = TimeRange(max(group.start, span.start), min(group.stop, span.stop))
        if part.start < part.stop:
            for batch in _query(client, policy, [one], part, stale, is_exact=False):
                yield _with_column_per_type(batch, one, warn)


def _query(
    client: Client,
    policy: Policy,
    measurements: Sequence[Measurement],
    span: TimeRange,
    stale: StaleResults,
    *,
    is_exact: bool,
) -> Iterator[Any]:
    """Return batches in which a field has one column for each type if ``is_exact``, and otherwise one column."""
    first = measurements[0]
    columns = [f"{quote_identifier(key)}::tag" for key in first.tags]
    for key, types in first.fields:
        # Unlike an ordinary cast, an exact cast is slow for many small measurements, and older servers reject it.
        several = [exact_cast(FieldType(kind)) for kind in types] if is_exact else ["field"]
        columns += [f"{quote_identifier(key)}::{cast}" for cast in (several if len(types) > 1 else types)]
    # No marker is a boolean, so these columns add no rows.
    markers = [f"{quote_identifier(key)}::boolean" for key in first.markers]
    sources = [".".join(map(quote_identifier, (policy.database, policy.name, one.name))) for one in measurements]
    statement = (
        f"SELECT {', '.join(columns + markers)} FROM {', '.join(sources)} "  # noqa: S608 - names are quoted
        f"WHERE time >= {span.start} AND time < {span.stop}"
    )
    warning, batches = query_batches(client, statement, consistency=stale.consistency, allow_stale=stale.are_allowed)
    try:
        stale.check(warning)
    except StaleResult:
        client.close()  # The body is unread, so the connection cannot be reused.
        raise
    if not is_exact and has_cause(warning, Cause.OMITTED_TYPES):
        client.close()
        raise _needs_upgrade(first, "DSDB 0.5.0 or later on every node, because they share a shard group")
    return (batch.select(range(2 + len(columns))) for batch in batches) if markers else batches


def _needs_upgrade(measurement: Measurement, requirement: str) -> ShellError:
    keys = ", ".join(f'"{key}"' for key, types in measurement.fields if len(types) > 1)
    return ShellError(
        f"{measurement.name} has values of several types in {keys}. Exporting all of them needs {requirement}. "
        "Upgrade the cluster, or use dsdb backup."
    )


def _with_column_per_type(batch: Any, measurement: Measurement, warn: Callable[[str], None]) -> Any:
    start = 2 + len(measurement.tags)
    arrays = batch.columns[:start]
    for (key, types), values in zip(measurement.fields, batch.columns[start:], strict=True):
        own = pa.string() if pa.types.is_dictionary(values.type) else values.type
        if own == pa.float64() and {"float", "integer"} <= set(types):
            warn(
                f'Warning: where "{key}" of {measurement.name} has floats and integers in one shard group, the '
                "integers are exported as floats. To keep them, first upgrade every node to DSDB 0.5.0."
            )
        arrays += [
            values if len(types) == 1 or own == ARROW_TYPES[kind] else pa.nulls(len(values), ARROW_TYPES[kind])
            for kind in types
        ]
    return pa.RecordBatch.from_arrays(arrays, list(map(str, range(len(arrays)))))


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

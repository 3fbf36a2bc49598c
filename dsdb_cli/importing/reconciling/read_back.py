"""Queries the cluster for the points in the measurements and the time range of an import."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any

import numpy as np

from dsdb_cli.errors import RequestRejected
from dsdb_cli.importing.reconciling.point_keys import Keys, point_keys
from dsdb_cli.output.table_points import series_of
from dsdb_cli.server.arrow_query import query_batches
from dsdb_cli.server.causes import Cause, has_cause
from dsdb_cli.server.client import Client
from dsdb_cli.shell.command_parser import quote_identifier
from dsdbd.model.columns import Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.model.series import parse_key
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS

Field = tuple[str, FieldType]
_MAX_TRACKED_SERIES = 1_000
_MAX_FILTER_VALUES = 50
_MAX_FIELDS_PER_STATEMENT = 200
_MAX_MEASUREMENTS_PER_STATEMENT = 50
_SLICE_ROWS = 1 << 15


@dataclass(slots=True)
class Extent:
    """The measurements, series and time range covered by an import into one retention policy.

    ``series`` is None if there are too many series to track. ``complete`` maps each measurement to the fields that are
    present in all of its imported points. A query for any one of those fields therefore returns every point.
    """

    database: str
    retention_policy: str
    first_ns: int = MAX_TIME_NS
    last_ns: int = MIN_TIME_NS
    series: set[bytes] | None = field(default_factory=set)
    fields: dict[str, set[Field]] = field(default_factory=dict)
    complete: dict[str, set[Field]] = field(default_factory=dict)

    def add_points(self, series: Sequence[bytes], time_ns: Int64s) -> None:
        """Extend the tracked series and the time range to include the given points."""
        self.first_ns = int(time_ns.min(initial=self.first_ns))
        self.last_ns = int(time_ns.max(initial=self.last_ns))
        if self.series is not None:
            self.series.update(series)
            if len(self.series) > _MAX_TRACKED_SERIES:
                self.series = None

    def add_fields(self, measurement: str, fields: set[Field], complete: set[Field]) -> None:
        """Record the fields of a batch of imported points. ``complete`` lists the fields that all of them have."""
        self.fields.setdefault(measurement, set()).update(fields)
        self.complete.setdefault(measurement, complete).intersection_update(complete)


def read_keys(client: Client, extent: Extent, receive: Callable[[Keys], None]) -> str:
    """Query the cluster for the points in an import's ``extent``, and pass their 64-bit hashes to ``receive``.

    A hash may be passed more than once. Return the server's warning about stale results, if any. Raises ShellError.
    """
    stale = ""
    for statement in statements(extent):
        try:
            warning, batches = query_batches(client, statement)
        except RequestRejected as error:
            if has_cause(error.message, Cause.NO_DATABASE, Cause.NO_POLICY):
                break
            raise
        stale = warning if has_cause(warning, Cause.STALE) else stale
        for batch in batches:
            for start in range(0, len(batch), _SLICE_ROWS):
                receive(_keys(extent, batch.slice(start, _SLICE_ROWS)))
    return stale


def statements(extent: Extent) -> Iterator[str]:
    """Yield SELECT statements that together return every stored point in the imported series and time range."""
    measurements: dict[tuple[Field, ...], list[str]] = defaultdict(list)
    for measurement, fields in extent.fields.items():
        complete = sorted(extent.complete[measurement], key=lambda one: (one[1] is FieldType.STRING, one[0]))
        for selected in _selections(set(complete[:1]) or fields):
            measurements[selected].append(measurement)
    policy = quote_identifier(extent.retention_policy) if extent.retention_policy else ""
    prefix = f"{quote_identifier(extent.database)}.{policy}."
    condition = " AND ".join([f"time >= {extent.first_ns}", f"time <= {extent.last_ns}", *_tag_filters(extent.series)])
    for selected, names in measurements.items():
        columns = ", ".join(f"{quote_identifier(key)}::{kind.name.lower()}" for key, kind in selected)
        for start in range(0, len(names), _MAX_MEASUREMENTS_PER_STATEMENT):
            chosen = names[start : start + _MAX_MEASUREMENTS_PER_STATEMENT]
            sources = ", ".join(prefix + quote_identifier(name) for name in chosen)
            yield f"SELECT {columns} FROM {sources} WHERE {condition} GROUP BY *"  # noqa: S608 - names are quoted


def _selections(fields: set[Field]) -> Iterator[tuple[Field, ...]]:
    """Split (field key, type) pairs into SELECT lists without repeated keys: a statement reads one type per field."""
    remaining = sorted(fields, key=lambda one: (one[0], one[1].name))
    while remaining:
        selected = tuple(dict(remaining).items())[:_MAX_FIELDS_PER_STATEMENT]
        yield selected
        remaining = [one for one in remaining if one not in selected]


def _tag_filters(series: set[bytes] | None) -> Iterator[str]:
    """Yield tag conditions that match all imported series, so that verification does not read unrelated series."""
    tags = [dict(parse_key(key).tags) for key in series or ()]
    for key in tags[0] if tags else ():
        values = sorted({own.get(key, "") for own in tags})
        if len(values) <= _MAX_FILTER_VALUES and all(value.isprintable() for value in values):
            literals = (value.replace("\\", "\\\\").replace("'", "\\'") for value in values)
            yield "(" + " OR ".join(f"{quote_identifier(key)}::tag = '{text}'" for text in literals) + ")"


def _keys(extent: Extent, batch: Any) -> Keys:
    roles = [column.metadata[b"dsdb.role"] for column in batch.schema]
    tags = {batch.field(index).name: batch.column(index) for index, role in enumerate(roles) if role == b"tag"}
    times = np.asarray(batch.column(roles.index(b"time"))).view(np.int64)
    series, index = series_of(batch.column(roles.index(b"measurement")), tags)
    return point_keys((extent.database, extent.retention_policy), series, index, times)

"""The `dsdb import` options that describe the input. They are shared by all source types."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from dsdb_cli.errors import UsageError
from dsdb_cli.importing.table_options import TableOptions
from dsdb_cli.server.client import Credentials
from dsdbd.model.timestamps import HOUR_NS, MAX_TIME_NS, MIN_TIME_NS, parse_time

INFLUXDB_ID = re.compile("[0-9a-f]{16}")
"""The form of the ID of a bucket or a token in InfluxDB 2.x."""
_AGO = re.compile(r"(\d+)(h|d|w)")
_HOURS = {"h": 1, "d": 24, "w": 168}


@dataclass(frozen=True, slots=True)
class MetricOptions:
    """The options for Prometheus metrics.

    Attributes:
        match: The selector of the series to import.
        labels: The labels to add to series that do not have them.
        dropped_labels: The labels to remove first.
        headers: Additional HTTP headers for a source server.
        retention_ns: Returns the duration of the target retention policy, or 0 if it is infinite or unknown.
    """

    match: str = ""
    labels: tuple[tuple[str, str], ...] = ()
    dropped_labels: tuple[str, ...] = ()
    headers: tuple[tuple[str, str], ...] = field(default=(), repr=False, compare=False)
    retention_ns: Callable[[], int] = field(default=lambda: 0, repr=False, compare=False)

    def reject_for(self, name: str) -> None:
        """Raise UsageError if an option is set, because the source ``name`` would ignore it."""
        if self != MetricOptions():
            raise UsageError(f"-match, -labels and -drop-labels apply only to Prometheus metrics, not to {name}")


@dataclass(frozen=True, slots=True)
class BucketOptions:
    """The options for InfluxDB 2.x.

    Attributes:
        organization: The name or ID of the only organization to import.
        prefix: The text that precedes the name of each target database. ``SourceOptions.database`` includes it.
        token: The API token for a source server.
        existing: Returns the rows of SHOW BUCKETS from before the import.
        tokens: Returns the rows of SHOW TOKENS.
        requires_login: Whether the import logs in to the cluster.
    """

    organization: str = ""
    prefix: str = ""
    token: str = field(default="", repr=False, compare=False)
    existing: Callable[[], Sequence[Mapping[str, Any]]] = field(default=tuple, repr=False, compare=False)
    tokens: Callable[[], Sequence[Mapping[str, Any]]] = field(default=tuple, repr=False, compare=False)
    requires_login: bool = field(default=False, repr=False, compare=False)

    def imported(self) -> list[Mapping[str, Any]]:
        """Return the rows of SHOW BUCKETS for the buckets that earlier imports have put in the cluster."""
        return [row for row in self.existing() if INFLUXDB_ID.fullmatch(row["id"])]

    def reject_for(self, name: str) -> None:
        """Raise UsageError if an option is set, because the source ``name`` would ignore it."""
        if self != BucketOptions():
            raise UsageError(f"-source-org and -database-prefix apply only to InfluxDB 2.x, not to {name}")


@dataclass(frozen=True, slots=True)
class SourceOptions:
    """The options that select and interpret the input. Each source type ignores the options that it does not need.

    Attributes:
        database: The target database for points whose input does not specify one.
        retention_policy: The target retention policy for points whose input does not specify one.
        selects: Whether to skip points that the input assigns to other databases or retention policies.
        since_ns: The earliest timestamp to import.
        to_ns: The latest timestamp to import (inclusive).
        precision: The unit of numeric timestamps. If it is empty, the source chooses the unit.
        measurement: The measurement name for a table.
        tags: The table columns to import as tags.
        excluded: The patterns of the files to leave out of a folder or an archive.
        table: The other options for tables.
        metrics: The options for Prometheus metrics.
        buckets: The options for InfluxDB 2.x.
        relative_range: ``-since`` and ``-to`` as they were typed, if one of them is an age such as ``30d``.
        credentials: The credentials for a source server.
        unsafe_ssl: Whether to skip verification of the source server's certificate.
        now_ns: The timestamp for points that have none.
    """

    database: str = ""
    retention_policy: str = ""
    selects: bool = True
    since_ns: int = MIN_TIME_NS
    to_ns: int = MAX_TIME_NS
    precision: str = ""
    measurement: str = ""
    tags: tuple[str, ...] = ()
    excluded: tuple[str, ...] = ()
    table: TableOptions = field(default_factory=TableOptions)
    metrics: MetricOptions = field(default_factory=MetricOptions)
    buckets: BucketOptions = field(default_factory=BucketOptions)
    relative_range: str = ""
    credentials: Credentials = field(default=Credentials(), repr=False)
    unsafe_ssl: bool = False
    now_ns: int = field(default_factory=time.time_ns, compare=False)

    @property
    def all_times(self) -> bool:
        """True if the options do not restrict the time range."""
        return self.since_ns <= MIN_TIME_NS and self.to_ns >= MAX_TIME_NS


def is_age(text: str) -> bool:
    """Return True if the value of a time flag is relative to the present."""
    return _AGO.fullmatch(text) is not None


def parse_time_flag(flag: str, text: str, now_ns: int) -> int:
    """Parse a time flag: a date, an RFC 3339 timestamp, or an age such as ``30d``. Raises UsageError."""
    if ago := _AGO.fullmatch(text):
        return now_ns - int(ago[1]) * _HOURS[ago[2]] * HOUR_NS
    try:
        time_ns = parse_time(text)
    except ValueError:
        time_ns = MAX_TIME_NS + 1
    if not MIN_TIME_NS <= time_ns <= MAX_TIME_NS:
        raise UsageError(
            f'invalid value "{text}" for flag -{flag}: expected 2026-01-31, 2026-01-31T12:00:00Z, or 30d (30 days ago)'
        )
    return time_ns

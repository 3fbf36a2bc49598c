"""What the command line of `dsdb import` says about the input: the same for every kind of source."""

from __future__ import annotations

import re
import time
from dataclasses import dataclass, field

from dsdb_cli.errors import UsageError
from dsdb_cli.importing.table_options import TableOptions
from dsdb_cli.server.client import Credentials
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS, parse_time

_AGO = re.compile(r"(\d+)(h|d|w)")
_HOURS = {"h": 1, "d": 24, "w": 168}
_HOUR_NS = 3_600_000_000_000


@dataclass(frozen=True, slots=True)
class SourceOptions:
    """What to read, and how to understand it. An option that a kind of source has no use for is ignored.

    ``database`` and ``retention_policy`` say where points go for which the input names nothing, and, with ``selects``,
    leave out what it says of others. ``since_ns`` and ``to_ns`` are the first and the last time that is read.
    ``precision`` is the unit of times that are numbers; empty: the source decides. ``measurement``, ``tags`` and
    ``table`` are for tables. ``credentials`` are those of a server that is read; ``unsafe_ssl``: its certificate is not
    verified. ``now_ns`` is the timestamp of points that have none.
    """

    database: str = ""
    retention_policy: str = ""
    selects: bool = True
    since_ns: int = MIN_TIME_NS
    to_ns: int = MAX_TIME_NS
    precision: str = ""
    measurement: str = ""
    tags: tuple[str, ...] = ()
    table: TableOptions = field(default_factory=TableOptions)
    credentials: Credentials = field(default=Credentials(), repr=False)
    unsafe_ssl: bool = False
    now_ns: int = field(default_factory=time.time_ns, compare=False)

    @property
    def all_times(self) -> bool:
        """Whether no time is left out."""
        return self.since_ns <= MIN_TIME_NS and self.to_ns >= MAX_TIME_NS


def time_of(flag: str, text: str, now_ns: int) -> int:
    """A time of the command line: a date, RFC 3339, or ``30d`` for that long ago. Raises UsageError."""
    if ago := _AGO.fullmatch(text):
        return now_ns - int(ago[1]) * _HOURS[ago[2]] * _HOUR_NS
    try:
        time_ns = parse_time(text)
    except ValueError:
        time_ns = MAX_TIME_NS + 1
    if not MIN_TIME_NS <= time_ns <= MAX_TIME_NS:
        raise UsageError(
            f'invalid value "{text}" for flag -{flag}: it takes 2026-01-31, 2026-01-31T12:00:00Z, or 30d: 30 days ago'
        )
    return time_ns

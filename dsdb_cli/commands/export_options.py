"""Parses the command line of `dsdb export`."""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from dsdb_cli.errors import UsageError
from dsdb_cli.exporting.ranges import TimeRange
from dsdb_cli.flags import Kind, Parsed, Value, parse_flags
from dsdb_cli.importing.options import parse_time_flag
from dsdb_cli.server.options import SERVER_FLAGS, ServerOptions, server_options
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS

EXPORT_FLAGS: Mapping[str, Kind] = {
    **SERVER_FLAGS,
    "database": Kind.TEXT,
    "policy": Kind.TEXT,
    "from": Kind.TEXT,
    "to": Kind.TEXT,
    "overwrite": Kind.SWITCH,
    "allow-stale": Kind.SWITCH,
    "no-escape": Kind.SWITCH,
}
FORMATS = ("lines", "csv", "parquet")


@dataclass(frozen=True, slots=True)
class ExportOptions:
    """The options of `dsdb export`. An empty ``database`` or ``policy`` selects all databases or retention policies."""

    server: ServerOptions
    target: str
    output_format: str
    database: str
    policy: str
    whole: TimeRange
    overwrite: bool
    allow_stale: bool
    escape_formulas: bool
    show_help: bool


def parse_export(args: Sequence[str], environ: Mapping[str, str]) -> ExportOptions:
    """Parse the arguments of ``dsdb export``. Flags may also follow the target. Raises UsageError."""
    values: dict[str, Value] = {}
    targets: list[str] = []
    unread = tuple(args)
    while unread:
        parsed = parse_flags(EXPORT_FLAGS, unread)
        values |= parsed.values
        targets += parsed.rest[:1]
        unread = parsed.rest[1:]
    parsed = Parsed(values, ())
    show_help = parsed.switch("h") or parsed.switch("help")
    if len(targets) != 1 and not show_help:
        raise UsageError(
            f"dsdb export takes one target, not {len(targets)}: a file, a directory, or - for standard output"
        )
    output_format = parsed.text("format", "lines")
    if output_format not in FORMATS:
        raise UsageError(f'invalid value "{output_format}" for flag -format: must be one of {", ".join(FORMATS)}')
    if parsed.switch("no-escape") and output_format != "csv":
        raise UsageError("-no-escape applies only to -format csv")
    now_ns = time.time_ns()
    first, last = parsed.text("from"), parsed.text("to")
    return ExportOptions(
        server=server_options(parsed, environ),
        target="".join(targets),
        output_format=output_format,
        database=parsed.text("database"),
        policy=parsed.text("policy"),
        whole=TimeRange(
            parse_time_flag("from", first, now_ns) if first else MIN_TIME_NS,
            parse_time_flag("to", last, now_ns) if last else MAX_TIME_NS + 1,
        ),
        overwrite=parsed.switch("overwrite"),
        allow_stale=parsed.switch("allow-stale"),
        escape_formulas=not parsed.switch("no-escape"),
        show_help=show_help,
    )

"""`dsdb export`: exports the cluster's data as line protocol, Parquet or CSV."""

from __future__ import annotations

import contextlib
import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from dsdb_cli.errors import UsageError
from dsdb_cli.exporting.catalog import as_classic_histograms, read_catalog
from dsdb_cli.exporting.csv_files import CsvFiles
from dsdb_cli.exporting.exporter import Exporter
from dsdb_cli.exporting.line_file import LineFile
from dsdb_cli.exporting.parquet_files import ParquetFiles
from dsdb_cli.exporting.ranges import TimeRange
from dsdb_cli.exporting.stale_results import StaleResults
from dsdb_cli.exporting.target import Target
from dsdb_cli.exporting.target_path import is_stream, new_directory, new_file
from dsdb_cli.flags import parse_interspersed
from dsdb_cli.importing.database_options import read_options
from dsdb_cli.importing.options import parse_time_flag
from dsdb_cli.importing.report import Report
from dsdb_cli.output.table import counted
from dsdb_cli.server.client import Client
from dsdb_cli.server.connect import open_client
from dsdb_cli.server.options import SERVER_FLAGS, ServerOptions, server_options
from dsdb_cli.server.rewrites import RewriteWatch, SourceRewritten
from dsdbd.model.summary_fields import intervals_in
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.text.flags import Kind

EXPORT_FLAGS: Mapping[str, Kind] = {
    **SERVER_FLAGS,
    "database": Kind.TEXT,
    "policy": Kind.TEXT,
    "from": Kind.TEXT,
    "to": Kind.TEXT,
    "overwrite": Kind.SWITCH,
    "allow-stale": Kind.SWITCH,
    "consistency": Kind.TEXT,
    "no-escape": Kind.SWITCH,
    "histograms": Kind.TEXT,
}
FORMATS = ("lines", "csv", "parquet")
USAGE = """\
Usage of dsdb export:
  dsdb export [flags] TARGET

Exports all or some of the cluster's points to TARGET. The output is renamed to TARGET when it is complete.

  -format 'lines'             one line protocol file, with statements that create the databases and retention
                              policies, for dsdb import and influx -import; compressed with gzip if the name ends
                              in .gz; use - for standard output
  -format 'parquet'           a directory with DATABASE/POLICY/MEASUREMENT/day=2026-01-31/*.parquet
  -format 'csv'               a directory with DATABASE/POLICY/MEASUREMENT.csv
  -database 'name'            export only this database
  -policy 'name'              export only this retention policy
  -from 'time', -to 'time'    start (inclusive) and end (exclusive) of the time range: 2026-01-31,
                              2026-01-31T12:00:00Z, or 30d for 30 days ago
  -overwrite                  replace an existing file
  -no-escape                  in CSV, do not put an apostrophe before strings that a spreadsheet would evaluate
  -histograms 'native'        export histograms only as they are stored, without the buckets that queries derive
                              (the default for line protocol)
  -histograms 'classic'       export each bucket as an ordinary series, and omit the native histograms
  -allow-stale                also export replicas that may have missed writes, if their other owners are unreachable
  -consistency 'one|quorum'   read consistency level (default: the READ CONSISTENCY of each retention policy)
  -host, -port, -username, -password, -ssl, -unsafeSsl
                              connection flags, as for the shell; connect to any node

Exit status: 0 success, 1 failure or an incomplete export, 2 invalid command line.
"""
_MAX_REPORTED_CAUSES = 20
_MAX_RESTARTS = 2
_REWRITTEN = "The export is incomplete, because {} during the export. Run it again when that change has finished."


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
    consistency: str
    escape_formulas: bool
    histograms: str
    show_help: bool


def parse_export(args: Sequence[str], environ: Mapping[str, str]) -> ExportOptions:
    """Parse the arguments of ``dsdb export``, raising UsageError if they are invalid.

    Flags may also follow the output path.
    """
    parsed = parse_interspersed(EXPORT_FLAGS, args)
    targets = parsed.rest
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
    consistency = parsed.text("consistency").lower()
    if consistency not in ("", "one", "quorum"):
        raise UsageError(f'invalid value "{consistency}" for flag -consistency: must be one or quorum')
    if consistency == "quorum" and parsed.switch("allow-stale"):
        raise UsageError("-allow-stale contradicts -consistency quorum: remove one of them")
    if (histograms := parsed.text("histograms")) not in ("", "native", "classic"):
        raise UsageError(f'invalid value "{histograms}" for flag -histograms: must be native or classic')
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
        consistency=consistency,
        escape_formulas=not parsed.switch("no-escape"),
        histograms=histograms,
        show_help=show_help,
    )


def run_export(args: Sequence[str], environ: Mapping[str, str]) -> int:
    """Run `dsdb export` and return the exit status."""
    options = parse_export(args, environ)
    if options.show_help:
        print(USAGE, end="")
        return 0
    client, _ = open_client(options.server)
    report = Report()
    try:
        for _ in range(0 if is_stream(options.target) else _MAX_RESTARTS):
            try:
                return _export(client, options, report)
            except SourceRewritten as error:
                if not error.is_routine:
                    raise
                report.say("Some of the data was downsampled during the export, so the export starts again.")
        return _export(client, options, report)
    finally:
        client.close()


def _export(client: Client, options: ExportOptions, report: Report) -> int:
    stale = StaleResults(options.allow_stale, options.consistency)
    with _target(options) as target:
        watch = RewriteWatch(client, *options.whole, _REWRITTEN).started(options.database, options.policy)
        catalog = read_catalog(client, options.database, options.policy, stale)
        if options.histograms == "classic":
            catalog = as_classic_histograms(catalog)
        database_options = read_options(client)
        watch.check(options.database, options.policy)
        points = Exporter(client.copy, target, report, stale, watch).export(catalog, database_options, options.whole)
    measurements = [one for policies in catalog.values() for policy in policies for one in policy.measurements]
    skipped = target.skipped if isinstance(target, LineFile) else Counter()
    written = f"{counted(points, 'point')} from {counted(len(measurements), 'measurement')}"
    report.say(f"{options.target}: {written} {'was' if points == 1 else 'were'} written.")
    if isinstance(target, LineFile) and not options.histograms and any(one.has_bucket_series for one in measurements):
        report.say(
            "Native histograms were exported in a form that only DSDB can read. To read their buckets in another "
            "program, add -histograms=classic, or use -format csv or parquet."
        )
    if not watch.marker:
        report.say("The export was not checked for concurrent rewrites and drops, which needs DSDB 0.4.0 on all nodes.")
    intervals = intervals_in({key for one in measurements for key, _ in one.fields})
    if any(bound % one for one in intervals for bound in options.whole if MIN_TIME_NS < bound <= MAX_TIME_NS):
        report.say(
            "Warning: -from or -to is inside a downsampling interval. A summary cannot be divided, so it was exported "
            "only if its last point is in the time range."
        )
    if stale.warning:
        report.say(f"The export may be incomplete: {stale.warning}.")
    for cause, count in skipped.most_common(_MAX_REPORTED_CAUSES):
        report.say(f"{counted(count, 'point')} {'was' if count == 1 else 'were'} not exported: {cause}.")
    if skipped:
        report.say(
            f"The export is missing {counted(skipped.total(), 'point')}. Use dsdb backup to save all points, or "
            "-format parquet to read them in other programs."
        )
    return 1 if skipped else 0


@contextlib.contextmanager
def _target(options: ExportOptions) -> Iterator[Target]:
    if options.output_format == "lines":
        with new_file(options.target, overwrite=options.overwrite) as file:
            lines = LineFile(file, packed=options.target.endswith(".gz"), adds_buckets=options.histograms == "classic")
            try:
                yield lines
            except BaseException:
                lines.mark_incomplete()
                raise
            if lines.skipped:
                lines.mark_incomplete()
    else:
        adds_buckets = options.histograms != "native"
        with new_directory(options.target) as directory:
            yield (
                ParquetFiles(directory, adds_buckets=adds_buckets)
                if options.output_format == "parquet"
                else CsvFiles(directory, escaped=options.escape_formulas, adds_buckets=adds_buckets)
            )

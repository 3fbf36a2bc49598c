"""`dsdb import`: copies what people bring into the cluster."""

from __future__ import annotations

import gc
import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from dsdb_cli.commands.import_options import ImportOptions, parse_import
from dsdb_cli.dispatch import become_daemon
from dsdb_cli.errors import ShellError, UsageError
from dsdb_cli.importing.copier import Copier
from dsdb_cli.importing.kinds import open_source
from dsdb_cli.importing.report import Report
from dsdb_cli.importing.saved_position import SavedPosition
from dsdb_cli.importing.source import Countable, Mistake, Note, Points
from dsdb_cli.importing.totals import compare
from dsdb_cli.server.client import Client, Credentials
from dsdb_cli.server.connect import ask, open_client
from dsdb_cli.terminal import shown_lines

USAGE = """\
Usage of dsdb import:
  dsdb import [flags] SOURCE...

Copies databases and points into the cluster. A SOURCE is recognised by its content:
  http://old:8086             a running InfluxDB 1.x or DSDB
  file                        line protocol, or what influx_inspect export writes; also packed with gzip
  table.csv                   a table with a header, also as spreadsheets save it, and answers of InfluxDB as CSV
  table.parquet               a Parquet file, or a directory of them
  directory                   a backup of InfluxDB 1.x (influxd backup), or its data directory while it is stopped
  /var/lib/dsdb/data          the data directory of a stopped DSDB node, its parent, a shard, or set-aside shards

Flags of what is read:
  -database 'name'            only this database; where the source names none, the one that gets the points
  -policy 'name'              the same for the retention policy
  -since 'time', -to 'time'   only points of this range: 2026-01-31, 2026-01-31T12:00:00Z, or 30d for 30 days ago
  -precision 'h|m|s|ms|u|ns'  unit of times that are numbers (default ns)
  -source-username 'name', -source-password 'password'
                              user of the server that is read; -source-password '' asks for the password;
                              also from DSDB_SOURCE_USERNAME and DSDB_SOURCE_PASSWORD

Flags for tables, where they do not show it themselves:
  -tags 'a,b'                 columns that are tags; the others are fields
  -measurement 'name'         measurement (default: the name of the file)
  -time 'column'              column with the times (default: the one that is called time, date, Zeit or the like)
  -timezone 'Europe/Berlin'   zone of times that name none (default UTC)
  -dates 'day-first|month-first', -decimal 'point|comma'
                              what 01/02/2026 and 1.234 mean
  -types 'a=float,b=string'   types of fields: float, integer, string or boolean
  -encoding 'name'            encoding of a text that is not Unicode (default cp1252)
  -dry-run                    say what would be written, and write nothing

Flags for the directories of a DSDB node; import all replicas with one command:
  -wal-dir 'path|none'        WAL directory (default: found next to the data directory); none if it is lost
  -meta-dir 'path|none'       metadata directory (default: found next to the data directory); none to ignore it
  -newdb 'name'               import the database given by -database under this name
  -force                      also import shards whose points may have been dropped or deleted since

Flags of what is written:
  -pps 'number'               points per second (default 0: as fast as it can)
  -consistency 'any|one|quorum|all'
                              owners that must confirm a write (default any; quorum for the directories of a node)
  -host, -port, -username, -password, -ssl, -unsafeSsl
                              the cluster, as for the shell

An import that breaks off goes on from there when the same command is given again.
Exit status: 0 everything is stored, 1 something was left out or failed, 2 wrong command line.
"""
_DIRECTORY = "~/.dsdb_imports"
_COLLECTED_OBJECTS = 1_000_000
"""Rows are many small lists that no cycle holds: looking through them takes a third of the processor time."""
_LOGIN = re.compile(r"//[^/]*@")


def run_import(words: Sequence[str], environ: Mapping[str, str]) -> int:
    """Copy each source in turn; returns the exit status."""
    options = parse_import(words, environ)
    if options.show_help:
        print(USAGE, end="")
        return 0
    if options.reads_nodes:
        # Only the daemon's program contains the storage engine.
        become_daemon(["import", *words])
    gc.set_threshold(_COLLECTED_OBJECTS)
    if options.ask_source_password:
        credentials = Credentials(options.source.credentials.username, ask("password of the source: ", True))
        options = replace(options, source=replace(options.source, credentials=credentials))
    if options.dry_run:
        return 1 if sum([_try_out(location, options) for location in options.locations]) else 0
    client, _ = open_client(options.server)
    try:
        return 1 if sum([_copy(client, location, options) for location in options.locations]) else 0
    finally:
        client.close()


def _try_out(location: str, options: ImportOptions) -> int:
    """Read a source and write nothing; returns how much would be left out."""
    report, points, mistakes = Report(), 0, 0
    for item in open_source(location, options.source).read():
        if isinstance(item, Points):
            points += item.count
        elif isinstance(item, Mistake):
            mistakes += 1
            report.mistake(item.place, item.cause)
        else:
            report.say(item.text if isinstance(item, Note) else item.statement)
    report.finish()
    report.say(f"{location}: {points:,} points would be stored, {mistakes:,} left out. Nothing was written.")
    return mistakes


def _copy(client: Client, location: str, options: ImportOptions) -> int:
    """Copy one source; returns how much was left out."""
    source = open_source(location, options.source)
    location = _LOGIN.sub("//", location)
    if location.rstrip("/") == client.endpoint.url:
        raise UsageError(f"{location} is the cluster itself: -host names the one that gets the points")
    report = Report()
    saved = SavedPosition(Path(_DIRECTORY).expanduser(), _key(client, location, options))
    copier = Copier(client, options.copy, saved, report)
    try:
        done = copier.copy(source)
    except (ShellError, KeyboardInterrupt) as error:
        report.finish()
        if not copier.progress.stored:
            raise
        report.say(error.message if isinstance(error, ShellError) else "Interrupted.")
        report.say(f"{location}: {copier.progress.stored:,} points are stored; the same command goes on from there.")
        report.say(f"How far it is stands in {saved.path}.")
        if isinstance(error, ShellError):
            return 1
        raise
    report.finish()
    different = 0
    if isinstance(source, Countable):
        lines, different = compare(client, source.totals())
        if lines:
            print(shown_lines("\n".join(lines)))
    report.say(f"{location}: {done.stored:,} points are stored, {done.left_out:,} left out.")
    return done.left_out + different


def _key(client: Client, location: str, options: ImportOptions) -> tuple[str, ...]:
    """Everything that decides what is read and where it goes; a file that has changed is another one."""
    path = Path(location).expanduser()
    version = ""
    if path.exists():
        status = path.stat()
        location, version = str(path.resolve()), f"{status.st_size} {status.st_mtime_ns}"
    source = options.source
    return (
        client.endpoint.url,
        location,
        version,
        source.database,
        source.retention_policy,
        f"{source.since_ns} {source.to_ns}",
        source.precision,
        source.measurement,
        ",".join(source.tags),
        str(source.table),
    )

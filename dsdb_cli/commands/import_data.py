"""`dsdb import`: loads data from files, directories and other servers into the cluster."""

from __future__ import annotations

import functools
import gc
import signal
import sys
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from dataclasses import replace

from dsdb_cli.commands.import_options import ImportOptions, parse_import
from dsdb_cli.dispatch import exec_daemon
from dsdb_cli.errors import ShellError
from dsdb_cli.importing.cluster_target import ClusterTarget
from dsdb_cli.importing.dry_run import dry_run
from dsdb_cli.importing.import_run import import_source
from dsdb_cli.server.client import Client, Credentials
from dsdb_cli.server.connect import open_client, prompt_user

USAGE = """\
Usage of dsdb import:
  dsdb import [flags] SOURCE...

Copies databases and points into the cluster. The type of each SOURCE is detected from its content:
  http://old:8086             a running InfluxDB 1.x, InfluxDB 2.x or DSDB
  http://old:9090             a running Prometheus or VictoriaMetrics, or a server with their query API, such as Thanos
  metrics.txt                 OpenMetrics or Prometheus' text format, optionally compressed with gzip
  file                        line protocol or the output of influx_inspect export, optionally compressed with gzip
  table.csv                   a table with a header, such as a spreadsheet export or InfluxDB query results as CSV
  table.json                  JSON or JSON Lines
  table.xlsx                  a workbook: xlsx, xlsb, xls or ods
  table.parquet               a Parquet file, or a directory of Parquet files
  directory                   a backup of InfluxDB 1.x or 2.x, or the data directory of a stopped InfluxDB
  folder, files.zip           a folder of such files, or a zip, tar, xz or bzip2 file
  /var/lib/dsdb/data          the data directory of a stopped DSDB node, its parent, a shard, or set-aside shards

Source flags:
  -database 'name'            import only this database; the target database if the source does not specify one
  -policy 'name'              import only this retention policy; the target if the source does not specify one
  -since 'time', -to 'time'   import only this time range: 2026-01-31, 2026-01-31T12:00:00Z, or 30d for 30 days ago
  -exclude 'a.csv,old*'       files to leave out of a folder or an archive
  -precision 'h|m|s|ms|u|ns'  unit of numeric timestamps (default ns; s for OpenMetrics, ms for Prometheus text)
  -source-username 'name', -source-password 'password'
                              credentials for the source server; -source-password '' prompts for the password;
                              also read from DSDB_SOURCE_USERNAME and DSDB_SOURCE_PASSWORD

Flags for InfluxDB 2.x:
  -source-token 'token'       API token for the source server; also read from DSDB_SOURCE_TOKEN
  -source-org 'name'          import only the organization with this name or ID
  -database-prefix 'text'     add this prefix to the name of each database, to keep organizations apart

Flags for Prometheus metrics, which also need -database:
  -match 'selector'           import only these series, such as {job="node"}
  -labels 'a=x,b=y'           add these labels to the series that do not have them, like external labels
  -drop-labels 'a,b'          remove these labels first; each must have only one value
  -source-header 'header'     HTTP header for the source server, such as Authorization: Bearer TOKEN;
                              also read from DSDB_SOURCE_HEADER

Flags for tables; each one overrides what is detected:
  -no-detection               take the time, tags, types and units only from the flags that -dry-run prints
  -tags 'a,b'                 columns that are tags; the other columns are fields
  -keep-all                   keep rows with the same time and tags, and number them in the tag occurrence
  -keep-last                  discard all but the last of such rows, and report how many are discarded
  -measurement 'name'         measurement (default: the name of the file)
  -file-tag 'name'            store the name of each file in this tag
  -sheet 'a,b'                sheets of a workbook to import (default: all visible sheets with data)
  -sheet-tag 'name'           store the name of each sheet in this tag
  -unpivot 'field'            if times run across the columns, store each cell at its own time in this field
  -unpivot-start 'time'       where ambiguous headings start: 00:00, 2025, same-year or previous-year
  -time 'column', -time 'Date,Time'
                              the column or columns that contain the time
  -time-parts 'date,clock'    what each of these columns contains, as printed by -dry-run
  -time-format '%d.%m.%Y %H:%M'
                              format of the time, as for strptime; excel for day numbers, year for decimal years
  -period '30m'               the last column of -time numbers periods of this length, from 1 at midnight
  -timezone 'Europe/Berlin'   time zone or UTC offset of timestamps without a zone (default UTC)
  -repeated-hour 'first|second'
                              which hour is meant when the clocks go back, if the order of rows does not show it
  -dates 'day-first|month-first|year-first', -decimal 'point|comma'
                              how to read 01/02/26 and 1.234
  -types 'a=float,b=string'   field types: float, integer, string or boolean
  -units 'power=W,cpu=1'      units in which cells such as 1.2 kW and 250m are stored; 1 for plain numbers
  -missing '-999,ERR'         additional cell contents that mean "no value"
  -fill-down 'Date,room'      columns in which an empty cell repeats the cell above it
  -header 'line'              line of the header, or lines such as 1-3; 0 or a list of column names if there is none
  -delimiter 'character'      column delimiter; also tab or space
  -encoding 'name'            encoding of a file that is not Unicode (default cp1252)
  -records 'path'             keys that lead to the records in JSON, such as data.hourly; * matches any key

Flags for the directories of a DSDB node; import all replicas with one command:
  -wal-dir 'path|none'        WAL directory (default: found next to the data directory); none if it is lost
  -meta-dir 'path|none'       metadata directory (default: found next to the data directory); none to ignore it
  -newdb 'name'               import the database given by -database under this name
  -force                      also import shards whose points may have been dropped or deleted since

Write flags:
  -dry-run                    print the layout and its flags, the time range and three sample points; write nothing
  -pps 'number'               maximum points per second (default 0: unlimited)
  -consistency 'any|one|quorum|all'
                              write consistency level (default any; quorum for the directories of a node)
  -host, -port, -username, -password, -ssl, -unsafeSsl
                              connection flags for the target cluster, as for the shell

Rerun the same command to resume an interrupted import. At the end, the import queries the cluster to verify it.
Exit status: 0 everything is stored, 1 something was rejected, is missing or failed, 2 invalid command line.
"""
_GC_THRESHOLD = 1_000_000
"""The garbage collection threshold during an import.

Rows are small lists without cycles, and scanning them for garbage would otherwise take a third of the CPU time.
"""


def run_import(args: Sequence[str], environ: Mapping[str, str]) -> int:
    """Import each source in turn and return the exit status."""
    options = parse_import(args, environ)
    if options.show_help:
        print(USAGE, end="")
        return 0
    if options.reads_nodes:
        # Only the daemon executable contains the storage engine.
        exec_daemon(["import", *args])
    # Handle SIGTERM, from a service manager or a timeout, like Ctrl-C: print the report and save the position.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    gc.set_threshold(_GC_THRESHOLD)
    if options.ask_source_password:
        credentials = Credentials(options.source.credentials.username, prompt_user("source password: ", True))
        options = replace(options, source=replace(options.source, credentials=credentials))
    if options.dry_run:
        return _dry_run(options)
    client, _ = open_client(options.server)
    try:
        results = [import_source(client, location, options.source, options.copy) for location in options.locations]
        return 0 if all(results) else 1
    finally:
        client.close()


def _dry_run(options: ImportOptions) -> int:
    """Preview each source. The cluster is contacted only for the field types of a table, and need not answer."""
    with ExitStack() as stack:

        @functools.cache
        def connect() -> Client | None:
            try:
                client, _ = open_client(options.server)
            except ShellError:
                print(
                    "No cluster answers, so the types and scales of existing fields are not checked.", file=sys.stderr
                )
                return None
            stack.callback(client.close)
            return client

        results = [
            dry_run(location, ClusterTarget(connect, options.source).source_options()) for location in options.locations
        ]
    return 0 if all(results) else 1

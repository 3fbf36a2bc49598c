"""Parses the command lines of `dsdb report` and `dsdb doctor`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

import msgspec

from dsdb_cli.errors import UsageError
from dsdb_cli.flags import parse_flags, parse_interspersed
from dsdb_cli.server.options import SERVER_FLAGS, ServerOptions, reject_arguments, server_options, text_or_json
from dsdbd.config import Flags
from dsdbd.text.flags import Kind

LOG_FILE = Path("/var/log/dsdb/dsdb.log")
REPORT_FLAGS: Mapping[str, Kind] = {
    **{name: kind for name, kind in SERVER_FLAGS.items() if name != "format"},
    "config": Kind.TEXT,
    "log": Kind.TEXT,
    "anonymous": Kind.SWITCH,
}
DOCTOR_FLAGS: Mapping[str, Kind] = {
    "config": Kind.TEXT,
    "join": Kind.TEXT,
    "hostname": Kind.TEXT,
    "format": Kind.TEXT,
    "h": Kind.SWITCH,
    "help": Kind.SWITCH,
}

REPORT_USAGE = f"""\
Usage of dsdb report:
  dsdb report [flags] FILE

Collects diagnostics for a bug report into the new archive FILE: cluster status, configuration, log, metrics, versions
and sizes. FILE is a tar archive if its name ends in .tar.gz or .tgz, and a zip archive otherwise. Passwords, tokens,
keys and points are omitted. The command lists what was collected and what is missing. If the node is unreachable, it
collects what is available on this host.

  -host HOST:PORT    the node to query (default localhost:8088)
  -username, -password, -ssl, -unsafeSsl
                     connection flags, as for the shell; use an administrator if authentication is enabled
  -anonymous         replace addresses and the names of databases, measurements, users and hosts
  -config FILE       the local node's configuration (default: from the service, or from the node on port 8088)
  -log FILE          the local node's log (default: {LOG_FILE}, or the journal)
"""
DOCTOR_USAGE = """\
Usage of dsdb doctor:
  dsdb doctor [flags]

Checks this host and its node for problems, whether or not the node is running, and suggests fixes.
It changes nothing. Run it as root or as the node's account, so that it can read the node's directories.

  -config FILE       the node's configuration (default: from the service, or from the node on port 8088)
  -join ADDRESSES, -hostname NAME
                     as for the daemon
  -format text|json  output format (default text)

Exit status: 0 no problems, 1 something needs attention, 2 invalid configuration or command line.
"""


class ReportOptions(msgspec.Struct, frozen=True):
    """The options of `dsdb report`."""

    server: ServerOptions
    path: Path
    config: Path | None
    log: Path
    anonymous: bool


class DoctorOptions(msgspec.Struct, frozen=True):
    """The options of `dsdb doctor`."""

    config: Path | None
    flags: Flags
    output_format: str


def parse_report(args: Sequence[str], environ: Mapping[str, str]) -> ReportOptions | None:
    """Parse the arguments of ``dsdb report``, or return None if they request help. Raises UsageError."""
    parsed = parse_interspersed(REPORT_FLAGS, args)
    files = parsed.rest
    if parsed.switch("h") or parsed.switch("help"):
        return None
    if len(files) != 1 or not files[0]:
        raise UsageError("specify the name of one new file, such as report.zip")
    return ReportOptions(
        server_options(parsed, environ),
        Path(files[0]),
        _path(parsed.text("config")),
        _path(parsed.text("log")) or LOG_FILE,
        parsed.switch("anonymous"),
    )


def parse_doctor(args: Sequence[str]) -> DoctorOptions | None:
    """Parse the arguments of ``dsdb doctor``, or return None if they request help. Raises UsageError."""
    parsed = parse_flags(DOCTOR_FLAGS, args)
    if parsed.switch("h") or parsed.switch("help"):
        return None
    reject_arguments(parsed)
    output_format = text_or_json(parsed, "doctor")
    return DoctorOptions(
        _path(parsed.text("config")), Flags(parsed.text("join"), parsed.text("hostname")), output_format
    )


def _path(text: str) -> Path | None:
    return Path(text) if text else None

"""Command lines of `dsdb report` and `dsdb doctor`, parsed into options."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

import msgspec

from dsdb_cli.errors import UsageError
from dsdb_cli.flags import Kind, Parsed, Value, parse_flags
from dsdb_cli.server.options import SERVER_FLAGS, ServerOptions, refuse_arguments, server_options, text_or_json
from dsdbd.config import Flags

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

Packs what a question to others needs into the new archive FILE, as tar where its name ends in .tar.gz or .tgz, else as
zip: the state of the cluster, configuration, log, metrics, versions, sizes. Passwords, tokens, keys and points are left
out. It prints what is in it, and what is missing. Where no node answers, it takes what is on this machine.

  -host HOST:PORT    the node that is asked (localhost:8088)
  -username, -password, -ssl, -unsafeSsl
                     as of the shell; an administrator, where the cluster asks for users
  -anonymous         replace names of databases, measurements, users and hosts, and addresses
  -config FILE       configuration of the node on this machine (that of the service, else of the node at port 8088)
  -log FILE          its log ({LOG_FILE}, else the journal)
"""
DOCTOR_USAGE = """\
Usage of dsdb doctor:
  dsdb doctor [flags]

Measures what the node on this machine has against what it needs, whether it runs or not, and says what to change.
It changes nothing. Run it as root or as the account of the node, who may read its directories.

  -config FILE       configuration of the node (that of the service, else of the node at port 8088)
  -join ADDRESSES, -hostname NAME
                     as of the daemon
  -format text|json  (text)

Exit status: 0 all is well, 1 something needs attention, 2 the configuration or the command line has mistakes.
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


def parse_report(words: Sequence[str], environ: Mapping[str, str]) -> ReportOptions | None:
    """Parse the arguments of ``dsdb report``, or return None if they request help. Raises UsageError."""
    values: dict[str, Value] = {}
    files: list[str] = []
    unread = tuple(words)
    while unread:
        parsed = parse_flags(REPORT_FLAGS, unread)
        values |= parsed.values
        files += parsed.rest[:1]
        unread = parsed.rest[1:]
    parsed = Parsed(values, ())
    if parsed.switch("h") or parsed.switch("help"):
        return None
    if len(files) != 1 or not files[0]:
        raise UsageError("dsdb report needs the name of one new file, such as report.zip")
    return ReportOptions(
        server_options(parsed, environ),
        Path(files[0]),
        _path(parsed.text("config")),
        _path(parsed.text("log")) or LOG_FILE,
        parsed.switch("anonymous"),
    )


def parse_doctor(words: Sequence[str]) -> DoctorOptions | None:
    """Parse the arguments of ``dsdb doctor``, or return None if they request help. Raises UsageError."""
    parsed = parse_flags(DOCTOR_FLAGS, words)
    if parsed.switch("h") or parsed.switch("help"):
        return None
    refuse_arguments(parsed)
    output_format = text_or_json(parsed, "doctor")
    return DoctorOptions(
        _path(parsed.text("config")), Flags(parsed.text("join"), parsed.text("hostname")), output_format
    )


def _path(text: str) -> Path | None:
    return Path(text) if text else None

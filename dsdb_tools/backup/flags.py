"""Parses the command lines of `dsdb backup` and `dsdb restore`."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime

import msgspec

from dsdb_cli.errors import ShellError, UsageError
from dsdb_cli.flags import parse_flags
from dsdb_cli.server.options import SERVER_FLAGS, ServerOptions, server_options
from dsdbd.config.values import parse_duration, parse_size
from dsdbd.coordinator.backup.manifest import Scope
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.text.bucket_address import is_bucket, parse_bucket
from dsdbd.text.flags import Kind, Parsed

_SERVER: Mapping[str, Kind] = {name: kind for name, kind in SERVER_FLAGS.items() if name != "format"}
_SCOPE: Mapping[str, Kind] = {"database": Kind.TEXT, "retention": Kind.TEXT, "shard": Kind.INTEGER}
BACKUP_FLAGS: Mapping[str, Kind] = {
    **_SERVER,
    **_SCOPE,
    "since": Kind.TEXT,
    "full": Kind.SWITCH,
    "rate": Kind.TEXT,
    "keep": Kind.INTEGER,
    "stale": Kind.SWITCH,
    "after": Kind.TEXT,
    "quick": Kind.SWITCH,
    "every": Kind.TEXT,
}
RESTORE_FLAGS: Mapping[str, Kind] = {
    **_SERVER,
    **_SCOPE,
    "newdb": Kind.TEXT,
    "number": Kind.TEXT,
    "consistency": Kind.TEXT,
    "list": Kind.SWITCH,
    "verify": Kind.SWITCH,
    "at": Kind.TEXT,
    "metadir": Kind.TEXT,
    "datadir": Kind.TEXT,
}

_COMMON_USAGE = """\
  -host HOST:PORT    any node of the cluster, or a comma-separated list for failover (default localhost:8088)
  -username, -password, -ssl, -unsafeSsl
                     connection flags, as for the shell; DSDB_USERNAME and DSDB_PASSWORD are also read
"""
BACKUP_USAGE = (
    """\
Usage of dsdb backup:
  dsdb backup [flags] PATH

Backs up all or part of a running cluster to the directory PATH or to s3://BUCKET/PATH. If the destination already
contains backups, the new backup is incremental and shares their unchanged files.

"""
    + _COMMON_USAGE
    + """\
  -database NAME     back up only this database
  -retention NAME    back up only this retention policy of the database
  -shard ID          back up only this shard
  -since TIME        skip files written before TIME (RFC 3339) that are not already in PATH
  -full              copy every file, even if PATH already has it
  -rate SIZE         maximum bytes per second, such as 100m (default 20m, minimum 64k); 0: no limit
  -keep N            afterwards, keep only the newest N backups of the same scope, and the files that they use
  -every DURATION    with -keep, count one backup per DURATION, such as 24h; others are kept for twice DURATION
  -quick             verify only the newly copied files, not the files shared with earlier backups
  -after TIME        fail unless PATH contains a backup from TIME or later; this detects an unmounted disk
  -stale             use HOST's local metadata, even if a majority of the meta nodes is not reachable
"""
)
RESTORE_USAGE = (
    """\
Usage of dsdb restore:
  dsdb restore [flags] PATH

Restores all or part of the newest backup in the directory PATH or in s3://BUCKET/PATH into a running cluster.

"""
    + _COMMON_USAGE
    + """\
  -database NAME     restore only this database
  -newdb NAME        restore the database under this name
  -retention NAME    restore only this retention policy of the database
  -shard ID          restore only this shard
  -number NN         restore the backup meta.NN instead of the newest backup
  -at TIME           restore the data as of TIME (RFC 3339), which may be between two backups
  -consistency any|one|quorum|all
                     write consistency level (default quorum)
  -list              list the backups in PATH; restore nothing
  -verify            verify the backup against its digests; restore nothing
"""
)
DEFAULT_RATE_BYTES = 20 << 20
"""The default backup rate.

Each megabyte costs a node about 20 ms of CPU time, so this rate uses at most half a core.
"""
_MIN_RATE_BYTES = 64 << 10
"""The minimum backup rate. With a slower download, the shard owner's lease on the files could expire."""
_CONSISTENCIES = ("any", "one", "quorum", "all")
_TIME = re.compile(r"(\d{4}-\d\d-\d\d)[Tt ](\d\d:\d\d(?::\d\d)?)(?:(?<=:\d\d:\d\d)\.(\d{1,9}))?([Zz]|[+-]\d\d:\d\d)?")


class BackupOptions(msgspec.Struct, frozen=True):
    """The options of `dsdb backup`.

    ``since_ns`` is None without ``-since``. ``rate_bytes`` is the limit in bytes per second, or 0 for no limit.
    ``keep`` is the number of backups of the same databases, retention policy or shard to keep, or 0 to keep all; at
    most one backup per ``every_ns`` interval counts towards it. ``stale`` allows using one node's metadata without a
    quorum. If ``after_ns`` is set, the destination must already contain a backup taken at or after that time.
    """

    server: ServerOptions
    scope: Scope
    destination: str
    since_ns: int | None
    full: bool
    rate_bytes: int = DEFAULT_RATE_BYTES
    keep: int = 0
    stale: bool = False
    after_ns: int | None = None
    is_quick: bool = False
    every_ns: int = 0


class RestoreOptions(msgspec.Struct, frozen=True):
    """The options of `dsdb restore`.

    ``number`` selects the backup, or is None for the newest. If ``lists`` or ``verifies`` is set, the backups are only
    read and no cluster is needed. ``at_ns`` is the target time of a point-in-time restore.
    """

    server: ServerOptions
    scope: Scope
    destination: str
    new_database: str
    number: int | None
    consistency: str
    lists: bool = False
    verifies: bool = False
    at_ns: int | None = None


def parse_backup(args: Sequence[str], environ: Mapping[str, str]) -> BackupOptions | None:
    """Parse the arguments of ``dsdb backup``, or return None if they request help. Raises ShellError."""
    parsed = parse_flags(BACKUP_FLAGS, args)
    if parsed.switch("h") or parsed.switch("help"):
        return None
    destination = _destination(parsed, "backup destination path required")
    since, after = parsed.text("since"), parsed.text("after")
    return BackupOptions(
        server_options(parsed, environ),
        _scope(parsed),
        destination,
        parse_time("since", since) if since else None,
        parsed.switch("full"),
        _rate(parsed),
        _keep(parsed),
        parsed.switch("stale"),
        parse_time("after", after) if after else None,
        parsed.switch("quick"),
        _every(parsed),
    )


def parse_restore(args: Sequence[str], environ: Mapping[str, str]) -> RestoreOptions | None:
    """Parse the arguments of ``dsdb restore``, or return None if they request help. Raises ShellError."""
    parsed = parse_flags(RESTORE_FLAGS, args)
    if parsed.switch("h") or parsed.switch("help"):
        return None
    destination = _destination(parsed, "path with backup files required")
    for flag in ("metadir", "datadir"):
        if parsed.text(flag):
            raise UsageError(
                f"-{flag}: a backup is restored into a running cluster, not into the directories of a stopped "
                "node. Start the nodes (one new node is enough), omit -metadir and -datadir, and select a node "
                "with -host."
            )
    scope = _scope(parsed)
    if scope.shard and not scope.database:
        raise ShellError("-database is required to restore shard")
    if scope.shard and not scope.retention:
        raise ShellError("-retention is required to restore shard")
    if scope.retention and not scope.database:
        raise ShellError("-database is required to restore retention policy")
    if parsed.text("newdb") and not scope.database:
        raise ShellError("-database is required to restore under a new name")
    number = parsed.text("number")
    if number and not (number.isascii() and number.isdecimal()):
        raise UsageError(f'invalid value "{number}" for flag -number: expected a backup number (the NN in meta.NN)')
    at = parsed.text("at")
    if at and number:
        raise UsageError("-at and -number both select a backup: use only one of them")
    consistency = parsed.text("consistency", "quorum") or "quorum"
    if consistency not in _CONSISTENCIES:
        raise UsageError(f'invalid value "{consistency}" for flag -consistency: use {", ".join(_CONSISTENCIES)}')
    return RestoreOptions(
        server_options(parsed, environ),
        scope,
        destination,
        parsed.text("newdb"),
        int(number) if number else None,
        consistency,
        parsed.switch("list"),
        parsed.switch("verify"),
        parse_time("at", at) if at else None,
    )


def parse_time(flag: str, text: str) -> int:
    """Parse an RFC 3339 timestamp into nanoseconds. Seconds are optional, and the default zone is UTC.

    Raises UsageError if the timestamp is invalid.
    """
    found = _TIME.fullmatch(text)
    try:
        if found is None:
            raise ValueError(text)
        zone = (found[4] or "Z").upper()
        moment = datetime.fromisoformat(f"{found[1]}T{found[2]}{'+00:00' if zone == 'Z' else zone}")
    except ValueError as error:
        raise UsageError(
            f'invalid value "{text}" for flag -{flag}: expected a timestamp such as 2016-02-01T00:00:00Z'
        ) from error
    whole_s = (moment - datetime(1970, 1, 1, tzinfo=UTC)) // (datetime.resolution * 1_000_000)
    since_ns = whole_s * 10**9 + int((found[3] or "").ljust(9, "0"))
    if not MIN_TIME_NS <= since_ns <= MAX_TIME_NS:
        raise UsageError(f'invalid value "{text}" for flag -{flag}: the year is out of range')
    return since_ns


def _rate(parsed: Parsed) -> int:
    text = parsed.text("rate")
    if not text:
        return DEFAULT_RATE_BYTES
    try:
        rate_bytes = parse_size(text)
    except ValueError as error:
        raise UsageError(f'invalid value "{text}" for flag -rate: {error}') from error
    if 0 < rate_bytes < _MIN_RATE_BYTES:
        raise UsageError(
            f'invalid value "{text}" for flag -rate: the minimum is 64k, because the lease on the files could '
            "expire during a slower backup"
        )
    return rate_bytes


def _keep(parsed: Parsed) -> int:
    keep = parsed.integer("keep")
    if keep < 0 or (keep == 0 and "keep" in parsed.values):
        raise UsageError(
            f'invalid value "{keep}" for flag -keep: must be at least 1, because the count includes the new backup'
        )
    if keep and parsed.text("since"):
        raise UsageError(
            "-keep cannot be combined with -since, because a backup that skips files cannot replace older backups"
        )
    return keep


def _every(parsed: Parsed) -> int:
    text = parsed.text("every")
    if text and not parsed.integer("keep"):
        raise UsageError("-every requires -keep")
    try:
        return int(parse_duration(text) * 1e9) if text else 0
    except ValueError as error:
        raise UsageError(f'invalid value "{text}" for flag -every: {error}') from error


def _destination(parsed: Parsed, missing: str) -> str:
    """Return the destination argument, a directory or an S3 address. Raises ShellError or UsageError."""
    if not parsed.rest or not parsed.rest[0]:
        raise ShellError(missing)
    if len(parsed.rest) > 1:
        after = next((word for word in parsed.rest[1:] if word.startswith("-")), "")
        raise ShellError(
            f"flags must precede the backup path: move {after}" if after else "only one backup path allowed"
        )
    text = parsed.rest[0]
    if is_bucket(text):
        try:
            parse_bucket(text)
        except ValueError as error:
            raise UsageError(f"invalid bucket address: {error}") from None
    return text


def _scope(parsed: Parsed) -> Scope:
    shard = parsed.integer("shard")
    if shard < 0 or (shard == 0 and "shard" in parsed.values):
        raise UsageError(f'invalid value "{shard}" for flag -shard: shard IDs start at 1')
    return Scope(parsed.text("database"), parsed.text("retention"), shard)

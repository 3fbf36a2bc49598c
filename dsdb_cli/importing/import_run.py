"""Imports one source: decides whether to resume, copies the points, verifies them and reports the result."""

from __future__ import annotations

import functools
import hashlib
import re
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from dsdb_cli.errors import BadResponse, RequestRejected, ShellError, UsageError
from dsdb_cli.importing.cluster_target import ClusterTarget, policy_duration_ns
from dsdb_cli.importing.copier import Copier, CopyOptions
from dsdb_cli.importing.definitions import records_of
from dsdb_cli.importing.kinds import open_source, reject_deep_folders
from dsdb_cli.importing.options import BucketOptions, MetricOptions, SourceOptions
from dsdb_cli.importing.reconciling.ledger import Ledger
from dsdb_cli.importing.report import Report, summary
from dsdb_cli.importing.saved_position import Progress, SavedPosition, table_key
from dsdb_cli.importing.source import Countable, Points, Source, Windowed
from dsdb_cli.importing.totals import compare, holds_earlier_part
from dsdb_cli.output.table import counted
from dsdb_cli.server.client import Client
from dsdb_cli.server.rewrites import SourceRewritten
from dsdb_cli.terminal import shown_lines

_LOGIN = re.compile(r"//[^/]*@")


def shown_location(location: str) -> str:
    """Return the location of a source without the credentials that a URL may contain."""
    return _LOGIN.sub("//", location)


def import_source(client: Client, location: str, options: SourceOptions, copy: CopyOptions) -> bool:
    """Import one source and return True if all of its points were stored.

    Raises ShellError if the import fails before anything is written.
    """
    name = shown_location(location)
    if name.rstrip("/") in (endpoint.url for endpoint in client.endpoints):
        raise UsageError(
            f"{name} is the destination cluster itself: use -host to specify the cluster that receives the points"
        )
    reject_deep_folders(location)
    saved = SavedPosition(_key(client, name, options))
    start = saved.load()
    target = ClusterTarget(lambda: client, options)
    options = target.source_options()
    # If the user may not read the duration, the cluster rejects expired points instead.
    metrics = replace(options.metrics, retention_ns=functools.partial(policy_duration_ns, client, options, "duration"))
    buckets = replace(
        options.buckets,
        existing=functools.cache(lambda: records_of(client, "SHOW BUCKETS")),
        tokens=lambda: records_of(client, "SHOW TOKENS"),
        requires_login=bool(client.credentials.header()),
    )
    source = open_source(location, replace(options, now_ns=start.started_ns, metrics=metrics, buckets=buckets))
    return _Run(client, name, source, saved).run(start, copy, target.save_readings)


class _Run:
    """One attempt to import a source and verify the result.

    An InfluxDB server or directory is verified against its own value counts and sums, and other sources against the
    points that were sent.
    """

    def __init__(self, client: Client, name: str, source: Source, saved: SavedPosition) -> None:
        self._client = client
        self._name = name
        self._source = source
        self._saved = saved
        self._ledger = Ledger()
        self._report = Report()

    def run(self, start: Progress, options: CopyOptions, after_writes: Callable[[], None]) -> bool:
        """Copy and verify the source. Return True if all of its points are stored.

        ``after_writes`` is called if points may have been written, also when the import is interrupted.
        """
        ledger = None if isinstance(self._source, Countable) else self._ledger
        copier = Copier(self._client, options, self._saved, self._report, ledger)
        start = self._check_resume(start)
        try:
            copier.copy(self._source, start)
        except (ShellError, KeyboardInterrupt) as error:
            self._report.finish()
            if not copier.progress.accepted and not (copier.unconfirmed and _may_have_written(error)):
                raise
            after_writes()
            self._report_stop(error, copier)
            if isinstance(error, ShellError):
                return False
            raise
        self._report.finish()
        after_writes()
        progress = copier.progress
        try:
            is_verified = self._verify(progress)
        except ShellError as error:
            self._print(summary(progress, "accepted"))
            self._print(f"warning: the stored points could not be verified: {error.message}")
            # Verification is optional: an import needs only the WRITE privilege, and the server may not support Arrow.
            is_verified = ledger is not None and isinstance(error, BadResponse)
        return is_verified and not progress.rejected and not progress.errors

    def _check_resume(self, start: Progress) -> Progress:
        """Return an interrupted import's progress if the cluster still has its points, and otherwise empty progress."""
        if not start.position or not start.accepted:
            return Progress(started_ns=start.started_ns)
        rows = counted(start.accepted, "row")
        self._print(f"an earlier import stopped after {rows}. Checking that the imported rows are still stored.")
        reason = "the cluster no longer has all of these rows"
        try:
            if self._holds_earlier_part(start):
                self._print(f"resuming after {rows}. To start over instead, delete {self._saved.path}.")
                return start
        except (RequestRejected, BadResponse) as error:
            reason = f"the check failed ({error.message})"
        self._print(f"{reason}, so the import starts from the beginning.")
        self._saved.clear()
        return Progress(started_ns=start.started_ns)

    def _holds_earlier_part(self, start: Progress) -> bool:
        if isinstance(self._source, Countable):
            return holds_earlier_part(self._client, self._source, start.position)
        if isinstance(self._source, Windowed):
            for points in self._source.spot_check(start.position):
                self._ledger.add(points)
            count = self._ledger.count_stored(self._client, start.rejected_points, ())
            return count.found >= max(1, count.sent - start.rejected_points) and not (count.warning or start.missing)
        for item in self._source.read():
            if isinstance(item, Points):
                self._ledger.add(item)
                if item.position == start.position:
                    count = self._ledger.count_stored(self._client, start.rejected_points, ())
                    return count.sent - count.found <= start.rejected_points and not count.warning
        return False

    def _verify(self, progress: Progress) -> bool:
        """Print the final report and return True if the cluster has every accepted point.

        Raises ShellError if verification cannot be completed.
        """
        if isinstance(self._source, Countable):
            lines, different = compare(self._client, self._source.totals())
            if lines:
                print(shown_lines("\n".join(lines)))
            verdict = "" if progress.errors or not lines else " The source and the cluster have the same values."
            verdict = (
                f" The source and the cluster differ in {counted(different, 'measurement')}." if different else verdict
            )
            self._print(summary(progress, "written") + verdict)
            return not different
        is_windowed = isinstance(self._source, Windowed)
        warning = "" if is_windowed else self._ledger.verify(self._client, Progress(), progress)
        if progress.unverified:
            raise BadResponse(progress.unverified)
        self._print(summary(progress, "stored", is_verified=True))
        if warning:
            self._print(f"warning: {warning}.")
        if progress.missing:
            self._print(
                f"the cluster accepted {counted(progress.missing, 'point')} that queries do not return. They were "
                "deleted or expired during the import, or their nodes are down. Check 'dsdb status' and repeat "
                "the import."
            )
        return not progress.missing

    def _report_stop(self, error: BaseException, copier: Copier) -> None:
        """Report what is stored after an import has stopped early."""
        self._report.say(error.message if isinstance(error, ShellError) else "Interrupted.")
        self._print(f"the import is incomplete. {summary(copier.progress, 'written')}")
        if copier.unconfirmed and _may_have_written(error):
            rows_sent = counted(copier.unconfirmed, "more row")
            self._print(f"not counted above: {rows_sent} that the cluster did not confirm, but may have stored.")
        if isinstance(error, SourceRewritten):
            return  # Its message explains why the same command would mix old and new points.
        rows = self._saved.load().accepted
        self._print(f"run the same command to {f'resume after {rows:,} of these rows' if rows else 'start over'}.")

    def _print(self, text: str) -> None:
        self._report.say(f"{self._name}: {text}")


def _may_have_written(error: BaseException) -> bool:
    """Return whether a write that failed with this error may still have stored points."""
    return not isinstance(error, RequestRejected) or error.status >= 500


def _key(client: Client, location: str, options: SourceOptions) -> tuple[str, ...]:
    """Return the key that identifies an import for resuming: its destination, source, file versions and options."""
    path = Path(location).expanduser()
    version = hashlib.sha256()
    if path.exists():
        location = str(path.resolve())
        for file in sorted(path.rglob("*")) if path.is_dir() else [path]:
            if file.is_file():
                status = file.stat()
                version.update(f"{file.name!r} {status.st_size} {status.st_mtime_ns}".encode())
    return (
        ",".join(sorted(endpoint.url for endpoint in client.endpoints)),
        location,
        version.hexdigest(),
        options.database,
        options.retention_policy,
        options.relative_range or f"{options.since_ns} {options.to_ns}",
        options.precision,
        options.measurement,
        ",".join(options.tags),
        table_key(options.table),
        *options.excluded,
        *([str(options.metrics)] if options.metrics != MetricOptions() else []),
        *([str(options.buckets)] if options.buckets != BucketOptions() else []),
    )

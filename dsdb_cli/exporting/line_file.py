"""Writes line protocol with the headings that `dsdb import` and `influx -import` read."""

from __future__ import annotations

import contextlib
import threading
import zlib
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any, BinaryIO

from dsdb_cli.exporting.catalog import Catalog, Measurement, Policy
from dsdb_cli.exporting.histograms import completed_columns
from dsdb_cli.exporting.ranges import TimeRange
from dsdb_cli.importing.database_options import alter_database
from dsdb_cli.importing.exports.manifest import Period
from dsdb_cli.importing.heading_values import heading_value
from dsdb_cli.output.table_points import exact_lines
from dsdb_cli.shell.command_parser import quote_identifier
from dsdbd.model.database_options import DatabaseOptions
from dsdbd.model.field_type import FieldType
from dsdbd.model.line_protocol.mixed_types import declaration

_GZIP_WBITS = 31
_COMPRESSION_LEVEL = 3


class LineFile:
    """An export target that writes all points to one line protocol file.

    A compressed file consists of many gzip members, so that several threads can compress concurrently. ``skipped``
    counts, by cause, the points that line protocol cannot represent. If ``adds_buckets`` is true, the bucket fields of
    OpenTelemetry histograms are completed as in queries.
    """

    in_sequence = False
    takes_parts = True

    def __init__(self, file: BinaryIO, *, packed: bool, adds_buckets: bool = False) -> None:
        self.skipped: Counter[str] = Counter()
        self._file = file
        self._compressed = packed
        self._adds_buckets = adds_buckets
        self._lock = threading.Lock()
        self._policy: Policy | None = None
        self._periods: dict[tuple[str, str], Sequence[Period]] = {}
        self._shard_duration_ns = 0
        self._declaration = b""
        self._has_begun = False

    def begin(self, catalog: Catalog, options: Mapping[str, DatabaseOptions]) -> None:
        """Write the statements that create the databases and retention policies at the start of the export file."""
        statements = []
        for database, policies in sorted(catalog.items()):
            if not policies:
                statements.append(f"CREATE DATABASE {quote_identifier(database)}")
            for policy in policies:
                self._periods[database, policy.name] = policy.periods
                statements.append(policy.definition)
                # InfluxDB rejects these clauses and DSDB 0.3.0 all but the last, so repeat the statement without them.
                # The repetitions have no effect if an earlier statement has succeeded.
                clauses = policy.options
                for clause in (" PARTITION ", " SHARDS ", " READ CONSISTENCY ", " CONSISTENCY "):
                    clauses, has_clause, _ = clauses.partition(clause)
                    if has_clause:
                        statements.append(replace(policy, options=clauses).definition)
            if database in options:
                statements.append(alter_database(database, options[database]))
        self._has_begun = True
        self._file.write(self._encoded("\n".join(["# DDL", *statements, "# DML\n"]).encode()))

    def write(
        self, policy: Policy, measurements: Sequence[Measurement], span: TimeRange, batches: Iterable[Any]
    ) -> int:
        """Write the points of one time range. A retry can duplicate points, which does not affect the imported data."""
        keys = [key for key, _ in measurements[0].typed_fields]
        mixed = {key: tuple(map(FieldType, types)) for key, types in measurements[0].fields if len(types) > 1}
        declared = declaration({one.name: mixed for one in measurements}) if mixed else b""
        tag_keys = measurements[0].tags
        earlier = [one for one in self._periods[policy.database, policy.name] if one.start_ns <= span.start]
        shard_duration_ns = earlier[-1].shard_duration_ns if earlier else policy.shard_duration_ns
        skipped: Counter[str] = Counter()
        written = 0
        for batch in batches:
            names, times, *columns = batch.columns
            if self._adds_buckets and measurements[0].bucket_fields:
                columns = completed_columns(measurements[0], batch.remove_column(0))
            tags = dict(zip(tag_keys, columns[: len(tag_keys)], strict=True))
            fields = list(zip(keys, columns[len(tag_keys) :], strict=True))
            lines = exact_lines(names, tags, times.view("int64"), fields)
            skipped.update(lines.skipped)
            written += lines.points
            body = self._encoded(lines.body)
            with self._lock:
                self._enter(policy, shard_duration_ns)
                if declared not in (b"", self._declaration):
                    self._declaration = declared
                    self._file.write(self._encoded(declared))
                self._file.write(body)
        with self._lock:
            self.skipped += skipped
        return written

    def finish(self) -> None:
        """Write a heading that makes an import reset the last retention policy's shard duration, if it was changed."""
        if self._policy is not None:
            self._enter(self._policy, self._policy.shard_duration_ns)

    def mark_incomplete(self) -> None:
        """End a failed or partial export with a line that every importer rejects, so that it cannot look complete."""
        if self._has_begun:
            with contextlib.suppress(OSError):
                self.finish()
                self._file.write(self._encoded(b"ERROR: this export is incomplete\n"))
                self._file.flush()

    def _enter(self, policy: Policy, shard_duration_ns: int) -> None:
        """Write the ``# CONTEXT-…`` lines that switch an import to another retention policy or shard duration."""
        headings = ""
        if policy is not self._policy:
            self.finish()
            self._policy, self._shard_duration_ns = policy, policy.shard_duration_ns
            self._declaration = b""
            headings = f"# CONTEXT-DATABASE: {heading_value(policy.database)}\n"
            headings += f"# CONTEXT-RETENTION-POLICY: {heading_value(policy.name)}\n"
        if shard_duration_ns != self._shard_duration_ns:
            self._shard_duration_ns = shard_duration_ns
            headings += f"# CONTEXT-SHARD-DURATION: {shard_duration_ns}ns\n"
        if headings:
            self._file.write(self._encoded(headings.encode()))

    def _encoded(self, text: bytes) -> bytes:
        return zlib.compress(text, _COMPRESSION_LEVEL, wbits=_GZIP_WBITS) if self._compressed else text

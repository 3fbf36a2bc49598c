"""The import source for a DSDB Parquet or CSV export, or for a single directory or file within one."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path

import numpy as np
import pyarrow as pa

from dsdb_cli.importing.database_options import alter_database
from dsdb_cli.importing.definitions import alter_shard_duration
from dsdb_cli.importing.exports.contents import Contents, is_export, read_contents
from dsdb_cli.importing.exports.exported_file import Batch, ExportedFile, NotAsExported
from dsdb_cli.importing.exports.manifest import POLICY_OPTIONS, ExportedPolicy, create_statement
from dsdb_cli.importing.kinds import Input
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import (
    OUTSIDE_TIME_RANGE,
    Definition,
    InputProblem,
    Item,
    Note,
    Points,
    Skipped,
    SourceError,
)
from dsdb_cli.output.table import counted
from dsdb_cli.output.table_points import ExactLines, exact_lines
from dsdb_cli.shell.command_parser import quote_identifier
from dsdbd.model.field_type import FieldType

_PARQUET_MAGIC = b"PAR1"


def recognise(found: Input) -> bool:
    """Return True if the input file or directory was written by `dsdb export`."""
    return is_export(found.path.resolve(), is_parquet=found.raw.startswith(_PARQUET_MAGIC))


def open_source(found: Input, options: SourceOptions) -> ExportSource:
    """Return the source for an exported file or directory."""
    path = found.path.resolve()
    return ExportSource(path, read_contents(path, is_parquet=found.raw.startswith(_PARQUET_MAGIC)), options)


class ExportSource:
    """An import source that reads the files of a DSDB export in a fixed order.

    Each file is read once, or once per shard duration if its retention policy had several durations. An interrupted
    import resumes from two numbers: which of these file reads was in progress, and the last record batch that it had
    read.
    """

    def __init__(self, path: Path, contents: Contents, options: SourceOptions) -> None:
        self._path = path
        self._contents = contents
        self._options = options
        self._step = 0
        self._start = (0, 0)
        self._points_read = 0
        self._total_points = sum(file.points for file in contents.files)

    def read(self, after: str = "") -> Iterator[Item]:
        """Create the databases and retention policies, then yield the points."""
        step, _, batch = after.partition(" ")
        self._start, self._step, self._points_read = (int(step or 0), int(batch or 0)), 0, 0
        files: dict[tuple[str, str], list[ExportedFile]] = {}
        for file in self._contents.files:
            files.setdefault((file.database, file.policy.name), []).append(file)
        if not after:
            yield from self._notes()
            yield from self._contents.problems
        if not self._options.retention_policy:
            for database in self._contents.policies:
                is_known = database in self._contents.defaults
                yield from (Definition(text, names_default=is_known) for text in self._statements(database))
        for database, options in self._contents.options.items():
            yield Definition(alter_database(self._options.database or database, options))
        for (database, name), of_policy in files.items():
            yield from self._read_policy(database, self._contents.policies[database][name], of_policy)

    def _notes(self) -> Iterator[Note]:
        origins = {(file.database, file.policy.name, file.measurement) for file in self._contents.files}
        measurements = counted(len(origins), "measurement")
        yield Note(f"{self._path}: a DSDB export with {counted(self._total_points, 'point')} in {measurements}")
        for target, count in Counter(self._target(*origin) for origin in sorted(origins)).items():
            if count > 1:
                yield Note(
                    f"Warning: {count} exported measurements are merged into {'.'.join(target)}, and points with the "
                    "same tags and timestamp overwrite each other. To import only part of an export, pass its "
                    "subdirectory."
                )

    def _target(self, database: str, policy: str, measurement: str) -> tuple[str, str, str]:
        options = self._options
        return options.database or database, options.retention_policy or policy, options.measurement or measurement

    def _statements(self, database: str) -> Iterator[str]:
        """Yield the statements that create a database and its retention policies, starting with the default."""
        policies = sorted(self._contents.policies[database].values(), key=lambda policy: not policy.is_default)
        if self._options.database:
            # When importing into a different database, use infinite retention and the cluster's default replication
            # factor.
            for number, policy in enumerate(policies):
                options = f"DURATION INF SHARD DURATION {_shard_duration(policy)}"
                yield create_statement(self._options.database, policy.name, options, is_default=number == 0)
            return
        default = self._contents.defaults.get(database)
        policies = [default, *(one for one in policies if one.name != default.name)] if default else policies
        for number, policy in enumerate(policies):
            yield create_statement(database, policy.name, policy.options, is_default=number == 0)
        if not policies:
            yield f"CREATE DATABASE {quote_identifier(database)}"

    def _read_policy(self, database: str, policy: ExportedPolicy, files: Sequence[ExportedFile]) -> Iterator[Item]:
        """Yield the points of a retention policy, preceded by any statements that change its shard duration.

        If a field changed its type, the exported shard groups are reproduced, so that types that were in separate
        shard groups remain so.
        """
        if not policy.periods or self._options.retention_policy:
            for file in files:
                yield from self._read_file(file, policy, 0)
            return
        database = self._options.database or database
        yield Note(
            f"{database}.{policy.name} has fields whose type changed. During the import, its shard duration is "
            f"adjusted to match the exported shard groups; afterwards it is set to {_shard_duration(policy)}."
        )
        for duration_ns in sorted({period.shard_duration_ns for period in policy.periods}):
            yield Definition(alter_shard_duration(database, policy.name, f"{duration_ns}ns"))
            for file in files:
                yield from self._read_file(file, policy, duration_ns)
        yield Definition(alter_shard_duration(database, policy.name, _shard_duration(policy)))

    def _read_file(self, file: ExportedFile, policy: ExportedPolicy, shard_duration_ns: int) -> Iterator[Item]:
        """Yield the points in an exported file.

        If ``shard_duration_ns`` is not 0, yield only the points from periods that had that shard group duration.
        """
        self._step += 1
        passes = len({period.shard_duration_ns for period in policy.periods}) if shard_duration_ns else 1
        if self._step < self._start[0]:
            self._points_read += file.points // passes
            return
        database, policy_name, measurement = self._target(file.database, policy.name, file.measurement)
        mixed = {measurement: fields} if (fields := _mixed_fields(file)) else None
        for number, batch in enumerate(_batches(file), 1):
            self._points_read += len(batch[0]) // passes
            if (self._step, number) <= self._start:
                continue
            selected, outside = self._selected(batch, policy, shard_duration_ns)
            if outside:
                yield Skipped(OUTSIDE_TIME_RANGE, outside)
            stored = file.without_derived(selected)
            if derived := len(selected[0]) - len(stored[0]):
                yield Skipped("with buckets that queries derive from native histograms", derived)
            lines = self._lines(file, measurement, stored)
            for cause, count in lines.skipped.items():
                yield InputProblem(str(file.path), cause, count)
            if lines.points:
                share = self._points_read / self._total_points
                yield Points(
                    database,
                    policy_name,
                    lines.body,
                    lines.points,
                    f"{self._step} {number}",
                    read=share,
                    mixed_types=mixed,
                )

    def _selected(self, batch: Batch, policy: ExportedPolicy, shard_duration_ns: int) -> tuple[Batch, int]:
        """Return the rows of a batch to import, and the number of rows outside the time range that the user selected.

        If ``shard_duration_ns`` is not 0, only rows from the periods that had this shard duration are considered.
        """
        times, arrays = batch
        in_step = np.ones(len(times), np.bool_)
        if shard_duration_ns:
            periods = np.searchsorted([period.start_ns for period in policy.periods[1:]], times, side="right")
            in_step = np.array([period.shard_duration_ns == shard_duration_ns for period in policy.periods])[periods]
        wanted = in_step & (times >= self._options.since_ns) & (times <= self._options.to_ns)
        selected = batch if wanted.all() else (times[wanted], [array.filter(pa.array(wanted)) for array in arrays])
        return selected, int(in_step.sum() - wanted.sum())

    def _lines(self, file: ExportedFile, measurement: str, batch: Batch) -> ExactLines:
        times, arrays = batch
        tags, fields = {}, []
        for column, array in zip(file.stored_columns, arrays, strict=True):
            if column.role == "tag":
                tags[column.key] = array
            elif column.name in self._options.tags:
                tags[column.name] = array.cast(pa.string())
            else:
                fields.append((column.key, array))
        return exact_lines(measurement, tags, times, fields)


def _mixed_fields(file: ExportedFile) -> dict[str, list[FieldType]]:
    """Return the types of each field that has several columns."""
    types: dict[str, list[FieldType]] = {}
    for column in file.stored_columns:
        if column.role == "field":
            types.setdefault(column.key, []).append(FieldType(column.type))
    return {key: kinds for key, kinds in types.items() if len(kinds) > 1}


def _batches(file: ExportedFile) -> Iterator[Batch]:
    try:
        yield from file.batches()
    except (NotAsExported, pa.ArrowException, OSError) as error:
        raise SourceError(f"{file.path} cannot be read: {error}. Copy the file again.") from error


def _shard_duration(policy: ExportedPolicy) -> str:
    options = re.fullmatch(POLICY_OPTIONS, policy.options)
    assert options is not None
    return options[1]

"""The import source for a folder or an archive."""

from __future__ import annotations

import re
from collections import Counter, deque
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import cast

from dsdb_cli.importing.folders.members import Member, Members
from dsdb_cli.importing.kinds import Input
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import (
    Countable,
    EmptyTable,
    InputProblem,
    Item,
    NoDatabase,
    Note,
    NoTimeSeries,
    Points,
    Source,
    SourceError,
    Total,
)
from dsdb_cli.importing.tables.cells.blocks import default_measurement
from dsdb_cli.importing.tables.chain import ChainedTable
from dsdb_cli.importing.tables.existing_fields import open_together, sharing_types
from dsdb_cli.importing.tables.names import find_columns, flag_value, require_columns
from dsdb_cli.importing.tables.parquet.source import ParquetTable, reject_unused_flags
from dsdb_cli.importing.tables.rows import Table
from dsdb_cli.importing.tables.table_source import TableSource
from dsdb_cli.output.table import counted, listed

_MAX_LISTED = 20


def open_source(found: Input, options: SourceOptions) -> FolderSource:
    """Return the source for a folder or an archive, or for a single file that needs ``-file-tag``."""
    options = sharing_types(replace(options, table=replace(options.table, columns={})))
    members = Members(found.path, options)
    is_counted = len(members.files) == 1 and isinstance(members.files[0].source, Countable) and not members.failures
    return (_PackedBackup if is_counted else FolderSource)(found.path, options, members)


class FolderSource:
    """Reads all tables as one source, and then each other file.

    The resume position consists of the number of a source and a position within that source.
    """

    def __init__(self, path: Path, options: SourceOptions, members: Members) -> None:
        self._path = path
        self._options = options
        self._members = members
        self._sources: list[Source] = []
        self._notes: list[str] = []

    def read(self, after: str = "") -> Iterator[Item]:
        """Yield the items of all files. All tables are checked before the first point."""
        shown = self._members.unpacker.shown
        try:
            for item in self._items(after):
                if isinstance(item, Points):
                    item = replace(item, file=shown(item.file))
                elif isinstance(item, InputProblem):
                    item = replace(item, place=shown(item.place), cause=shown(item.cause))
                yield Note(shown(item.text)) if isinstance(item, Note) else item
        except SourceError as error:
            raise SourceError(shown(str(error))) from error

    def _items(self, after: str) -> Iterator[Item]:
        self._sources = self._sources or self._open()
        if not after:
            yield from map(Note, self._notes)
        first, _, position = after.partition(" ")
        for number in range(int(first or 0), len(self._sources)):
            for item in self._sources[number].read(position):
                if isinstance(item, Points):
                    share = (number + item.read) / len(self._sources)
                    item = replace(item, position=item.position and f"{number} {item.position}", read=share)
                yield item
            position = ""

    def _open(self) -> list[Source]:
        options, members, columns = self._options, self._members, self._options.table.columns
        assert columns is not None
        others: list[Source] = []
        for member in members.files:
            if not isinstance(member.source, TableSource):
                others.append(member.source)
                if options.table.file_tag:
                    members.failures[member.name] = SourceError(
                        f"{self._path}: -file-tag applies only to tables, and {member.name} has its own tags."
                    )
            elif not options.database:
                raise NoDatabase(self._path)
        tables = open_together(options, lambda: _open_tables(members))
        self._check(members)
        self._notes = [f"{self._path}: {note}" for note in self._describe(members, [member for member, _ in tables])]
        if not tables:
            return others
        if not members.failures and all(isinstance(table, ParquetTable) for _, table in tables):
            reject_unused_flags(self._path, options.table)
        parts = [(member.tag_value, table) for member, table in tables]
        chain = ChainedTable(parts, options.table.file_tag, options.table)
        if find_columns(list(columns), options.tags)[1]:
            deque(chain.rows(with_fields=False), maxlen=0)  # Annotated CSV reports its columns only when it is read.
            require_columns(self._path, "-tags", list(columns), options.tags)
        return [TableSource(self._path, options, lambda: chain, is_whole=not others), *others]

    def _check(self, members: Members) -> None:
        """Raise SourceError if a required file cannot be read, or if there is nothing to import."""
        for failed, error in members.failures.items():
            if failed in members.optional:
                continue
            if all(member.name in members.failures for member in members.files):
                raise error
            names = [str(name).replace(",", "?") for name in members.failures if name not in members.optional]
            flag = flag_value([*self._options.excluded, *names]) if len(names) <= _MAX_LISTED else "and a pattern"
            raise SourceError(
                f"{self._path}: nothing was written, because {counted(len(names), 'file')} cannot be read. Only if "
                f"no time series would be left out, use -exclude {flag}.\nOtherwise, resolve this error: {error}"
            )
        if not members.files:
            raise SourceError(
                f"{self._path} cannot be imported: it contains no tables, line protocol, exports or InfluxDB files. "
                "Run 'dsdb import -help' to list the supported sources."
            )

    def _describe(self, members: Members, tables: Sequence[Member]) -> Iterator[str]:
        if skipped := members.skipped:
            names = listed(skipped, _MAX_LISTED)
            yield f"skipped {counted(len(skipped), 'file')} without data in a supported format: {names}"
        for name, error in members.failures.items():
            yield f"warning: {name} is not imported with the Parquet files: {error}"
        if self._options.measurement:
            return
        measurements = Counter(default_measurement(Path(member.name)) for member in tables)
        if len({re.sub(r"\d+", "0", name) for name in measurements}) < len(measurements):
            yield "warning: each file gets its own measurement. To store the files together, use -measurement."
        if len(measurements) < len(tables) and not self._options.table.file_tag:
            yield (
                f"warning: several files are stored in the measurement {measurements.most_common(1)[0][0]}. If they "
                "come from different devices or places, use -file-tag file."
            )


class _PackedBackup(FolderSource):
    """A backup or a data directory in an archive, which is verified against its own totals."""

    def totals(self) -> Iterator[Total]:
        """Return the value counts and sums for each measurement."""
        return cast("Countable", self._members.files[0].source).totals()

    def totals_before(self, position: str) -> Iterator[Total]:
        """Return the totals of the values that precede a resume position."""
        return cast("Countable", self._members.files[0].source).totals_before(position.partition(" ")[2])


def _open_tables(members: Members) -> list[tuple[Member, Table]]:
    """Open the members that are tables, and record the failures of those that are optional or have no time series."""
    tables = []
    for member in list(members.files):
        if isinstance(member.source, TableSource):
            try:
                tables.append((member, member.source.open_table()))
            except EmptyTable:
                members.files.remove(member)
                members.skipped.append(member.name)
            except SourceError as error:
                if member.name in members.optional:
                    members.files.remove(member)
                elif not isinstance(error, NoTimeSeries):
                    raise
                members.failures[member.name] = error
    return tables
